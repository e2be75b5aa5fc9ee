/**
 * Lays out the web UI's grid of lamps (one tile per device or person) in groups and rows with known
 * positions, so that only the visible rows need to be rendered.
 */
import { isPhone } from '../../../pbx/states/device-name.ts'
import { featureOfLamp } from '../../../pbx/states/user-features.ts'
import { groupBy } from '../group-by.ts'
import type { LiveCluster } from '../data/live-cluster.ts'
import {
  featureLabels,
  hasCall,
  isLit,
  statusesOf,
  type Note,
  type PersonStatus,
} from '../person-status.ts'
import { numberOf, technologyPrefixPattern } from '../data/phone-book.ts'
import { voicemailLabels, type Searchable, type SearchFilter } from '../search.ts'
import type { KeyState } from '../data/state-store.ts'
import type { ViewSettings } from '../view.ts'

/**
 * A pseudo-state for devices that have no current state, for example because their server died, and
 * are shown with their last known one. It lets the legend count and filter these devices as it does
 * for real states.
 */
export const lastKnownState = 'last known'

export const headingHeight = 36
/** The height and the minimum width of a tile in pixels, including the gap to its neighbours. */
const tileSizes = {
  device: { normal: { height: 56, width: 176 }, dense: { height: 32 } },
  person: { normal: { height: 76, width: 292 }, dense: { height: 46, width: 208 } },
}
const roomyPersonWidths = [360, 280, 240]
/**
 * Sizes for computing the minimum width of a device's tile in the dense (compact) view. A tile has
 * `mark` pixels for the state icon, plus `character` pixels for each character of the longest label
 * in its group, counting at most `maxCharacters`.
 */
const denseLampMetrics = { mark: 30, character: 8.5, maxCharacters: 12 }

export interface DeviceTile {
  readonly kind: 'device'
  readonly device: string
  /** The name from the phone book, or an empty string. */
  readonly name: string
  readonly lampState: KeyState
}
export type PersonTile = PersonStatus & { readonly kind: 'person' }
export type Tile = DeviceTile | PersonTile

export const idOf = (tile: Tile): string =>
  `${tile.kind} ${tile.kind === 'person' ? tile.person.number : tile.device}`

export const shownStateOf = ({ lampState }: Tile): string =>
  lampState.lastKnownAt === undefined ? String(lampState.value) : lastKnownState

export interface LampRow {
  readonly top: number
  readonly height: number
  readonly group: string
  /** Total number of lamps in this row's group. */
  readonly groupSize: number
  readonly columns: number
  /** Empty if the row is a group heading. */
  readonly tiles: readonly Tile[]
  /** Index of the row's first tile among all tiles that pass the filters. */
  readonly firstIndex: number
}

/** Returns all tiles of a view. In the view by person, people take the place of their devices. */
export function listTiles({ states, phoneBook }: LiveCluster, view: ViewSettings): Tile[] {
  const isByPerson = view.group === 'person'
  const statuses = isByPerson ? statusesOf(phoneBook.people, states) : []
  const tiles = statuses.map((status): Tile => ({ kind: 'person', ...status }))
  for (const device of states.sortedDevices) {
    if (isByPerson && phoneBook.ownerOf(device) !== undefined) continue
    const name = phoneBook.nameOfDevice(device)
    tiles.push({ kind: 'device', device, name, lampState: states.lampStateOf(device)! })
  }
  return tiles
}

export type TileGroup = readonly [name: string, tiles: readonly Tile[]]

/** Groups the tiles that match the search and the state filter. */
export function groupTiles(
  tiles: readonly Tile[],
  live: LiveCluster,
  search: SearchFilter,
  view: ViewSettings,
): TileGroup[] {
  const isSearching = view.search !== ''
  const statuses = isSearching ? statusesOf(live.phoneBook.people, live.states) : []
  const notesByNumber = new Map(statuses.map(({ person, notes }) => [person.number, notes]))
  const matching = tiles
    .filter((tile) => view.state === '' || view.state === shownStateOf(tile))
    .filter((tile) => !isSearching || search(toSearchable(tile, live, notesByNumber)))

  if (view.group === 'server') {
    return [...groupBy(matching, ({ lampState }) => live.nameOf(lampState.by))].sort(compareNames)
  }
  const groups = groupBy(matching, (tile) => (view.group === 'none' ? '' : headingOf(tile)))
  return [...groups].sort((a, b) => rankOf(a) - rankOf(b) || compareNames(a, b))
}

