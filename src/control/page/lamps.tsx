/** The field of lamps on the page. */
import type { JSX, RefObject } from 'preact'
import { useEffect, useRef, useState } from 'preact/hooks'
import {
  arrange,
  headingHeight,
  lastKnown,
  rowHeights,
  shortNameOf,
  type Row,
} from './lamp-rows.ts'
import type { Live } from './live.ts'
import type { Known } from './states.ts'
import { colourOf, Mark, Name } from './marks.tsx'
import type { Search } from './search.ts'
import type { View } from './view.ts'
import { shortTime, wordOf, words } from './words.ts'

interface FieldProps {
  readonly live: Live
  readonly search: Search
  readonly view: View
  readonly onChoose: (device: string) => void
}

export function Lamps({
  onView,
  ...field
}: FieldProps & { readonly onView: (change: Partial<View>) => void }): JSX.Element {
  const { live, view } = field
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
              onView({ group: currentTarget.value as View['group'] })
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
          onClick={() => onView({ density: isDense ? 'normal' : 'dense' })}
        >
          Dense
        </button>
      </div>
      <Legend live={live} chosen={view.state} onChoose={(state) => onView({ state })} />
      <Field {...field} />
    </section>
  )
}

interface LegendProps {
  readonly live: Live
  readonly chosen: string
  readonly onChoose: (state: string) => void
}

/** How many lamps are in each state. A click shows only these. */
function Legend({ live, chosen, onChoose }: LegendProps): JSX.Element {
  const counts = new Map<unknown, number>()
  for (const { value } of live.states.devices.values()) {
    counts.set(value, (counts.get(value) ?? 0) + 1)
  }
  counts.set(lastKnown, live.states.sortedDevices.length - live.states.devices.size)
  return (
    <div class="bar legend" role="group" aria-label="Show only one state">
      {[...Object.entries(words), [lastKnown, 'Last known'] as const]
        .filter(([state]) => (counts.get(state) ?? 0) > 0 || state === chosen)
        .map(([state, word]) => (
          <button
            type="button"
            class="pill"
            key={state}
            aria-pressed={state === chosen}
            onClick={() => onChoose(state === chosen ? '' : state)}
          >
            {state !== lastKnown && <Mark state={state} />} {word}{' '}
            <b>{(counts.get(state) ?? 0).toLocaleString()}</b>
          </button>
        ))}
    </div>
  )
}

/** The part of a list that is in sight. Call the function when the list was scrolled. */
function useSight(
  list: RefObject<HTMLElement | null>,
): readonly [
  { readonly top: number; readonly height: number; readonly width: number },
  () => void,
] {
  const [sight, setSight] = useState({ top: 0, height: 0, width: 0 })
  const measure = (): void => {
    const { scrollTop: top, clientHeight: height, clientWidth: width } = list.current!
    setSight({ top, height, width })
  }
  useEffect(() => {
    const observer = new ResizeObserver(measure)
    observer.observe(list.current!)
    return () => observer.disconnect()
  }, [])
  return [sight, measure]
}

/**
 * Only the rows in sight are in the document, so 20,000 devices cost no more than 200. The list has
 * the focus and names its active lamp, because a lamp that is scrolled out of sight cannot keep the
 * focus.
 */
function Field({ live, search, view, onChoose }: FieldProps): JSX.Element {
  const [active, setActive] = useState<string>()
  const list = useRef<HTMLDivElement>(null)
  const [sight, measure] = useSight(list)
  const isDense = view.density === 'dense'
  const height = rowHeights[view.density]
  const rows = arrange(live, search, view, sight.width)
  const last = rows.at(-1)
  const count = last === undefined ? 0 : last.first + last.devices.length
  const inSight = rows.filter(
    ({ top }) => top > sight.top - 5 * height && top < sight.top + sight.height + 5 * height,
  )
  const heading = rows.findLast(({ top }) => top <= sight.top)

  const move = (event: KeyboardEvent): void => {
    const columns = rows.find(({ devices }) => devices.includes(active ?? ''))?.columns ?? 1
    const page = columns * Math.max(1, Math.floor(sight.height / height) - 1)
    const steps = {
      ArrowRight: 1,
      ArrowLeft: -1,
      ArrowDown: columns,
      ArrowUp: -columns,
      PageDown: page,
      PageUp: -page,
      Home: -count,
      End: count,
    }
    const step = steps[event.key as keyof typeof steps]
    if (event.key === 'Enter' && active !== undefined) onChoose(active)
    if (step === undefined || count === 0 || event.ctrlKey || event.metaKey || event.altKey) return
    event.preventDefault()
    const devices = rows.flatMap((row) => row.devices)
    const index = Math.max(
      0,
      Math.min(count - 1, active === undefined ? 0 : devices.indexOf(active) + step),
    )
    setActive(devices[index])
    const { top } = rows.findLast((row) => row.devices.length > 0 && row.first <= index)!
    list.current!.scrollTop = Math.min(
      top - headingHeight,
      Math.max(sight.top, top + height - sight.height),
    )
  }

  return (
    <div
      id="field"
      class={isDense ? 'lamps dense' : 'lamps'}
      ref={list}
      role="listbox"
      tabIndex={0}
      aria-label="Lamps. Arrow keys move, Enter explains."
      aria-activedescendant={
        inSight.some(({ devices }) => devices.includes(active ?? '')) ? 'active-lamp' : undefined
      }
      onKeyDown={move}
      onScroll={measure}
    >
      {heading && heading.group !== '' && <Heading {...heading} top={0} />}
      <div role="none" style={{ height: `${last === undefined ? 0 : last.top + height}px` }}>
        {inSight.map((row) =>
          row.devices.length === 0 ? (
            <Heading key={`heading ${row.group}`} {...row} />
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
                  label={isDense ? shortNameOf(device) : device}
                  known={live.states.lamp(device)!}
                  isActive={device === active}
                  position={[row.first + index + 1, count]}
                  onClick={() => (setActive(device), onChoose(device))}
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
      {live.states.sortedDevices.length > 0 && count === 0 && <p>No lamp matches.</p>}
    </div>
  )
}

const Heading = ({ group, size, top }: Row): JSX.Element => (
  <h3 role="none" style={{ top: `${top}px` }}>
    <Name>{group}</Name> <small>{size.toLocaleString()}</small>
  </h3>
)

interface LampProps {
  readonly device: string
  readonly label: string
  readonly known: Known
  readonly isActive: boolean
  /** Among how many lamps. */
  readonly position: readonly [number, number]
  readonly onClick: () => void
}

function Lamp({
  device,
  label,
  known: { value, lastAt },
  isActive,
  position,
  onClick,
}: LampProps): JSX.Element {
  const isPast = lastAt !== undefined
  const text = isPast ? `Last known at ${shortTime(lastAt)}` : wordOf(value)
  return (
    <div
      role="option"
      class={isPast ? 'lamp past' : 'lamp'}
      id={isActive ? 'active-lamp' : undefined}
      aria-selected={isActive}
      aria-posinset={position[0]}
      aria-setsize={position[1]}
      data-device={device}
      data-state={isPast ? lastKnown : value}
      style={colourOf(isPast ? undefined : value)}
      title={isPast ? `${device}: ${wordOf(value)}. ${text}` : `${device}: ${text}`}
      onClick={onClick}
    >
      <Mark state={value} />
      <span>
        <b>
          <Name>{label}</Name>
        </b>{' '}
        <small>{text}</small>
      </span>
    </div>
  )
}
