/**
 * The main panel of the web UI: a grid that shows each device's state as a lamp. The panel also has
 * the controls to group and filter the lamps.
 */
import type { JSX, RefObject } from 'preact'
import { useEffect, useRef, useState } from 'preact/hooks'
import { layOutRows, headingHeight, lastKnownState, rowHeights, type LampRow } from './lamp-rows.ts'
import type { LiveCluster } from './live-cluster.ts'
import type { KeyState } from './state-store.ts'
import { DisplayName, stateColourStyle, StateIcon, IsolatedText } from './marks.tsx'
import { lookUpDevice, numberOf } from './phone-book.ts'
import type { SearchFilter } from './search.ts'
import type { ViewSettings } from './view.ts'
import { formatShortTime, stateLabelOf, stateLabels } from './format.ts'

interface LampGridProps {
  readonly live: LiveCluster
  readonly search: SearchFilter
  readonly view: ViewSettings
  readonly onChoose: (device: string) => void
}

export function LampPanel({
  onViewChange,
  ...gridProps
}: LampGridProps & {
  readonly onViewChange: (change: Partial<ViewSettings>) => void
}): JSX.Element {
  const { live, view } = gridProps
  const isDense = view.density === 'dense'
  return (
    <section class="field" aria-labelledby="lamps">
      <div class="bar">
        <h2 id="lamps">
          Lamps <small id="total">{live.states.devices.size.toLocaleString()}</small>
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
      </div>
      <Legend
        live={live}
        selectedState={view.state}
        onChoose={(state) => onViewChange({ state })}
      />
      <LampGrid {...gridProps} />
    </section>
  )
}

interface LegendProps {
  readonly live: LiveCluster
  readonly selectedState: string
  readonly onChoose: (state: string) => void
}

