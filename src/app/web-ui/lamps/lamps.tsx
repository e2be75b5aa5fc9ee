/**
 * The main panel of the web UI: a grid that shows the state of each device or person as a lamp. The
 * panel also has the controls to group and filter the lamps.
 */
import type { JSX, RefObject } from 'preact'
import { useEffect, useRef, useState } from 'preact/hooks'
import { isPhone } from '../../../pbx/states/device-name.ts'
import { formatServers } from '../../api/inspection/gaps.ts'
import {
  groupTiles,
  headingHeight,
  idOf,
  lastKnownState,
  layOutRows,
  listTiles,
  shownStateOf,
  type LampRow,
  type Tile,
  type TileGroup,
} from './lamp-rows.ts'
import type { LiveCluster } from '../data/live-cluster.ts'
import { StateIcon, IsolatedText } from '../marks.tsx'
import type { SearchFilter } from '../search.ts'
import { Lamp } from './tiles.tsx'
import type { ViewSettings } from '../view.ts'
import { stateLabels } from '../format.ts'

interface LampPanelProps {
  readonly live: LiveCluster
  readonly search: SearchFilter
  readonly view: ViewSettings
  readonly onViewChange: (change: Partial<ViewSettings>) => void
  readonly onChoose: (tile: Tile) => void
}

export function LampPanel({
  live,
  search,
  view,
  onViewChange,
  onChoose,
}: LampPanelProps): JSX.Element {
  const tiles = listTiles(live, view)
  const counts = countByState(tiles)
  const currentCount = tiles.length - (counts.get(lastKnownState) ?? 0)
  const hasLoadedValues = live.isKnown('shared_db')
  // Without phones, as while Asterisk is down, there are no people even if all names are known.
  const lacksNames =
    view.group === 'person' &&
    hasLoadedValues &&
    live.phoneBook.people.length === 0 &&
    live.states.sortedDevices.some(isPhone)
  const isDense = view.density === 'dense'
  const groups = groupTiles(tiles, live, search, view)
  return (
    <section class={groups.length > 0 ? 'field hits' : 'field'} aria-labelledby="lamps">
      <div class="bar">
        <h2 id="lamps">
          Lamps{' '}
          <small id="total">
            {live.states.hasLoaded('device_state') && currentCount.toLocaleString()}
          </small>
        </h2>
        <label>
          Group by{' '}
          <select
            id="grouping"
            value={view.group}
            onChange={({ currentTarget }) =>
              onViewChange({ group: currentTarget.value as ViewSettings['group'] })
            }
          >
            <option value="kind">Kind</option>
            <option value="person">Person</option>
            <option value="server">Server</option>
            <option value="none">None</option>
          </select>
        </label>
        <button
          type="button"
          id="density"
          aria-pressed={isDense}
          onClick={() => onViewChange({ density: isDense ? 'normal' : 'dense' })}
        >
          Dense
        </button>
        <button
          type="button"
          id="sidebar"
          onClick={() => onViewChange({ sidebar: view.sidebar === 'shown' ? 'hidden' : 'shown' })}
        >
          {view.sidebar === 'shown' ? 'Hide sidebar' : 'Show sidebar'}
        </button>
      </div>
      <Legend
        counts={counts}
        selectedState={view.state}
        onChoose={(state) => onViewChange({ state })}
      />
      {lacksNames && <ImportHelp />}
      <MissingLamps live={live} noun={view.group === 'person' ? 'people' : 'lamps'} />
      <LampGrid live={live} groups={groups} density={view.density} onChoose={onChoose} />
    </section>
  )
}

/** Names the absent servers that have no grey lamps either, as after a restart of the node. */
function MissingLamps({
  live: { unlisted, states },
  noun,
}: Pick<LampPanelProps, 'live'> & { readonly noun: string }): JSX.Element | null {
  if (unlisted.length === 0) return null

  const { lastKnownEntities } = states
  const names = unlisted
    .filter(({ entity }) => !lastKnownEntities.has(entity))
    .map(({ name }) => name)
  if (names.length === 0) return null

  return (
    <p class="banner" id="missing-lamps" data-tone="warn" role="status">
      The {noun} of <IsolatedText>{formatServers(names)}</IsolatedText> are missing here, because{' '}
      {names.length === 1 ? 'that server is' : 'these servers are'} stopped or unreachable.
    </p>
  )
}

