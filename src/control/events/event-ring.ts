/**
 * The latest events of a node, by their numbers. They are stored by columns, because the garbage
 * collector would copy and trace an object for each.
 */
import type { NodeEvents } from '../../cluster/views.ts'
import type { EventType } from '../schemas.ts'

type EventOf<Type extends EventType> = Type extends EventType
  ? {
      readonly type: Type
      readonly number: number
      readonly timeMs: number
      readonly detail: NodeEvents[Type]
    }
  : never

/** An event of the node with its number, which grows by one. */
export type KeptEvent = EventOf<EventType>

export class EventRing {
  /** The number of the latest event. The first one is 1. */
  last = 0
  /** The time of the latest event that was overwritten. */
  lostMs = 0
  readonly #types: EventType[] = []
  readonly #timesMs: number[] = []
  readonly #channels: string[] = []
  readonly #keys: string[] = []
  readonly #entities: string[] = []
  /** The new value, or the whole detail of an event without a key. */
  readonly #values: unknown[] = []
  /** The earlier value of a change, and the time of an entry. */
  readonly #befores: unknown[] = []
  readonly #entryTimes: number[] = []

  constructor(readonly capacity: number) {}

  /** The number of the oldest event. */
  get first(): number {
    return Math.max(1, this.last - this.capacity + 1)
  }

  addChange({ channel, key, by, before, after }: NodeEvents['change'], timeMs: number): void {
    this.#add('change', timeMs, after, channel, key, by, before)
  }

  addEntry({ channel, key, entity, value, time }: NodeEvents['entry'], timeMs: number): void {
    this.#add('entry', timeMs, value, channel, key, entity, undefined, time)
  }

  addOther<Type extends 'member' | 'alarm'>(
    type: Type,
    detail: NodeEvents[Type],
    timeMs: number,
  ): void {
    this.#add(type, timeMs, detail)
  }

  /** The event with a number from `first` to `last`. */
  get(number: number): KeptEvent {
    const at = (number - 1) % this.capacity
    const type = this.#types[at]!
    const timeMs = this.#timesMs[at]!
    const channel = this.#channels[at]!
    const key = this.#keys[at]!
    const entity = this.#entities[at]!
    const value = this.#values[at]

    if (type === 'change') {
      const detail = { channel, key, before: this.#befores[at], after: value, by: entity }
      return { type, number, timeMs, detail }
    }
    if (type === 'entry') {
      const detail = { channel, key, entity, value, time: this.#entryTimes[at]! }
      return { type, number, timeMs, detail }
    }
    return { type, number, timeMs, detail: value } as KeptEvent
  }

  /** The changes and entries of a key, the oldest first. */
  *of(channel: string, key: string): Generator<KeptEvent> {
    for (let number = this.first; number <= this.last; number += 1) {
      const at = (number - 1) % this.capacity
      if (this.#keys[at] === key && this.#channels[at] === channel) yield this.get(number)
    }
  }

  #add(
    type: EventType,
    timeMs: number,
    value: unknown,
    channel = '',
    key = '',
    entity = '',
    before?: unknown,
    entryTime = 0,
  ): void {
    const at = this.last % this.capacity
    if (this.last >= this.capacity) this.lostMs = this.#timesMs[at]!
    this.last += 1
    this.#types[at] = type
    this.#timesMs[at] = timeMs
    this.#channels[at] = channel
    this.#keys[at] = key
    this.#entities[at] = entity
    this.#values[at] = value
    this.#befores[at] = before
    this.#entryTimes[at] = entryTime
  }
}
