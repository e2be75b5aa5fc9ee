/**
 * The web UI's warning banners. They report a lost or refused connection to the daemon, a changed access
 * token, dead servers, alarms and lesser problems.
 */
import type { ComponentChildren, JSX } from 'preact'
import { formatCondition, formatConditions, type Condition } from '../../engine/model/condition.ts'
import type { LiveCluster } from './data/live-cluster.ts'
import { formatTime } from './format.ts'

/** The most dead servers whose alarms are spelled out. A partition can cut off hundreds. */
const maxServersListed = 4

interface BannersProps {
  readonly live: LiveCluster
  /** Called when the user follows the link to the list of servers, which may be hidden. */
  readonly onShowServers: () => void
  readonly children: ComponentChildren
}

export function Banners({ live, onShowServers, children }: BannersProps): JSX.Element {
  const { node, connection, streamRefusal, lastSeenAt } = live
  const conditions = node?.conditions ?? []
  const notes = conditions.filter(({ severity }) => severity === 'note')
  const deadServers = conditions.filter(({ kind }) => kind === 'server-dead')
  // As in `lampfield status`, the problems keep the node's order. All dead servers share a banner.
  const problems = conditions.filter(
    (condition) => !notes.includes(condition) && deadServers.indexOf(condition) < 1,
  )
  const problemsByMessage = new Map(problems.map((each) => [formatCondition(each), each]))

  return (
    <section id="notices" aria-label="Notices">
      {connection === 'lost' && (
        <p role="alert" class="banner" data-tone="bad">
          <b>Connection lost</b> Showing the states as of {formatTime(lastSeenAt)}. Reconnecting…
        </p>
      )}
      {connection === 'waiting' && (
        <p role="alert" class="banner" data-tone="bad">
          <b>No live updates</b> {streamRefusal}, or use the web UI of another server. Retrying…
        </p>
      )}
      {connection === 'refused' && (
        <p role="alert" class="banner" data-tone="bad">
          <b>The token was changed</b> Showing the states as of {formatTime(lastSeenAt)}.{' '}
          <button type="button" onClick={() => location.reload()}>
            Log in again
          </button>
        </p>
      )}
      {Array.from(problemsByMessage, ([message, { kind, severity }]) => {
        if (kind === 'server-dead') {
          return <DeadServers key={kind} conditions={deadServers} onShowServers={onShowServers} />
        }
        return severity === 'pending' ? (
          <p class="banner" data-tone="warn" key={message}>
            <b>Pending</b> {message}
          </p>
        ) : (
          <p role="alert" class="banner" data-tone="bad" key={message} ref={scrollToAlarms}>
            <b>Alarm</b> {message}
          </p>
        )
      })}
      {children}
      {formatConditions(notes).map((note) => (
        <p class="banner" data-tone="warn" key={note}>
          <b>Note</b> {note}
        </p>
      ))}
    </section>
  )
}

/** The list of banners scrolls if there are many. */
const scrollToAlarms = (alarm: HTMLElement | null): void => alarm?.parentElement?.scrollTo(0, 0)

function DeadServers({
  conditions,
  onShowServers,
}: Pick<BannersProps, 'onShowServers'> & {
  readonly conditions: readonly Condition[]
}): JSX.Element {
  const { length } = conditions
  return (
    <div role="alert" class="banner" data-tone="bad" ref={scrollToAlarms}>
      <b>{length === 1 ? '1 server is' : `${length} servers are`} unreachable</b>
      {formatConditions(conditions.slice(0, maxServersListed)).map((message) => (
        <p key={message}>{message}</p>
      ))}
      <p>
        {length > maxServersListed && `The same holds for ${length - maxServersListed} more. `}
        Grey lamps show the last known states, which phones no longer get. See the{' '}
        <a href="#servers" onClick={onShowServers}>
          list of servers
        </a>
        .
      </p>
    </div>
  )
}