const ImportHelp = (): JSX.Element => (
  <p class="card" id="import-help">
    <b>No phone has a name yet.</b> To see people here, import a CSV file with the columns
    “extension” and “name”:
    <code>
      lampfield db import extensions.csv people <span>--number-columns extension</span>{' '}
      <span>--name-columns name</span>
    </code>
  </p>
)

function countByState(tiles: readonly Tile[]): Map<string, number> {
  const counts = new Map<string, number>()
  for (const state of tiles.map(shownStateOf)) counts.set(state, (counts.get(state) ?? 0) + 1)
  return counts
}

interface LegendProps {
  readonly counts: ReadonlyMap<string, number>
  readonly selectedState: string
  readonly onChoose: (state: string) => void
}

/** Shows how many lamps are in each state. Clicking a state filters the grid to that state. */
function Legend({ counts, selectedState, onChoose }: LegendProps): JSX.Element {
  // A button stays once its state has occurred, and a new one goes last, so that none moves away.
  const [labels] = useState(() => new Map<string, string>())
  for (const [state, label] of [
    ...Object.entries(stateLabels),
    [lastKnownState, 'Last known'] as const,
  ]) {
    if ((counts.get(state) ?? 0) > 0 || state === selectedState) labels.set(state, label)
  }

  return (
    <div class="bar legend" role="group" aria-label="Show only one state">
      {Array.from(labels, ([state, label]) => (
        <button
          type="button"
          class="pill"
          key={state}
          aria-pressed={state === selectedState}
          onClick={() => onChoose(state === selectedState ? '' : state)}
        >
          {state !== lastKnownState && <StateIcon state={state} />} {label}{' '}
          <b>{(counts.get(state) ?? 0).toLocaleString()}</b>
        </button>
      ))}
    </div>
  )
}

/**
 * Tracks the scroll position and size of a list. Returns the viewport, and a function that the list
 * must call from its scroll handler.
 */
function useViewport(
  listRef: RefObject<HTMLElement | null>,
): readonly [
  { readonly top: number; readonly height: number; readonly width: number },
  () => void,
] {
  const [viewport, setViewport] = useState({ top: 0, height: 0, width: 0 })
  const measure = (): void => {
    const { scrollTop: top, clientHeight: height, clientWidth: width } = listRef.current!
    setViewport({ top, height, width })
  }
  useEffect(() => {
    const observer = new ResizeObserver(measure)
    observer.observe(listRef.current!)
    return () => observer.disconnect()
  }, [])
  return [viewport, measure]
}

interface LampGridProps extends Pick<LampPanelProps, 'live' | 'onChoose'> {
  readonly groups: readonly TileGroup[]
  readonly density: ViewSettings['density']
}

/**
 * Renders the lamps as a virtualised list: only the rows in or near the viewport are in the DOM,
 * even with 20,000 devices. A lamp would lose keyboard focus when scrolled out of the DOM, so the
 * list itself has the focus, and marks the selected lamp with `aria-activedescendant`.
 */
