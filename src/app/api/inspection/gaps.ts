/** Words the gaps in the history of a key, for the command line and the web UI. */
import type { Gap } from '../schemas.ts'

/** A partition can cut off hundreds of servers. */
const maxServersNamed = 4

export function describeGap(
  { servers, from, to }: Gap,
  formatTime: (time: string) => string,
): string {
  const place = servers.length > maxServersNamed ? `${servers.length} servers` : servers.join(', ')
  const start = from === null ? '' : ` from ${formatTime(from)}`
  const end = to === null ? 'now' : formatTime(to)
  return `Changes made on ${place}${start} until ${end} may be missing.`
}
