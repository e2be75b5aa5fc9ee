/**
 * The latest events of the node, up to a fixed number. Event streams read from here, so a slow or returning reader costs no memory of its
 * own. It also answers why a lamp was red some time ago.
 */
import type { Clock } from '../cluster/environment.ts'
import type { Node } from '../cluster/node.ts'
import type { NodeEvents } from '../cluster/views.ts'
import type { EventType, History as HistoryView, StreamedEvent } from './schemas.ts'

/**
 * Some 30 MB. A change of a lamp makes two events, so this is the last hour of a cluster in which 28 lamps change each second. Quieter clusters
 * have a longer history.
 */
const keptEvents = 200_000

type EventOf<Type extends EventType> = Type extends EventType
  ? { readonly type: Type; readonly number: number; readonly timeMs: number; readonly detail: NodeEvents[Type] }
  : never

/** An event of the node with its number, which grows by one. */
export type KeptEvent = EventOf<EventType>

export class History {
  readonly clock: Clock
  readonly #events: KeptEvent[] = []
  readonly #names = new Map<string, string>()
  readonly #waiting = new Set<() => void>()
  readonly #closing = new AbortController()
  #completeSinceMs: number
  /** The number of the latest event. */
  last = 0

  constructor(node: Node, clock: Clock) {
    this.clock = clock
    this.#completeSinceMs = clock.wallMs()
    for (const { entity, name } of node.members()) this.#names.set(entity, name)
    const { signal } = this.#closing
    node.addEventListener('entry', ({ detail }) => this.#keep('entry', detail), { signal })
    node.addEventListener('change', ({ detail }) => this.#keep('change', detail), { signal })
    node.addEventListener('alarm', ({ detail }) => this.#keep('alarm', detail), { signal })
    node.addEventListener(
      'member',
      ({ detail }) => {
        this.#names.set(detail.entity, detail.name)
        this.#keep('member', detail)
      },
      { signal },
    )
  }

  /** Aborted when the node stops: no event follows. */
  get closing(): AbortSignal {
    return this.#closing.signal
  }

  close(): void {
    this.#closing.abort()
    this.wake()
  }

  /** At most `count` events that follow a number. Undefined if some of them are no longer known, or if the number was never given. */
  after(number: number, count: number): KeptEvent[] | undefined {
    const from = this.#events.length - (this.last - number)
    return from < 0 || number > this.last ? undefined : this.#events.slice(from, from + count)
  }

  /** The last `count` events that are wanted, the oldest first. */
  latest(count: number, isWanted: (event: KeptEvent) => boolean): KeptEvent[] {
    const found: KeptEvent[] = []
    for (let at = this.#events.length - 1; at >= 0 && found.length < count; at -= 1) {
      if (isWanted(this.#events[at]!)) found.push(this.#events[at]!)
    }
    return found.reverse()
  }

  /** Resolves at the next event, at the latest after `maxMs`. */
  next(maxMs: number): Promise<void> {
    return new Promise((resolve) => {
      const end = (): void => {
        cancel()
        this.#waiting.delete(end)
        resolve()
      }
      const cancel = this.clock.after(maxMs, end)
      this.#waiting.add(end)
    })
  }

  /** Lets everyone go on who waits for the next event. */
  wake(): void {
    for (const end of this.#waiting) end()
  }

  /** What the servers reported for a key, and how its cluster state changed. */
  of(channel: string, key: string, sinceMs = 0): HistoryView {
    const events = this.#events
      .filter(
        ({ type, detail, timeMs }) =>
          (type === 'entry' || type === 'change') && detail.key === key && detail.channel === channel && timeMs >= sinceMs,
      )
      .map((event) => this.view(event) as HistoryView['events'][number])
    return { channel, key, since: isoTime(Math.max(sinceMs, this.#completeSinceMs)), events }
  }

  /** The name of a server, also when it has left. */
  nameOf(entity: string): string {
    return this.#names.get(entity) ?? entity
  }

  /** The event as JSON. */
  view({ type, timeMs, detail }: KeptEvent): StreamedEvent {
    const timestamp = isoTime(timeMs)
    switch (type) {
      case 'change':
        return { type, timestamp, ...detail, before: detail.before ?? null, after: detail.after ?? null, byName: this.nameOf(detail.by) }
      case 'entry':
        return { type, timestamp, ...detail, value: detail.value ?? null, entityName: this.nameOf(detail.entity) }
      case 'member':
        return { type, timestamp, ...detail, from: detail.from ?? null }
      case 'alarm':
        return { type, timestamp, ...detail }
    }
  }

  #keep<Type extends EventType>(type: Type, detail: NodeEvents[Type]): void {
    this.last += 1
    this.#events.push({ type, number: this.last, timeMs: this.clock.wallMs(), detail } as KeptEvent)
    // Removing many at once is cheaper than removing one each time.
    if (this.#events.length > keptEvents) {
      const removed = this.#events.splice(0, keptEvents / 10)
      this.#completeSinceMs = removed.at(-1)!.timeMs
    }
    this.wake()
  }
}

const isoTime = (ms: number): string => new Date(ms).toISOString()
