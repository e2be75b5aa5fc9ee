/** Arranges the lamps in groups and rows, so that only the rows in sight need to be drawn. */
import type { Live } from './live.ts'
import type { Search } from './search.ts'
import type { View } from './view.ts'

/** The state by which the lamps of dead servers are counted and filtered. */
export const lastKnown = 'last known'

export const headingHeight = 36
export const rowHeights: Readonly<Record<View['density'], number>> = { normal: 56, dense: 32 }
const normalWidth = 176
/** A dense lamp is as wide as its mark and the longest label of its group, up to a limit. */
const denseWidth = { mark: 30, character: 8.5, charactersMax: 12 }

export interface Row {
  readonly top: number
  readonly group: string
  /** How many lamps the group has. */
  readonly size: number
  readonly columns: number
  /** Empty for the heading of the group. */
  readonly devices: readonly string[]
  /** The position of the first device among all that are shown. */
  readonly first: number
}

const kindPattern = /^([^/:@]+)[/:](?=.)/

/** The label of a dense lamp: `100` for `PJSIP/100`. */
export const shortNameOf = (device: string): string => device.replace(kindPattern, '')

export function arrange(live: Live, search: Search, view: View, width: number): readonly Row[] {
  const rows: Row[] = []
  let top = 0
  let first = 0

  for (const [group, all] of groupsOf(live, search, view)) {
    const size = all.length
    const lampWidth = view.density === 'dense' ? denseWidthOf(all) : normalWidth
    const columns = Math.max(1, Math.floor(width / lampWidth))

    if (group !== '') {
      rows.push({ top, group, size, columns, devices: [], first })
      top += headingHeight
    }
    for (let from = 0; from < size; from += columns) {
      const devices = all.slice(from, from + columns)
      rows.push({ top, group, size, columns, devices, first })
      top += rowHeights[view.density]
      first += devices.length
    }
  }
  return rows
}

/** The devices that pass the search and the filter by state, by the sorted names of their groups. */
function groupsOf(live: Live, search: Search, view: View): [string, string[]][] {
  const groups = new Map<string, string[]>()
  for (const device of live.states.sortedDevices) {
    const { value, by, lastAt } = live.states.lamp(device)!
    const state = lastAt === undefined ? value : lastKnown
    if (view.state !== '' && view.state !== state) continue

    const server = live.nameOf(by)
    if (!search({ names: [device], server, state: value })) continue

    const kind = kindPattern.exec(device)?.[1] ?? 'Other'
    const group = { none: '', server, kind }[view.group]
    const devices = groups.get(group)
    if (devices === undefined) groups.set(group, [device])
    else devices.push(device)
  }
  return [...groups].sort(([a], [b]) => (a < b ? -1 : 1))
}

function denseWidthOf(devices: readonly string[]): number {
  const longest = devices.reduce((max, device) => Math.max(max, shortNameOf(device).length), 0)
  return denseWidth.mark + denseWidth.character * Math.min(longest, denseWidth.charactersMax)
}
