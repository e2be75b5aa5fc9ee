/**
 * Lays out the web UI's grid of lamps (one tile per device) in groups and rows with known
 * positions, so that only the visible rows need to be rendered.
 */
import type { LiveCluster } from './live-cluster.ts'
import { lookUpDevice, numberOf, technologyPrefixPattern } from './phone-book.ts'
import type { SearchFilter } from './search.ts'
import type { ViewSettings } from './view.ts'

/**
 * A pseudo-state for devices that have no current state, for example because their server died, and
 * are shown with their last known one. It lets the legend count and filter these devices as it does
 * for real states.
 */
export const lastKnownState = 'last known'

export const headingHeight = 36
export const rowHeights: Readonly<Record<ViewSettings['density'], number>> = {
  normal: 56,
  dense: 32,
}
const normalLampWidth = 176
/**
 * Sizes for computing the minimum width of a device's tile in the dense (compact) view. A tile has
 * `mark` pixels for the state icon, plus `character` pixels for each character of the longest label
 * in its group, counting at most `maxCharacters`.
 */
const denseLampMetrics = { mark: 30, character: 8.5, maxCharacters: 12 }

export interface LampRow {
  readonly top: number
  readonly group: string
  /** Total number of lamps in this row's group. */
  readonly groupSize: number
  readonly columns: number
  /** The devices in this row. Empty if the row is a group heading. */
  readonly devices: readonly string[]
  /** Index of the row's first device among all devices that pass the filters. */
  readonly firstIndex: number
}

export function layOutRows(
  live: LiveCluster,
  search: SearchFilter,
  view: ViewSettings,
  width: number,
): readonly LampRow[] {
  const rows: LampRow[] = []
  let top = 0
  let firstIndex = 0

  for (const [group, groupDevices] of groupDevicesForView(live, search, view)) {
    const groupSize = groupDevices.length
    const lampWidth = view.density === 'dense' ? denseWidthOf(groupDevices) : normalLampWidth
    const columns = Math.max(1, Math.floor(width / lampWidth))

    if (group !== '') {
      rows.push({ top, group, groupSize, columns, devices: [], firstIndex })
      top += headingHeight
    }
    for (let offset = 0; offset < groupSize; offset += columns) {
      const devices = groupDevices.slice(offset, offset + columns)
      rows.push({ top, group, groupSize, columns, devices, firstIndex })
      top += rowHeights[view.density]
      firstIndex += devices.length
    }
  }
  return rows
}

/**
 * Groups the devices that match the search and the state filter. Returns pairs of group name and
 * devices, sorted by group name.
 */
function groupDevicesForView(
  live: LiveCluster,
  search: SearchFilter,
  view: ViewSettings,
): [string, string[]][] {
  const groups = new Map<string, string[]>()
  for (const device of live.states.sortedDevices) {
    const { value, by, lastKnownAt } = live.states.lampStateOf(device)!
    const state = lastKnownAt === undefined ? value : lastKnownState
    if (view.state !== '' && view.state !== state) continue

    const server = live.nameOf(by)
    const names = [device, lookUpDevice(live.states, device)]
    if (!search({ names, server, state: value })) continue

    const kind = technologyPrefixPattern.exec(device)?.[1] ?? 'Other'
    const group = { none: '', server, kind }[view.group]
    const devices = groups.get(group)
    if (devices === undefined) groups.set(group, [device])
    else devices.push(device)
  }
  return [...groups].sort(([a], [b]) => (a < b ? -1 : 1))
}

function denseWidthOf(devices: readonly string[]): number {
  const longestLabel = devices.reduce((max, device) => Math.max(max, numberOf(device).length), 0)
  return (
    denseLampMetrics.mark +
    denseLampMetrics.character * Math.min(longestLabel, denseLampMetrics.maxCharacters)
  )
}
