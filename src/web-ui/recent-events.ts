/**
 * Maintains the list of events in the live feed, newest first. When a server dies or leaves, the
 * resulting flood of state changes is collapsed into one line.
 */
import type { MemberEvent, StreamedEvent } from '../api/schemas.ts'

/**
 * Number of events that the live feed retains. For more, users have `lampfield watch` and the log.
 */
const maxRecentEvents = 200

/**
 * When a server dies or leaves, all its device states are discarded, which would flood the live
 * feed. The feed hides that server's changes within this window around the event. The window starts
 * early, because the node begins discarding just before it reports the new status.
 */
const departureWindowMs = { before: 250, after: 5000 }

export const isDeparture = (event: StreamedEvent): boolean =>
  event.type === 'member' && (event.to === 'dead' || event.to === 'left')

export function withEvent(
  recentEvents: readonly StreamedEvent[],
  event: StreamedEvent,
): readonly StreamedEvent[] {
  if (event.type === 'change') {
    const statusEvent = lastStatusEventOf(event.by, recentEvents)
    if (statusEvent !== undefined && isCausedByDeparture(statusEvent, event)) return recentEvents
  }

  const remaining =
    event.type === 'member' && isDeparture(event)
      ? withoutSupersededEvents(recentEvents, event)
      : recentEvents
  return [event, ...remaining.slice(0, maxRecentEvents - 1)]
}

/**
 * Removes the lines of the live feed that a server's death or departure makes redundant: the
 * earlier warning that the server was suspect, and the changes caused by discarding its device
 * states.
 */
function withoutSupersededEvents(
  recentEvents: readonly StreamedEvent[],
  departure: MemberEvent,
): StreamedEvent[] {
  const statusEvent = lastStatusEventOf(departure.entity, recentEvents)
  const suspicion = statusEvent?.to === 'suspect' ? statusEvent : undefined
  return recentEvents.filter(
    (event) => event !== suspicion && !isCausedByDeparture(departure, event),
  )
}

const lastStatusEventOf = (
  entity: string,
  recentEvents: readonly StreamedEvent[],
): MemberEvent | undefined =>
  recentEvents.find(
    (event): event is MemberEvent => event.type === 'member' && event.entity === entity,
  )

function isCausedByDeparture(statusEvent: MemberEvent, event: StreamedEvent): boolean {
  if (!isDeparture(statusEvent) || event.type !== 'change') return false
  if (event.channel !== 'device_state' || event.by !== statusEvent.entity) return false

  const delayMs = Date.parse(event.timestamp) - Date.parse(statusEvent.timestamp)
  return delayMs >= -departureWindowMs.before && delayMs <= departureWindowMs.after
}
