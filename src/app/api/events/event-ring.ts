/**
 * The ring buffer in which the daemon stores its most recent events (state changes, membership
 * changes and alarms), addressed by sequence number. Each field is stored in its own array, because
 * one object per event would give the garbage collector far more to copy and trace.
 */
import type { NodeEventMap } from '../../../engine/model/views.ts'
import type { EventType } from '../schemas.ts'

/**
 * Why the event of a key occurred. A `late` write was made while its server was out of contact, so
 * the time of the event says nothing about the time of the write.
 */
export type Origin =
  | { readonly kind: 'live' | 'expiry' }
  | { readonly kind: 'late'; readonly writtenAt: number }

export const liveOrigin: Origin = { kind: 'live' }

interface EventDetails extends Pick<NodeEventMap, 'member' | 'alarm'> {
  readonly entry: NodeEventMap['entry'] & { readonly origin: Origin }
  readonly change: NodeEventMap['change'] & { readonly owner: string; readonly origin: Origin }
  readonly owner: { readonly channel: string; readonly key: string; readonly owner: string }
}

type EventOf<Type extends EventType> = Type extends EventType
  ? {
      readonly type: Type
      readonly sequence: number
      readonly timeMs: number
      readonly detail: EventDetails[Type]
    }
  : never

/**
 * A node event with the time at which it was recorded and its sequence number. Sequence numbers are
 * consecutive.
 */
export type RecordedEvent = EventOf<EventType>

export interface RingLimits {
  readonly events: number
  /** Limit on the total length of the keys and values of all events. */
  readonly characters: number
}

export class EventRing {
  /** Sequence number of the oldest event that is still in the buffer. */
  firstSequence = 1
  /** Sequence number of the newest event, or 0 if there is none yet. */
  lastSequence = 0
  /**
   * Timestamp of the newest event that has been dropped. The buffer holds every event after
   * this time.
   */
  lastDroppedAt = 0
  readonly #types: EventType[] = []
  readonly #timesMs: number[] = []
  readonly #channels: string[] = []
  readonly #keys: string[] = []
  readonly #entities: string[] = []
  /**
   * The new value of each event that concerns a key (`change` and `entry` events). The other
   * events have no value, so their whole `detail` object is stored here instead.
   */
  readonly #values: unknown[] = []
  /** For each `change` event, the value that the key had before. Unused for other event types. */
  readonly #previousValues: unknown[] = []
  /** For each `change` event, the server whose report decides the new value. */
  readonly #owners: string[] = []
  readonly #entryTimes: number[] = []
  readonly #origins: Origin[] = []
  /** The number of characters in each event's key and values. */
  readonly #lengths: number[] = []
  /** Invariant: `#characterCount` is the sum of `#lengths` over the events in the buffer. */
  #characterCount = 0

  /** `onDrop` receives each event that leaves the buffer, with the server that it concerns. */
  constructor(
    private readonly limits: RingLimits,
    private readonly onDrop: (sequence: number, entity: string) => void,
  ) {}

  addChange(
    { channel, key, by, before, after }: NodeEventMap['change'],
    owner: string,
    origin: Origin,
    timeMs: number,
  ): void {
    this.#append('change', timeMs, after, channel, key, by, before)
    this.#owners[this.#slotOf(this.lastSequence)] = owner
    this.#origins[this.#slotOf(this.lastSequence)] = origin
  }

  addEntry(
    { channel, key, entity, value, time }: NodeEventMap['entry'],
    origin: Origin,
    timeMs: number,
  ): void {
    this.#append('entry', timeMs, value, channel, key, entity, undefined, time)
    this.#origins[this.#slotOf(this.lastSequence)] = origin
  }

  addOther<Type extends 'owner' | 'member' | 'alarm'>(
    type: Type,
    detail: EventDetails[Type],
    timeMs: number,
  ): void {
    const { entity } = detail as { readonly entity?: string }
    this.#append(type, timeMs, detail, '', '', entity)
  }

  /**
   * Returns the event with this sequence number, which must be between `firstSequence` and
   * `lastSequence`.
   */
  get(sequence: number): RecordedEvent {
    const slot = this.#slotOf(sequence)
    const type = this.#types[slot]!
    const timeMs = this.#timesMs[slot]!
    const channel = this.#channels[slot]!
    const key = this.#keys[slot]!
    const entity = this.#entities[slot]!
    const value = this.#values[slot]
    const origin = this.#origins[slot]!

    if (type === 'change') {
      const before = this.#previousValues[slot]
      const detail = {
        channel,
        key,
        before,
        after: value,
        by: entity,
        owner: this.#owners[slot]!,
        origin,
      }
      return { type, sequence, timeMs, detail }
    }
    if (type === 'entry') {
      const detail = { channel, key, entity, value, time: this.#entryTimes[slot]!, origin }
      return { type, sequence, timeMs, detail }
    }
    return { type, sequence, timeMs, detail: value } as RecordedEvent
  }

  /** Yields the recorded `entry` and `change` events for a key, oldest first. */
  *eventsOfKey(channel: string, key: string): Generator<RecordedEvent> {
    for (let sequence = this.firstSequence; sequence <= this.lastSequence; sequence += 1) {
      const slot = this.#slotOf(sequence)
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
    if (this.lastSequence - this.firstSequence + 1 === this.limits.events) this.#dropOldest()

    this.lastSequence += 1
    const slot = this.#slotOf(this.lastSequence)
    this.#types[slot] = type
    this.#timesMs[slot] = timeMs
    this.#channels[slot] = channel
    this.#keys[slot] = key
    this.#entities[slot] = entity
    this.#values[slot] = value
    this.#previousValues[slot] = before
    this.#owners[slot] = ''
    this.#entryTimes[slot] = entryTime
    this.#origins[slot] = liveOrigin

    // A previous value counts too, because after a deletion nothing else holds that value.
    this.#lengths[slot] = key.length + lengthOf(value) + lengthOf(before)
    this.#characterCount += this.#lengths[slot]
    while (this.#characterCount > this.limits.characters) this.#dropOldest()
  }

  #dropOldest(): void {
    const sequence = this.firstSequence
    const slot = this.#slotOf(sequence)
    this.firstSequence += 1
    this.lastDroppedAt = this.#timesMs[slot]!
    this.#characterCount -= this.#lengths[slot]!
    this.onDrop(sequence, this.#entities[slot]!)

    this.#keys[slot] = ''
    this.#entities[slot] = ''
    this.#values[slot] = undefined
    this.#previousValues[slot] = undefined
  }

  #slotOf(sequence: number): number {
    return (sequence - 1) % this.limits.events
  }
}

function lengthOf(value: unknown): number {
  if (value === undefined) return 0
  return typeof value === 'string' ? value.length : JSON.stringify(value).length
}