function LampGrid({ live, groups, density, onChoose }: LampGridProps): JSX.Element {
  const [activeId, setActiveId] = useState<string>()
  const isActive = (tile: Tile): boolean => idOf(tile) === activeId
  const listRef = useRef<HTMLDivElement>(null)
  const [viewport, measure] = useViewport(listRef)
  const isDense = density === 'dense'
  const rows = layOutRows(groups, density, viewport)
  const lastRow = rows.at(-1)
  const lampCount = lastRow === undefined ? 0 : lastRow.firstIndex + lastRow.tiles.length
  const visibleRows = rows.filter(
    ({ top, height }) =>
      top > viewport.top - 5 * height && top < viewport.top + viewport.height + 5 * height,
  )
  const topRow = rows.findLast(({ top }) => top <= viewport.top)
  const hasActiveLamp = visibleRows.some(({ tiles }) => tiles.some(isActive))

  const onFocus = ({ relatedTarget }: FocusEvent): void => {
    const isFromSearch = relatedTarget === document.getElementById('search')
    if (hasActiveLamp && !isFromSearch) return

    const { scrollTop } = listRef.current!
    const firstRow = rows.find(({ top, tiles }) => top >= scrollTop && tiles.length > 0)
    if (firstRow !== undefined) setActiveId(idOf(firstRow.tiles[0]!))
  }
  const onKeyDown = (event: KeyboardEvent): void => {
    if (lastRow === undefined) return

    const { columns, height } = rows.find((row) => row.tiles.some(isActive)) ?? lastRow
    const lampsPerPage = columns * Math.max(1, Math.floor(viewport.height / height) - 1)
    const stepByKey = {
      ArrowRight: 1,
      ArrowLeft: -1,
      ArrowDown: columns,
      ArrowUp: -columns,
      PageDown: lampsPerPage,
      PageUp: -lampsPerPage,
      Home: -lampCount,
      End: lampCount,
    }
    const step = stepByKey[event.key as keyof typeof stepByKey]
    const tiles = rows.flatMap((row) => row.tiles)
    const activeIndex = tiles.findIndex(isActive)
    if ((event.key === 'Enter' || event.key === ' ') && activeIndex >= 0) {
      event.preventDefault()
      if (!event.repeat) onChoose(tiles[activeIndex]!)
    }
    if (step === undefined || event.ctrlKey || event.metaKey || event.altKey) return

    event.preventDefault()
    const index = activeIndex < 0 ? 0 : Math.max(0, Math.min(lampCount - 1, activeIndex + step))
    setActiveId(idOf(tiles[index]!))
    const target = rows.findLast((row) => row.tiles.length > 0 && row.firstIndex <= index)!
    listRef.current!.scrollTop = Math.min(
      target.top - headingHeight,
      Math.max(viewport.top, target.top + target.height - viewport.height),
    )
  }

  return (
    <div
      id="field"
      class={isDense ? 'lamps dense' : 'lamps'}
      ref={listRef}
      role="listbox"
      tabIndex={0}
      aria-label="Lamps. Arrow keys move, Enter or Space explains."
      aria-activedescendant={hasActiveLamp ? 'active-lamp' : undefined}
      onFocus={onFocus}
      onKeyDown={onKeyDown}
      onScroll={measure}
    >
      {topRow && topRow.group !== '' && <GroupHeading {...topRow} top={0} />}
      <div
        role="none"
        style={{ height: `${lastRow === undefined ? 0 : lastRow.top + lastRow.height}px` }}
      >
        {visibleRows.map((row) =>
          row.tiles.length === 0 ? (
            <GroupHeading key={`heading ${row.group}`} {...row} />
          ) : (
            <div
              role="none"
              class="row"
              key={idOf(row.tiles[0]!)}
              style={{
                top: `${row.top}px`,
                gridTemplateColumns: `repeat(${row.columns}, minmax(0, 1fr))`,
              }}
            >
              {row.tiles.map((tile, index) => (
                <Lamp
                  key={idOf(tile)}
                  tile={tile}
                  isDense={isDense}
                  isActive={isActive(tile)}
                  position={[row.firstIndex + index + 1, lampCount]}
                  onClick={() => (setActiveId(idOf(tile)), onChoose(tile))}
                />
              ))}
            </div>
          ),
        )}
      </div>
      {live.states.sortedDevices.length === 0 && live.isKnown('device_state') && (
        <p>
          No server reports a device yet. Try <code>lampfield set Custom:mystate INUSE</code>
        </p>
      )}
      {live.states.sortedDevices.length > 0 && lampCount === 0 && <p>No lamp matches.</p>}
    </div>
  )
}

const GroupHeading = ({ group, groupSize, top }: LampRow): JSX.Element => (
  <h3 role="none" style={{ top: `${top}px` }}>
    <IsolatedText>{group}</IsolatedText> <small>{groupSize.toLocaleString()}</small>
  </h3>
)
