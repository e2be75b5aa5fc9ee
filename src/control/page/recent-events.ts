/** The events in the page's feed, newest first. A server that dies or leaves takes one line. */
import type { MemberEvent, StreamedEvent } from '../schemas.ts'

/** Older lines are in `lampfield watch` and in the log. */
const linesMax = 200

/**
 * A node begins to discard the states of a server just before it reports the new status, and goes
 * on in steps afterwards.
 */
const discardMs = { before: 250, after: 5000 }

export const isDeparture = (event: StreamedEvent): boolean =>
  event.type === 'member' && (event.to === 'dead' || event.to === 'left')

export function withEvent(
  feed: readonly StreamedEvent[],
  event: StreamedEvent,
): readonly StreamedEvent[] {
  if (event.type === 'change') {
    const status = lastStatusOf(event.by, feed)
    if (status !== undefined && isDiscardedBy(status, event)) return feed
  }

  const kept = event.type === 'member' && isDeparture(event) ? withoutPrelude(feed, event) : feed
  return [event, ...kept.slice(0, linesMax - 1)]
}

/** Removes the lines that a departure replaces: the suspicion, and the first discarded states. */
function withoutPrelude(feed: readonly StreamedEvent[], departure: MemberEvent): StreamedEvent[] {
  const status = lastStatusOf(departure.entity, feed)
  const suspicion = status?.to === 'suspect' ? status : undefined
  return feed.filter((event) => event !== suspicion && !isDiscardedBy(departure, event))
}

const lastStatusOf = (entity: string, feed: readonly StreamedEvent[]): MemberEvent | undefined =>
  feed.find((event): event is MemberEvent => event.type === 'member' && event.entity === entity)

function isDiscardedBy(status: MemberEvent, event: StreamedEvent): boolean {
  if (!isDeparture(status) || event.type !== 'change') return false
  if (event.channel !== 'device_state' || event.by !== status.entity) return false

  const delayMs = Date.parse(event.timestamp) - Date.parse(status.timestamp)
  return delayMs >= -discardMs.before && delayMs <= discardMs.after
}
