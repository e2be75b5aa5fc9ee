/** Selects the reports that the history of a lamp lists. */
import type { EntryEvent, History } from '../api/schemas.ts'

/**
 * Omits each report that repeats the previous value of its server, unless it changed the lamp. That
 * happens when a server turns a switch on again, after another has turned it off.
 */
export function reportsWithoutRepetitions(events: History['events']): EntryEvent[] {
  const lastValues = new Map<string, unknown>()
  return events.flatMap((event, index) => {
    if (event.type !== 'entry') return []

    const isRepetition = lastValues.get(event.entity) === event.value
    lastValues.set(event.entity, event.value)

    const next = events[index + 1]
    const hasChangedLamp = next?.type === 'change' && next.by === event.entity
    return isRepetition && !hasChangedLamp ? [] : event
  })
}
