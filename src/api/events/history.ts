/**
 * Records a bounded history of the node's events: state changes, membership changes and alarms. All
 * event streams of the HTTP API read from this one buffer, so a slow or reconnecting client needs
 * no queue of its own. The history also lets an administrator find out why a lamp showed a certain
 * state earlier.
 */
import type { Clock } from '../../cluster/environment.ts'
import type { NodeEvent } from '../../cluster/event-target.ts'
import type { Node } from '../../cluster/node.ts'
import type { NodeEvents } from '../../cluster/views.ts'
import { EventRing, type RecordedEvent } from './event-ring.ts'
import type { EventType, History as HistoryView, StreamedEvent } from '../schemas.ts'

/**
 * Capacity of the event history, which uses about 15 MB when full. A device state change produces
 * two events: one for the entry, and one for the resulting cluster state. At 28 changes per second,
 * the history therefore covers an hour.
 */
const maxRecordedEvents = 200_000

export class EventHistory {
  readonly #events = new EventRing(maxRecordedEvents)
  readonly #namesByEntity = new Map<string, string>()
  readonly #waiters = new Set<() => void>()
  readonly #abortController = new AbortController()
  readonly #startedAt: number

  constructor(
    node: Node,
    readonly clock: Clock,
  ) {
    this.#startedAt = clock.wallMs()
    for (const { entity, name } of node.members()) this.#namesByEntity.set(entity, name)
    const { signal } = this.#abortController
    node.addEventListener(
      'member',
      ({ detail }) => this.#namesByEntity.set(detail.entity, detail.name),
      { signal },
    )
    const recordEvents = <Type extends EventType>(
      type: Type,
      addToRing: (detail: NodeEvents[Type], timeMs: number) => void,
    ): void => {
      const listener = ({ detail }: NodeEvent<NodeEvents[Type]>): void => {
        addToRing(detail, clock.wallMs())
        if (this.#waiters.size > 0) this.wakeWaiters()
      }
      node.addEventListener(type, listener, { signal })
    }
    recordEvents('entry', (detail, timeMs) => this.#events.addEntry(detail, timeMs))
    recordEvents('change', (detail, timeMs) => this.#events.addChange(detail, timeMs))
    for (const type of ['member', 'alarm'] as const) {
      recordEvents(type, (detail, timeMs) => this.#events.addMemberOrAlarm(type, detail, timeMs))
    }
  }

  /** Sequence number of the newest recorded event. */
  get lastSequence(): number {
    return this.#events.lastSequence
  }

  /** A signal that is aborted when the daemon shuts down. No events are recorded after that. */
  get shutdownSignal(): AbortSignal {
    return this.#abortController.signal
  }

  close(): void {
    this.#abortController.abort()
    this.wakeWaiters()
  }

  /**
   * Returns up to `count` events that follow the given sequence number. Returns undefined if the
   * next event has already been overwritten, or if the sequence number has not been issued yet.
   */
  eventsAfter(sequence: number, count: number): RecordedEvent[] | undefined {
    const { firstSequence, lastSequence } = this.#events
    if (sequence + 1 < firstSequence || sequence > lastSequence) return undefined
    return Array.from({ length: Math.min(count, lastSequence - sequence) }, (_, index) =>
      this.#events.get(sequence + 1 + index),
    )
  }

  /** Returns the most recent `count` events that satisfy `isWanted`, oldest first. */
  latestEvents(count: number, isWanted: (event: RecordedEvent) => boolean): RecordedEvent[] {
    const matchingEvents: RecordedEvent[] = []
    for (
      let sequence = this.lastSequence;
      sequence >= this.#events.firstSequence && matchingEvents.length < count;
      sequence -= 1
    ) {
      const event = this.#events.get(sequence)
      if (isWanted(event)) matchingEvents.push(event)
    }
    return matchingEvents.reverse()
  }

  /**
   * Resolves when the next event is recorded, when `wakeWaiters` is called, or after `timeoutMs`.
   */
  waitForNextEvent(timeoutMs: number): Promise<void> {
    return new Promise((resolve) => {
      const resume = (): void => {
        cancelTimeout()
        this.#waiters.delete(resume)
        resolve()
      }
      const cancelTimeout = this.clock.after(timeoutMs, resume)
      this.#waiters.add(resume)
    })
  }

  /** Resolves all pending `waitForNextEvent` calls. */
  wakeWaiters(): void {
    for (const resume of this.#waiters) resume()
  }

  /**
   * Returns what each server has reported for a key since `sinceMs`, and how the key's cluster
   * state changed as a result.
   */
  historyOfKey(channel: string, key: string, sinceMs = 0): HistoryView {
    const events = [...this.#events.eventsOfKey(channel, key)]
      .filter(({ timeMs }) => timeMs >= sinceMs)
      .map((event) => this.toStreamedEvent(event) as HistoryView['events'][number])
    return {
      channel,
      key,
      since: formatIsoTime(Math.max(sinceMs, this.#startedAt, this.#events.lastOverwrittenAt)),
      events,
    }
  }

  /**
   * Returns the name of a server, even if it has left the cluster. Falls back to the entity ID if
   * the name is unknown.
   */
  nameOf(entity: string): string {
    return this.#namesByEntity.get(entity) ?? entity
  }

  /** Converts a recorded event to the JSON form that API clients receive. */
  toStreamedEvent({ type, timeMs, detail }: RecordedEvent): StreamedEvent {
    const timestamp = formatIsoTime(timeMs)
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

const formatIsoTime = (ms: number): string => new Date(ms).toISOString()
