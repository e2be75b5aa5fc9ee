/**
 * The latest events of a node, by their numbers. They are stored by columns, because the garbage
 * collector would copy and trace an object for each.
 */
import type { NodeEvents } from '../../cluster/views.ts'
import type { EventType } from '../schemas.ts'

type EventOf<Type extends EventType> = Type extends EventType
  ? {
      readonly type: Type
      readonly sequence: number
      readonly timeMs: number
      readonly detail: NodeEvents[Type]
    }
  : never

/** An event of the node with its number, which grows by one. */
export type RecordedEvent = EventOf<EventType>

export class EventRing {
  /** The number of the latest event. The first one is 1. */
  lastSequence = 0
  /** The time of the latest event that was overwritten. */
  lastOverwrittenAt = 0
  readonly #types: EventType[] = []
  readonly #timesMs: number[] = []
  readonly #channels: string[] = []
  readonly #keys: string[] = []
  readonly #entities: string[] = []
  /** The new value, or the whole detail of an event without a key. */
  readonly #values: unknown[] = []
  /** The earlier value of a change, and the time of an entry. */
  readonly #previousValues: unknown[] = []
  readonly #entryTimes: number[] = []

  constructor(readonly capacity: number) {}

  /** The number of the oldest event. */
  get firstSequence(): number {
    return Math.max(1, this.lastSequence - this.capacity + 1)
  }

  addChange({ channel, key, by, before, after }: NodeEvents['change'], timeMs: number): void {
    this.#append('change', timeMs, after, channel, key, by, before)
  }

  addEntry({ channel, key, entity, value, time }: NodeEvents['entry'], timeMs: number): void {
    this.#append('entry', timeMs, value, channel, key, entity, undefined, time)
  }

  addMemberOrAlarm<Type extends 'member' | 'alarm'>(
    type: Type,
    detail: NodeEvents[Type],
    timeMs: number,
  ): void {
    this.#append(type, timeMs, detail)
  }

  /** The event with a number from `first` to `last`. */
  get(sequence: number): RecordedEvent {
    const slot = (sequence - 1) % this.capacity
    const type = this.#types[slot]!
    const timeMs = this.#timesMs[slot]!
    const channel = this.#channels[slot]!
    const key = this.#keys[slot]!
    const entity = this.#entities[slot]!
    const value = this.#values[slot]

    if (type === 'change') {
      const detail = { channel, key, before: this.#previousValues[slot], after: value, by: entity }
      return { type, sequence, timeMs, detail }
    }
    if (type === 'entry') {
      const detail = { channel, key, entity, value, time: this.#entryTimes[slot]! }
      return { type, sequence, timeMs, detail }
    }
    return { type, sequence, timeMs, detail: value } as RecordedEvent
  }

  /** The changes and entries of a key, the oldest first. */
  *eventsOfKey(channel: string, key: string): Generator<RecordedEvent> {
    for (let sequence = this.firstSequence; sequence <= this.lastSequence; sequence += 1) {
      const slot = (sequence - 1) % this.capacity
      if (this.#keys[slot] === key && this.#channels[slot] === channel) yield this.get(sequence)
    }
  }

  #append(
    type: EventType,
    timeMs: number,
    value: unknown,
    channel = '',
    key = '',
    entity = '',
    before?: unknown,
    entryTime = 0,
  ): void {
    const slot = this.lastSequence % this.capacity
    if (this.lastSequence >= this.capacity) this.lastOverwrittenAt = this.#timesMs[slot]!
    this.lastSequence += 1
    this.#types[slot] = type
    this.#timesMs[slot] = timeMs
    this.#channels[slot] = channel
    this.#keys[slot] = key
    this.#entities[slot] = entity
    this.#values[slot] = value
    this.#previousValues[slot] = before
    this.#entryTimes[slot] = entryTime
  }
}
