/** The field of lamps on the page. */
import type { CSSProperties, JSX, RefObject } from 'preact'
import { useEffect, useRef, useState } from 'preact/hooks'
import type { Known, Live } from './live.ts'
import type { Search } from './search.ts'
import { shortTime, wordOf, words } from './words.ts'

/** For the style of an element: makes the colour of a state its `--state`. */
export const colourOf = (state: unknown): CSSProperties => ({
  '--state': `var(--${String(state ?? 'INVALID')})`,
})

/** The shape of a state in its colour. */
export const Mark = ({ state }: { readonly state: unknown }): JSX.Element => (
  <svg class="mark" style={colourOf(state)} aria-hidden="true">
    <use href={`#${String(state ?? 'INVALID')}`} />
  </svg>
)

type Grouping = 'kind' | 'server' | 'none'

/**
 * The name of a device, mailbox or server as text of its own: it neither turns the text around it
 * nor hides its own order.
 */
export const Name = ({ children }: { readonly children: string }): JSX.Element => (
  <bdi dir="ltr">
    {children.replaceAll(/[\u061C\u200E\u200F\u202A-\u202E\u2066-\u2069]/g, '\uFFFD')}
  </bdi>
)

/** Lamps of dead servers, as they were. */
const lastKnown = 'last known'

interface Filter {
  /** A state, or `lastKnown`. */
  readonly state: string | undefined
  readonly grouping: Grouping
}

interface Row {
  readonly top: number
  readonly group: string
  /** How many lamps the group has. */
  readonly size: number
  /** Empty for the heading of the group. */
  readonly devices: readonly string[]
  /** The position of the first device among all that are shown. */
  readonly first: number
}

const headingHeight = 36
const sizes = { normal: { width: 176, height: 56 }, dense: { width: 34, height: 34 } }

/** Puts the devices that pass the filter into groups and rows. */
function arrange(
  live: Live,
  search: Search,
  { state, grouping }: Filter,
  columns: number,
  rowHeight: number,
): readonly Row[] {
  const groups = new Map<string, string[]>()
  for (const device of live.sortedDevices) {
    const { value, by, lastAt } = live.lamp(device)!
    if (state !== undefined && state !== (lastAt === undefined ? value : lastKnown)) continue
    const server = live.nameOf(by)
    if (!search({ names: [device], server, state: value })) continue
    const group = { none: '', server, kind: /^[^/:@]+(?=[/:])/.exec(device)?.[0] ?? 'Other' }[
      grouping
    ]
    const devices = groups.get(group)
    if (devices === undefined) groups.set(group, [device])
    else devices.push(device)
  }
  const rows: Row[] = []
  let [top, first] = [0, 0]
  for (const [group, all] of [...groups].sort(([a], [b]) => (a < b ? -1 : 1))) {
    const size = all.length
    if (group !== '') {
      rows.push({ top, group, size, devices: [], first })
      top += headingHeight
    }
    for (let from = 0; from < size; from += columns) {
      const devices = all.slice(from, from + columns)
      rows.push({ top, group, size, devices, first })
      top += rowHeight
      first += devices.length
    }
  }
  return rows
}

interface LampsProps {
  readonly live: Live
  readonly search: Search
  readonly onChoose: (device: string) => void
}

export function Lamps({ live, search, onChoose }: LampsProps): JSX.Element {
  const [filter, setFilter] = useState<Filter>({ state: undefined, grouping: 'kind' })
  const [isDense, setDense] = useState(false)
  return (
    <section aria-labelledby="lamps">
      <div class="bar">
        <h2 id="lamps">
          Lamps <small id="total">{live.devices.size.toLocaleString()}</small>
        </h2>
        <label>
          Group by{' '}
          <select
            id="grouping"
            onChange={({ currentTarget }) =>
              setFilter({ ...filter, grouping: currentTarget.value as Grouping })
            }
          >
            <option value="kind">Kind</option>
            <option value="server">Server</option>
            <option value="none">Nothing</option>
          </select>
        </label>
        <button
          type="button"
          id="density"
          aria-pressed={isDense}
          onClick={() => setDense(!isDense)}
        >
          Dense
        </button>
      </div>
      <Legend
        live={live}
        chosen={filter.state}
        onChoose={(state) => setFilter({ ...filter, state })}
      />
      <Field live={live} search={search} filter={filter} isDense={isDense} onChoose={onChoose} />
    </section>
  )
}

