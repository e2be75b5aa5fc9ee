/** Selects the lines that the history of a lamp lists. */
import type { History } from '../../api/schemas.ts'

export interface HistoryLine {
  /** When the server wrote the value. For a report, when this node received it. */
  readonly timestamp: string
  readonly server: string
  /** Null if the server has withdrawn its report. */
  readonly value: unknown
  readonly isExpiry?: boolean
  /** When the server wrote a report that reached this node only later. */
  readonly since?: string | undefined
}

/**
 * Lists the turns of a switch. Its entries would not do, because a server that restarts publishes
 * its last entry again, although another server has turned the switch since.
 */
export const listTurns = (events: History['events']): HistoryLine[] =>
  events
    .filter((event) => event.type === 'change')
    .map(({ timestamp, writtenAt = timestamp, ownerName, after, expired }) => ({
      timestamp: writtenAt,
      server: ownerName,
      value: after,
      isExpiry: expired === true,
    }))

/** Lists the reports of all servers, except those that repeat the previous value of their server. */
export function listReports(events: History['events']): HistoryLine[] {
  const lastValues = new Map<string, unknown>()
  return events.flatMap((event) => {
    if (event.type !== 'entry' || lastValues.get(event.entity) === event.value) return []

    lastValues.set(event.entity, event.value)
    const { timestamp, entityName, value, writtenAt } = event
    return { timestamp, server: entityName, value, since: writtenAt }
  })
}
