/** Words the gaps in the history of a key, for the command line and the web UI. */
import type { Gap } from '../schemas.ts'

/** A partition can cut off hundreds of servers. */
const maxServersNamed = 4

/** Lists the names of a few servers, or counts many. */
export const formatServers = (names: readonly string[]): string =>
  names.length > maxServersNamed ? `${names.length} servers` : names.join(', ')

export function describeGap(
  { servers, from, to }: Gap,
  formatTime: (time: string) => string,
): string {
  const start = from === null ? '' : ` from ${formatTime(from)}`
  const end = to === null ? 'now' : formatTime(to)
  return `Changes made on ${formatServers(servers)}${start} until ${end} may be missing.`
}