interface LegendProps {
  readonly live: Live
  readonly chosen: string | undefined
  readonly onChoose: (state: string | undefined) => void
}

/** How many lamps are in each state. A click shows only these. */
function Legend({ live, chosen, onChoose }: LegendProps): JSX.Element {
  const counts = new Map<unknown, number>()
  for (const { value } of live.devices.values()) counts.set(value, (counts.get(value) ?? 0) + 1)
  counts.set(lastKnown, live.sortedDevices.length - live.devices.size)
  return (
    <div class="bar" role="group" aria-label="Show only one state">
      {[...Object.entries(words), [lastKnown, 'Last known'] as const]
        .filter(([state]) => (counts.get(state) ?? 0) > 0 || state === chosen)
        .map(([state, word]) => (
          <button
            type="button"
            class="pill"
            key={state}
            aria-pressed={state === chosen}
            onClick={() => onChoose(state === chosen ? undefined : state)}
          >
            {state !== lastKnown && <Mark state={state} />} {word}{' '}
            <b>{(counts.get(state) ?? 0).toLocaleString()}</b>
          </button>
        ))}
    </div>
  )
}

/** The part of a list that is in sight. Call the function when the list was scrolled. */
function useView(
  list: RefObject<HTMLElement | null>,
): readonly [
  { readonly top: number; readonly height: number; readonly width: number },
  () => void,
] {
  const [view, setView] = useState({ top: 0, height: 0, width: 0 })
  const measure = (): void => {
    const { scrollTop: top, clientHeight: height, clientWidth: width } = list.current!
    setView({ top, height, width })
  }
  useEffect(() => {
    const observer = new ResizeObserver(measure)
    observer.observe(list.current!)
    return () => observer.disconnect()
  }, [])
  return [view, measure]
}

/**
 * Only the rows in sight are in the document, so 20,000 devices cost no more than 200. The list has
 * the focus and names its active lamp, because a lamp that is scrolled out of sight cannot keep the
 * focus.
 */
function Field({
  live,
  search,
  filter,
  isDense,
  onChoose,
}: LampsProps & { readonly filter: Filter; readonly isDense: boolean }): JSX.Element {
  const [active, setActive] = useState<string>()
  const list = useRef<HTMLDivElement>(null)
  const [view, measure] = useView(list)
  const { width, height } = isDense ? sizes.dense : sizes.normal
  const columns = Math.max(1, Math.floor(view.width / width))
  const rows = arrange(live, search, filter, columns, height)
  const last = rows.at(-1)
  const count = last === undefined ? 0 : last.first + last.devices.length
  const inSight = rows.filter(
    ({ top }) => top > view.top - 5 * height && top < view.top + view.height + 5 * height,
  )
  const heading = rows.findLast(({ top }) => top <= view.top)

  const move = (event: KeyboardEvent): void => {
    const page = columns * Math.max(1, Math.floor(view.height / height) - 1)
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
      Math.max(view.top, top + height - view.height),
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
                gridTemplateColumns: `repeat(${columns}, minmax(0, 1fr))`,
              }}
            >
              {row.devices.map((device, index) => (
                <Lamp
                  key={device}
                  device={device}
                  known={live.lamp(device)!}
                  isActive={device === active}
                  position={[row.first + index + 1, count]}
                  onClick={() => (setActive(device), onChoose(device))}
                />
              ))}
            </div>
          ),
        )}
      </div>
      {live.sortedDevices.length === 0 && live.connection === 'live' && (
        <p>
          No server reports a device yet. Try <code>lampfield set Custom:mystate INUSE</code>
        </p>
      )}
      {live.sortedDevices.length > 0 && count === 0 && <p>No lamp matches.</p>}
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
  readonly known: Known
  readonly isActive: boolean
  /** Among how many lamps. */
  readonly position: readonly [number, number]
  readonly onClick: () => void
}

function Lamp({
  device,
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
          <Name>{device}</Name>
        </b>{' '}
        <small>{text}</small>
      </span>
    </div>
  )
}
