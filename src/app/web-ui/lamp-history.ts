/** Selects the lines that the history of a lamp lists. */
import type { History } from '../api/schemas.ts'

export interface HistoryLine {
  readonly timestamp: string
  readonly server: string
  /** Null if the server has withdrawn its report. */
  readonly value: unknown
}

/**
 * Lists the turns of a switch. Its entries would not do, because a server that restarts publishes
 * its last entry again, although another server has turned the switch since.
 */
export const listTurns = (events: History['events']): HistoryLine[] =>
  events
    .filter((event) => event.type === 'change')
    .map(({ timestamp, ownerName, after }) => ({ timestamp, server: ownerName, value: after }))

/** Lists the reports of all servers, except those that repeat the previous value of their server. */
export function listReports(events: History['events']): HistoryLine[] {
  const lastValues = new Map<string, unknown>()
  return events.flatMap((event) => {
    if (event.type !== 'entry' || lastValues.get(event.entity) === event.value) return []

    lastValues.set(event.entity, event.value)
    return { timestamp: event.timestamp, server: event.entityName, value: event.value }
  })
}
