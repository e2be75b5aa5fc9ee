/**
 * The latest events of the node, up to a fixed number. Event streams read from here, so a slow or
 * returning reader costs no memory of its own. It also answers why a lamp was red some time ago.
 */
import type { Clock } from '../../cluster/environment.ts'
import type { NodeEvent } from '../../cluster/event-target.ts'
import type { Node } from '../../cluster/node.ts'
import type { NodeEvents } from '../../cluster/views.ts'
import { EventRing, type RecordedEvent } from './event-ring.ts'
import type { EventType, History as HistoryView, StreamedEvent } from '../schemas.ts'

/**
 * Some 15 MB. A change of a lamp makes two events, so this is the last hour of a cluster in which
 * 28 lamps change each second. Quieter clusters have a longer history.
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
      ({ detail }) => void this.#namesByEntity.set(detail.entity, detail.name),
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

  /** The number of the latest event. */
  get lastSequence(): number {
    return this.#events.lastSequence
  }

  /** Aborted when the node stops: no event follows. */
  get closing(): AbortSignal {
    return this.#abortController.signal
  }

  close(): void {
    this.#abortController.abort()
    this.wakeWaiters()
  }

  /**
   * At most `count` events that follow a number. Undefined if some of them are no longer known, or
   * if the number was never given.
   */
  eventsAfter(sequence: number, count: number): RecordedEvent[] | undefined {
    const { firstSequence, lastSequence } = this.#events
    if (sequence + 1 < firstSequence || sequence > lastSequence) return undefined
    return Array.from({ length: Math.min(count, lastSequence - sequence) }, (_, index) =>
      this.#events.get(sequence + 1 + index),
    )
  }

  /** The last `count` events that are wanted, the oldest first. */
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

  /** Resolves at the next event, at the latest after `maxMs`. */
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

  /** Lets everyone go on who waits for the next event. */
  wakeWaiters(): void {
    for (const resume of this.#waiters) resume()
  }

  /** What the servers reported for a key, and how its cluster state changed. */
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

  /** The name of a server, also when it has left. */
  nameOf(entity: string): string {
    return this.#namesByEntity.get(entity) ?? entity
  }

  /** The event as JSON. */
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
