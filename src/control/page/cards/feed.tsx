/** The card of the recent events. */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import type { StreamedEvent } from '../../schemas.ts'
import { Name } from '../marks.tsx'
import type { Findable } from '../search.ts'
import { clockTime, statusText, valueText } from '../words.ts'
import { List, type SearchedProps } from './list.tsx'

export function Feed({ live, search }: SearchedProps): JSX.Element {
  const [paused, setPaused] = useState<readonly StreamedEvent[]>()
  const events = (paused ?? live.feed).filter((event) => search(partsOf(event)))
  return (
    <section class="card" id="feed">
      <h2>
        Live feed
        <button
          type="button"
          aria-pressed={paused !== undefined}
          onClick={() => setPaused(paused === undefined ? live.feed : undefined)}
        >
          Pause
        </button>
      </h2>
      <List
        label="Live feed"
        items={events}
        nothing={live.feed.length === 0 ? 'No events yet.' : 'No event matches.'}
      >
        {(event) => (
          <li key={keyOf(event)}>
            <time>{clockTime(event.timestamp)}</time> {describeEvent(event)}
          </li>
        )}
      </List>
    </section>
  )
}

/** Each event keeps its line, so a new one costs one line. */
const keys = new WeakMap<StreamedEvent, number>()
let lastKey = 0
function keyOf(event: StreamedEvent): number {
  if (!keys.has(event)) keys.set(event, (lastKey += 1))
  return keys.get(event)!
}

function partsOf(event: StreamedEvent): Findable {
  if (event.type === 'alarm') return { names: [event.sentence] }
  if (event.type === 'member') return { names: [event.name] }
  return event.type === 'change'
    ? { names: [event.key], server: event.byName, state: event.after }
    : { names: [event.key], server: event.entityName, state: event.value }
}

function describeEvent(event: StreamedEvent): JSX.Element {
  if (event.type === 'alarm') {
    return <span>{`${event.phase === 'over' ? 'Alarm cleared' : 'Alarm'}: ${event.sentence}`}</span>
  }
  if (event.type === 'member') {
    return (
      <span data-tone={event.to === 'dead' ? 'bad' : undefined}>
        <b>
          <Name>{event.name}</Name>
        </b>{' '}
        {event.to === 'left' ? 'has left' : `is ${statusText(event.to, event.reason)}`}
      </span>
    )
  }

  const { names, server, state } = partsOf(event)
  return (
    <span>
      <b>
        <Name>{names[0]!}</Name>
      </b>{' '}
      <Name>{valueText(event.channel, state)}</Name>{' '}
      <small>
        <Name>{server!}</Name>
      </small>
    </span>
  )
}
