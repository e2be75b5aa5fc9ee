/**
 * The web UI's "Live feed" card, which lists recent state changes, membership changes and alarms.
 */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import type { LiveCluster } from '../data/live-cluster.ts'
import { DisplayName, IsolatedText } from '../marks.tsx'
import type { PhoneBook } from '../data/phone-book.ts'
import type { FeedEvent } from '../data/recent-events.ts'
import type { Searchable } from '../search.ts'
import { formatTime, formatStatus, formatValue } from '../format.ts'
import { PagedList, type SearchableCardProps } from './list.tsx'

export function FeedCard({ live, search }: SearchableCardProps): JSX.Element {
  const [pausedEvents, setPausedEvents] = useState<readonly FeedEvent[]>()
  const events = (pausedEvents ?? live.recentEvents).filter((event) => {
    if (event.type === 'gap') return true
    const item = toSearchable(event)
    return search({ ...item, names: [...item.names, displayNameOf(event, live.phoneBook)] })
  })
  return (
    <section class="card" id="feed">
      <h2>
        Live feed
        <button
          type="button"
          aria-pressed={pausedEvents !== undefined}
          onClick={() =>
            setPausedEvents(pausedEvents === undefined ? live.recentEvents : undefined)
          }
        >
          Pause
        </button>
      </h2>
      <PagedList
        label="Live feed"
        items={events}
        isKnown={live.connection === 'live'}
        emptyMessage={live.recentEvents.length === 0 ? 'No events yet.' : 'No event matches.'}
      >
        {(event) => (
          <li key={ensureRenderKey(event)}>
            <time>{formatTime(event.timestamp)}</time> {describeEvent(event, live)}
          </li>
        )}
      </PagedList>
    </section>
  )
}

/**
 * A stable Preact key for each event, so that a new event inserts one list item instead of updating
 * every item.
 */
const renderKeys = new WeakMap<FeedEvent, number>()
let lastRenderKey = 0
function ensureRenderKey(event: FeedEvent): number {
  if (!renderKeys.has(event)) renderKeys.set(event, (lastRenderKey += 1))
  return renderKeys.get(event)!
}

function toSearchable(event: Exclude<FeedEvent, { type: 'gap' }>): Searchable {
  if (event.type === 'alarm') return { names: [event.sentence], labels: ['alarm'] }
  if (event.type === 'member') return { names: [event.name], labels: [event.to] }
  const { channel, key, after, ownerName } = event
  if (channel === 'device_state') return { names: [key], server: ownerName, state: after }
  return { names: [key], labels: [formatValue(channel, after)], server: ownerName }
}

function displayNameOf(event: FeedEvent, phoneBook: PhoneBook): string {
  if (event.type !== 'change') return ''
  if (event.channel === 'device_state') return phoneBook.nameOfDevice(event.key)
  return event.channel === 'mwi' ? phoneBook.nameOfExtension(event.key) : ''
}

function describeEvent(event: FeedEvent, live: LiveCluster): JSX.Element {
  if (event.type === 'gap') {
    return <span data-tone="warn">Reconnected. Events before this time are missing.</span>
  }
  if (event.type === 'alarm') {
    return <span>{`${event.phase === 'over' ? 'Alarm cleared' : 'Alarm'}: ${event.sentence}`}</span>
  }
  if (event.type === 'member') {
    return (
      <span data-tone={event.to === 'dead' ? 'bad' : undefined}>
        <b>
          <IsolatedText>{event.name}</IsolatedText>
        </b>{' '}
        {event.to === 'left' ? 'has left' : `is ${formatStatus(event.to, event.reason)}`}
      </span>
    )
  }

  return (
    <span>
      <DisplayName name={displayNameOf(event, live.phoneBook)} />
      <b>
        <IsolatedText>{event.key}</IsolatedText>
      </b>{' '}
      {event.expired === true ? (
        'expired'
      ) : (
        <>
          <IsolatedText>{formatValue(event.channel, event.after)}</IsolatedText>{' '}
          <small>
            <IsolatedText>{live.nameOf(event.owner)}</IsolatedText>
            {event.writtenAt !== undefined && ` at ${formatTime(event.writtenAt)}`}
          </small>
        </>
      )}
    </span>
  )
}
