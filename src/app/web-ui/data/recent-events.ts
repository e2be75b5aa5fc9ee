/**
 * Maintains the list of recent events that the web UI's "Live feed" card shows, newest first. When
 * a server dies or leaves, the list shows one line for that, and omits the resulting flood of
 * device state changes.
 */
import type { AlarmEvent, ChangeEvent, MemberEvent } from '../../api/schemas.ts'

/** Marks the place of the events that the web UI has missed. */
interface Gap {
  readonly type: 'gap'
  readonly timestamp: string
}

export type FeedEvent = ChangeEvent | MemberEvent | AlarmEvent | Gap

/**
 * Number of events that the "Live feed" card retains. Users who need more can use `lampfield watch`
 * or the log.
 */
const maxRecentEvents = 200

/**
 * When a server dies or leaves, its device states are discarded, which would flood the list of
 * recent events. That server's state changes are therefore hidden for this long before and after
 * its departure. The time before is needed because the node begins discarding just before it
 * reports the departure.
 */
const departureWindowMs = { before: 250, after: 5000 }

const isDeparture = (event: FeedEvent): boolean =>
  event.type === 'member' && (event.to === 'dead' || event.to === 'left')

export function addRecentEvent(
  recentEvents: readonly FeedEvent[],
  event: FeedEvent,
): readonly FeedEvent[] {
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
 * When a server dies or leaves, removes the recent events that have become redundant. These are the
 * earlier warning that the server was suspected of having failed, and the changes caused by
 * discarding the server's device states.
 */
function withoutSupersededEvents(
  recentEvents: readonly FeedEvent[],
  departure: MemberEvent,
): FeedEvent[] {
  const statusEvent = lastStatusEventOf(departure.entity, recentEvents)
  const suspicion = statusEvent?.to === 'suspect' ? statusEvent : undefined
  return recentEvents.filter(
    (event) => event !== suspicion && !isCausedByDeparture(departure, event),
  )
}

const lastStatusEventOf = (
  entity: string,
  recentEvents: readonly FeedEvent[],
): MemberEvent | undefined =>
  recentEvents.find(
    (event): event is MemberEvent => event.type === 'member' && event.entity === entity,
  )

function isCausedByDeparture(statusEvent: MemberEvent, event: FeedEvent): boolean {
  if (!isDeparture(statusEvent) || event.type !== 'change') return false
  if (event.channel !== 'device_state' || event.by !== statusEvent.entity) return false

  const delayMs = Date.parse(event.timestamp) - Date.parse(statusEvent.timestamp)
  return delayMs >= -departureWindowMs.before && delayMs <= departureWindowMs.after
}