const compareNames = ([a]: TileGroup, [b]: TileGroup): number => (a < b ? -1 : 1)

/** Ranks people first, then phones, then other devices. */
function rankOf([, [tile]]: TileGroup): number {
  if (tile?.kind !== 'device') return 0
  return isPhone(tile.device) ? 1 : 2
}

const headingOf = (tile: Tile): string =>
  tile.kind === 'person' ? 'People' : (technologyPrefixPattern.exec(tile.device)?.[1] ?? 'Other')

function labelsOf({ kind, text, shortText = text }: Note): readonly string[] {
  // Only some people on a call have this note. `isOnCall` finds all of them.
  if (kind === 'call') return []
  return kind === 'voicemail' ? [text, ...voicemailLabels] : [text, shortText]
}

function toSearchable(
  tile: Tile,
  live: LiveCluster,
  notesByNumber: ReadonlyMap<string | undefined, readonly Note[]>,
): Searchable {
  const isCurrent = tile.lampState.lastKnownAt === undefined
  const state = isCurrent ? tile.lampState.value : undefined
  const server = live.nameOf(tile.lampState.by)
  const labels = isCurrent ? [] : [lastKnownState]

  if (tile.kind === 'device') {
    const { device, name } = tile
    // The words that find a person also find her phones, and the lit lamp of a feature.
    const ownerNotes = isPhone(device) ? notesByNumber.get(live.phoneBook.ownerOf(device)) : []
    labels.push(...(ownerNotes ?? []).flatMap(labelsOf))
    const feature = isLit(state) ? featureOfLamp(device) : undefined
    if (feature !== undefined) {
      labels.push(...labelsOf({ kind: feature.name, ...featureLabels[feature.name] }))
    }
    return { names: [device, name], labels, server, state, isOnCall: hasCall(device, live.states) }
  }

  const { name, number, devices } = tile.person
  labels.push(...tile.notes.flatMap(labelsOf))

  // A person is also found under each server that reaches one of her phones.
  const names = [name, number]
  for (const phone of devices.filter(isPhone)) {
    const { value, by } = live.states.lampStateOf(phone)!
    names.push(phone)
    if (value !== 'UNAVAILABLE') names.push(live.nameOf(by))
  }
  return { names, labels, devices, server, state, isOnCall: tile.isOnCall }
}

export function layOutRows(
  groups: readonly TileGroup[],
  density: ViewSettings['density'],
  { width, height }: { readonly width: number; readonly height: number },
): readonly LampRow[] {
  // If a dense wall has room to spare, widen the tiles of people, so that their notes fit.
  for (const personWidth of density === 'dense' ? roomyPersonWidths : []) {
    const rows = layOutWithWidth(groups, density, width, personWidth)
    const lastRow = rows.at(-1)
    if (lastRow === undefined || lastRow.top + lastRow.height <= height) return rows
  }
  return layOutWithWidth(groups, density, width, tileSizes.person[density].width)
}

function layOutWithWidth(
  groups: readonly TileGroup[],
  density: ViewSettings['density'],
  width: number,
  personWidth: number,
): readonly LampRow[] {
  const rows: LampRow[] = []
  let top = 0
  let firstIndex = 0

  for (const [group, allTiles] of groups) {
    const groupSize = allTiles.length
    const { kind } = allTiles[0]!
    const size = tileSizes[kind][density]
    const minWidth = 'width' in size ? size.width : denseWidthOf(allTiles)
    const tileWidth = kind === 'person' ? personWidth : minWidth
    const columns = Math.max(1, Math.floor(width / tileWidth))

    if (group !== '') {
      rows.push({ top, height: headingHeight, group, groupSize, columns, tiles: [], firstIndex })
      top += headingHeight
    }
    for (let offset = 0; offset < groupSize; offset += columns) {
      const tiles = allTiles.slice(offset, offset + columns)
      rows.push({ top, height: size.height, group, groupSize, columns, tiles, firstIndex })
      top += size.height
      firstIndex += tiles.length
    }
  }
  return rows
}

function denseWidthOf(tiles: readonly Tile[]): number {
  const longestLabel = tiles
    .filter((tile) => tile.kind === 'device')
    .reduce((max, { device }) => Math.max(max, numberOf(device).length), 0)
  return (
    denseLampMetrics.mark +
    denseLampMetrics.character * Math.min(longestLabel, denseLampMetrics.maxCharacters)
  )
}
