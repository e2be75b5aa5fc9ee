/**
 * The latest events of the node, up to a fixed number. Event streams read from here, so a slow or
 * returning reader costs no memory of its own. It also answers why a lamp was red some time ago.
 */
import type { Clock } from '../../cluster/environment.ts'
import type { NodeEvent } from '../../cluster/event-target.ts'
import type { Node } from '../../cluster/node.ts'
import type { NodeEvents } from '../../cluster/views.ts'
import { EventRing, type KeptEvent } from './event-ring.ts'
import type { EventType, History as HistoryView, StreamedEvent } from '../schemas.ts'

/**
 * Some 15 MB. A change of a lamp makes two events, so this is the last hour of a cluster in which
 * 28 lamps change each second. Quieter clusters have a longer history.
 */
const keptEvents = 200_000

export class History {
  readonly #events = new EventRing(keptEvents)
  readonly #names = new Map<string, string>()
  readonly #waiting = new Set<() => void>()
  readonly #closing = new AbortController()
  readonly #startedMs: number

  constructor(
    node: Node,
    readonly clock: Clock,
  ) {
    this.#startedMs = clock.wallMs()
    for (const { entity, name } of node.members()) this.#names.set(entity, name)
    const { signal } = this.#closing
    node.addEventListener(
      'member',
      ({ detail }) => void this.#names.set(detail.entity, detail.name),
      { signal },
    )
    const keep = <Type extends EventType>(
      type: Type,
      add: (detail: NodeEvents[Type], timeMs: number) => void,
    ): void => {
      const listener = ({ detail }: NodeEvent<NodeEvents[Type]>): void => {
        add(detail, clock.wallMs())
        if (this.#waiting.size > 0) this.wake()
      }
      node.addEventListener(type, listener, { signal })
    }
    keep('entry', (detail, timeMs) => this.#events.addEntry(detail, timeMs))
    keep('change', (detail, timeMs) => this.#events.addChange(detail, timeMs))
    for (const type of ['member', 'alarm'] as const) {
      keep(type, (detail, timeMs) => this.#events.addOther(type, detail, timeMs))
    }
  }

  /** The number of the latest event. */
  get last(): number {
    return this.#events.last
  }

  /** Aborted when the node stops: no event follows. */
  get closing(): AbortSignal {
    return this.#closing.signal
  }

  close(): void {
    this.#closing.abort()
    this.wake()
  }

  /**
   * At most `count` events that follow a number. Undefined if some of them are no longer known, or
   * if the number was never given.
   */
  after(number: number, count: number): KeptEvent[] | undefined {
    const { first, last } = this.#events
    if (number + 1 < first || number > last) return undefined
    return Array.from({ length: Math.min(count, last - number) }, (_, index) =>
      this.#events.get(number + 1 + index),
    )
  }

  /** The last `count` events that are wanted, the oldest first. */
  latest(count: number, isWanted: (event: KeptEvent) => boolean): KeptEvent[] {
    const found: KeptEvent[] = []
    for (
      let number = this.last;
      number >= this.#events.first && found.length < count;
      number -= 1
    ) {
      const event = this.#events.get(number)
      if (isWanted(event)) found.push(event)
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
    const events = [...this.#events.of(channel, key)]
      .filter(({ timeMs }) => timeMs >= sinceMs)
      .map((event) => this.view(event) as HistoryView['events'][number])
    return {
      channel,
      key,
      since: isoTime(Math.max(sinceMs, this.#startedMs, this.#events.lostMs)),
      events,
    }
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
        return {
          type,
          timestamp,
          ...detail,
          before: detail.before ?? null,
          after: detail.after ?? null,
          byName: this.nameOf(detail.by),
        }
      case 'entry':
        return {
          type,
          timestamp,
          ...detail,
          value: detail.value ?? null,
          entityName: this.nameOf(detail.entity),
        }
      case 'member':
        return { type, timestamp, ...detail, from: detail.from ?? null }
      case 'alarm':
        return { type, timestamp, ...detail }
    }
  }
}

const isoTime = (ms: number): string => new Date(ms).toISOString()
