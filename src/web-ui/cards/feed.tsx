/**
 * The web UI's "Live feed" card, which lists recent state changes, membership changes and alarms.
 */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import type { StreamedEvent } from '../../api/schemas.ts'
import { DisplayName, IsolatedText } from '../marks.tsx'
import type { PhoneBook } from '../phone-book.ts'
import type { Searchable } from '../search.ts'
import { formatTime, formatStatus, formatValue } from '../format.ts'
import { PagedList, type SearchableCardProps } from './list.tsx'

export function FeedCard({ live, search }: SearchableCardProps): JSX.Element {
  const [pausedEvents, setPausedEvents] = useState<readonly StreamedEvent[]>()
  const events = (pausedEvents ?? live.recentEvents).filter((event) => {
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
        emptyMessage={live.recentEvents.length === 0 ? 'No events yet.' : 'No event matches.'}
      >
        {(event) => (
          <li key={ensureRenderKey(event)}>
            <time>{formatTime(event.timestamp)}</time> {describeEvent(event, live.phoneBook)}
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
const renderKeys = new WeakMap<StreamedEvent, number>()
let lastRenderKey = 0
function ensureRenderKey(event: StreamedEvent): number {
  if (!renderKeys.has(event)) renderKeys.set(event, (lastRenderKey += 1))
  return renderKeys.get(event)!
}

function toSearchable(event: StreamedEvent): Searchable {
  if (event.type === 'alarm') return { names: [event.sentence] }
  if (event.type === 'member') return { names: [event.name] }
  return event.type === 'change'
    ? { names: [event.key], server: event.byName, state: event.after }
    : { names: [event.key], server: event.entityName, state: event.value }
}

function displayNameOf(event: StreamedEvent, phoneBook: PhoneBook): string {
  if (event.type === 'alarm' || event.type === 'member') return ''
  if (event.channel === 'device_state') return phoneBook.nameOfDevice(event.key)
  return event.channel === 'mwi' ? phoneBook.nameOfExtension(event.key) : ''
}

function describeEvent(event: StreamedEvent, phoneBook: PhoneBook): JSX.Element {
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

  const { names, server, state } = toSearchable(event)
  return (
    <span>
      <DisplayName name={displayNameOf(event, phoneBook)} />
      <b>
        <IsolatedText>{names[0]!}</IsolatedText>
      </b>{' '}
      <IsolatedText>{formatValue(event.channel, state)}</IsolatedText>{' '}
      <small>
        <IsolatedText>{server!}</IsolatedText>
      </small>
    </span>
  )
}
