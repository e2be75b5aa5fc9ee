/** What people must know before they believe what the page shows. */
import type { JSX } from 'preact'
import { sentencesOf, type Condition } from '../../model/condition.ts'
import type { Live } from './live.ts'
import { clockTime } from './words.ts'

export function Banners({ live }: { readonly live: Live }): JSX.Element {
  const { node, connection, heardAt } = live
  const conditions = node?.conditions ?? []
  const dead = conditions.filter(({ kind }) => kind === 'server-dead')
  const notes = conditions.filter(({ severity }) => severity === 'note')
  const others = conditions.filter((each) => !dead.includes(each) && !notes.includes(each))
  const pending = others.filter(({ severity }) => severity === 'pending')
  const alarms = others.filter((each) => !pending.includes(each))

  return (
    <section id="notices" aria-label="Notices">
      {connection === 'lost' && (
        <p role="alert" class="banner" data-tone="bad">
          <b>Connection lost</b> The page shows the states of {clockTime(heardAt)}, and tries to
          reconnect.
        </p>
      )}
      {connection === 'refused' && (
        <p role="alert" class="banner" data-tone="bad">
          <b>The token was changed</b> The page shows the states of {clockTime(heardAt)}.{' '}
          <button type="button" onClick={() => location.reload()}>
            Log in again
          </button>
        </p>
      )}
      {dead.length > 0 && (
        <p role="alert" class="banner" data-tone="bad">
          <b>{dead.length === 1 ? '1 server is' : `${dead.length} servers are`} unreachable</b>{' '}
          {namesOf(dead)}: crashed, or behind a network partition. Grey lamps show the last known
          states, which phones no longer get. Forget a decommissioned server in the{' '}
          <a href="#servers">list of servers</a>, or with <code>lampfield forget</code>.
        </p>
      )}
      {sentencesOf(alarms).map((alarm) => (
        <p role="alert" class="banner" data-tone="bad" key={alarm}>
          <b>Alarm</b> {alarm}
        </p>
      ))}
      {sentencesOf(pending).map((message) => (
        <p class="banner" data-tone="warn" key={message}>
          <b>Pending</b> {message}
        </p>
      ))}
      {sentencesOf(notes).map((note) => (
        <p class="banner" data-tone="warn" key={note}>
          <b>Note</b> {note}
        </p>
      ))}
      {node?.keyed === false && (
        <p class="banner" data-tone="warn">
          <b>No cluster key</b> Any host on the network can join and change states. Give all servers
          the same key: <code>lampfield invite</code>
        </p>
      )}
    </section>
  )
}

function namesOf(conditions: readonly Condition[]): string {
  const names = conditions.map(({ server }) => server)
  if (names.length <= 4) return names.join(', ')
  return `${names.slice(0, 3).join(', ')} and ${names.length - 3} more`
}