/** Shows how many lamps are in each state. Clicking a state filters the grid to that state. */
function Legend({ live, selectedState, onChoose }: LegendProps): JSX.Element {
  const counts = new Map<unknown, number>()
  for (const { value } of live.states.devices.values()) {
    counts.set(value, (counts.get(value) ?? 0) + 1)
  }
  counts.set(lastKnownState, live.states.sortedDevices.length - live.states.devices.size)
  return (
    <div class="bar legend" role="group" aria-label="Show only one state">
      {[...Object.entries(stateLabels), [lastKnownState, 'Last known'] as const]
        .filter(([state]) => (counts.get(state) ?? 0) > 0 || state === selectedState)
        .map(([state, label]) => (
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

/**
 * Renders the lamps as a virtualised list: only the rows in or near the viewport are in the DOM,
 * even with 20,000 devices. A lamp would lose keyboard focus when scrolled out of the DOM, so the
 * list itself has the focus, and marks the selected lamp with `aria-activedescendant`.
 */
function LampGrid({ live, search, view, onChoose }: LampGridProps): JSX.Element {
  const [activeDevice, setActiveDevice] = useState<string>()
  const listRef = useRef<HTMLDivElement>(null)
  const [viewport, measure] = useViewport(listRef)
  const isDense = view.density === 'dense'
  const height = rowHeights[view.density]
  const rows = layOutRows(live, search, view, viewport.width)
  const lastRow = rows.at(-1)
  const lampCount = lastRow === undefined ? 0 : lastRow.firstIndex + lastRow.devices.length
  const visibleRows = rows.filter(
    ({ top }) =>
      top > viewport.top - 5 * height && top < viewport.top + viewport.height + 5 * height,
  )
  const topRow = rows.findLast(({ top }) => top <= viewport.top)

  const onKeyDown = (event: KeyboardEvent): void => {
    const columns = rows.find(({ devices }) => devices.includes(activeDevice ?? ''))?.columns ?? 1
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
    if (event.key === 'Enter' && activeDevice !== undefined) onChoose(activeDevice)
    if (step === undefined || lampCount === 0 || event.ctrlKey || event.metaKey || event.altKey) {
      return
    }
    event.preventDefault()
    const devices = rows.flatMap((row) => row.devices)
    const index = Math.max(
      0,
      Math.min(
        lampCount - 1,
        activeDevice === undefined ? 0 : devices.indexOf(activeDevice) + step,
      ),
    )
    setActiveDevice(devices[index])
    const { top } = rows.findLast((row) => row.devices.length > 0 && row.firstIndex <= index)!
    listRef.current!.scrollTop = Math.min(
      top - headingHeight,
      Math.max(viewport.top, top + height - viewport.height),
    )
  }

  return (
    <div
      id="field"
      class={isDense ? 'lamps dense' : 'lamps'}
      ref={listRef}
      role="listbox"
      tabIndex={0}
      aria-label="Lamps. Arrow keys move, Enter explains."
      aria-activedescendant={
        visibleRows.some(({ devices }) => devices.includes(activeDevice ?? ''))
          ? 'active-lamp'
          : undefined
      }
      onKeyDown={onKeyDown}
      onScroll={measure}
    >
      {topRow && topRow.group !== '' && <GroupHeading {...topRow} top={0} />}
      <div role="none" style={{ height: `${lastRow === undefined ? 0 : lastRow.top + height}px` }}>
        {visibleRows.map((row) =>
          row.devices.length === 0 ? (
            <GroupHeading key={`heading ${row.group}`} {...row} />
          ) : (
            <div
              role="none"
              class="row"
              key={row.devices[0]}
              style={{
                top: `${row.top}px`,
                gridTemplateColumns: `repeat(${row.columns}, minmax(0, 1fr))`,
              }}
            >
              {row.devices.map((device, index) => (
                <Lamp
                  key={device}
                  device={device}
                  name={lookUpDevice(live.states, device)}
                  isDense={isDense}
                  lampState={live.states.lampStateOf(device)!}
                  isActive={device === activeDevice}
                  position={[row.firstIndex + index + 1, lampCount]}
                  onClick={() => (setActiveDevice(device), onChoose(device))}
                />
              ))}
            </div>
          ),
        )}
      </div>
      {live.states.sortedDevices.length === 0 && live.connection === 'live' && (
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

interface LampProps {
  readonly device: string
  /** The name from the phone book, or an empty string. */
  readonly name: string
  readonly isDense: boolean
  readonly lampState: KeyState
  readonly isActive: boolean
  /** The lamp's 1-based position and the total number of lamps, for screen readers. */
  readonly position: readonly [number, number]
  readonly onClick: () => void
}

function Lamp({
  device,
  name,
  isDense,
  lampState: { value, lastKnownAt },
  isActive,
  position,
  onClick,
}: LampProps): JSX.Element {
  const isLastKnown = lastKnownAt !== undefined
  const text = isLastKnown ? `Last known at ${formatShortTime(lastKnownAt)}` : stateLabelOf(value)
  const summary = isLastKnown ? `${device}: ${stateLabelOf(value)}. ${text}` : `${device}: ${text}`
  return (
    <div
      role="option"
      class={isLastKnown ? 'lamp past' : 'lamp'}
      id={isActive ? 'active-lamp' : undefined}
      aria-selected={isActive}
      aria-posinset={position[0]}
      aria-setsize={position[1]}
      data-device={device}
      data-state={isLastKnown ? lastKnownState : value}
      style={stateColourStyle(isLastKnown ? undefined : value)}
      title={name === '' ? summary : `${name}\n${summary}`}
      aria-label={isDense && name !== '' ? `${name} ${summary}` : undefined}
      onClick={onClick}
    >
      <StateIcon state={value} />
      <span>
        {!isDense && <DisplayName name={name} />}
        <b>
          <IsolatedText>{isDense ? numberOf(device) : device}</IsolatedText>
        </b>{' '}
        <small>{text}</small>
      </span>
    </div>
  )
}
