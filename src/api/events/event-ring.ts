/**
 * The ring buffer in which the daemon stores its most recent events (state changes, membership
 * changes and alarms), addressed by sequence number. Each field is stored in its own array, because
 * one object per event would give the garbage collector far more to copy and trace.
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

/**
 * A node event with the time at which it was recorded and its sequence number. Sequence numbers are
 * consecutive.
 */
export type RecordedEvent = EventOf<EventType>

export class EventRing {
  /** Sequence number of the newest event, or 0 if there is none yet. */
  lastSequence = 0
  /**
   * Timestamp of the newest event that has been overwritten. The buffer holds every event after
   * this time.
   */
  lastOverwrittenAt = 0
  readonly #types: EventType[] = []
  readonly #timesMs: number[] = []
  readonly #channels: string[] = []
  readonly #keys: string[] = []
  readonly #entities: string[] = []
  /**
   * The new value of each event that concerns a key (`change` and `entry` events). Membership and
   * alarm events have no value, so their whole `detail` object is stored here instead.
   */
  readonly #values: unknown[] = []
  /** For each `change` event, the value that the key had before. Unused for other event types. */
  readonly #previousValues: unknown[] = []
  readonly #entryTimes: number[] = []

  constructor(readonly capacity: number) {}

  /** Sequence number of the oldest event that is still in the buffer. */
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

  /**
   * Returns the event with this sequence number, which must be between `firstSequence` and
   * `lastSequence`.
   */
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

  /** Yields the recorded `entry` and `change` events for a key, oldest first. */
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
