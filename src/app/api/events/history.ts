/**
 * Records a bounded history of the node's events: state changes, membership changes and alarms. All
 * event streams of the HTTP API read from this one buffer, so a slow or reconnecting client needs
 * no queue of its own. The history also lets an administrator find out why a lamp showed a certain
 * state earlier.
 */
import { onAbort } from '../../../engine/basics/abort.ts'
import type { Clock } from '../../../engine/basics/clock.ts'
import type { NodeEvent } from '../../../engine/node/event-target.ts'
import type { Node } from '../../../engine/node/node.ts'
import type { MemberStatus, NodeEventMap } from '../../../engine/model/views.ts'
import { findBuiltInChannel } from '../../../pbx/states/built-in-channels.ts'
import { Contacts, type Outage } from './contacts.ts'
import {
  EventRing,
  liveOrigin,
  type Origin,
  type RecordedEvent,
  type RingLimits,
} from './event-ring.ts'
import type { EventType, Gap, History as HistoryView, StreamedEvent } from '../schemas.ts'

/**
 * The size of the event history. A device state change produces two events: one for the entry, and
 * one for the resulting cluster state. At 28 changes per second, the history therefore covers an
 * hour, and uses about 15 MB. The limit on characters leaves 80 for each event, so that it only
 * shortens the history of long keys and values.
 */
const historyLimits: RingLimits = { events: 200_000, characters: 16_000_000 }

/** A server that is alive, or that an event in the history concerns. */
interface NamedServer {
  name: string
  /** The names of the live servers with this entity ID. A standby pair has two. */
  liveNames: readonly string[]
  /** Sequence number of the newest event that concerns this server. */
  lastSequence: number
}

export class EventHistory {
  readonly #events: EventRing
  readonly #contacts: Contacts
  readonly #serversByEntity = new Map<string, NamedServer>()
  /** For each built-in channel, the server whose report decides the value of each key. */
  readonly #ownersByChannel = new Map<string, Map<string, string>>()
  readonly #waiters = new Set<() => void>()
  readonly #abortController = new AbortController()
  readonly #startedAt: number

  constructor(
    private readonly node: Node,
    readonly clock: Clock,
    limits: RingLimits = historyLimits,
  ) {
    this.#startedAt = clock.wallMs()
    this.#contacts = new Contacts(node, this.#startedAt)
    this.#events = new EventRing(limits, (sequence, entity) => this.#onDrop(sequence, entity))
    for (const { entity, name, status } of node.members()) this.#recordName(entity, name, status)
    for (const { channel, subscribe } of node.channels()) {
      if (!subscribe || findBuiltInChannel(channel) === undefined) continue
      this.#ownersByChannel.set(channel, new Map())
      for (const [key] of node.snapshot(channel)) this.#updateOwner(channel, key, this.#startedAt)
    }

    const { signal } = this.#abortController
    const recordEvents = <Type extends Exclude<EventType, 'owner'>>(
      type: Type,
      addToRing: (detail: NodeEventMap[Type], timeMs: number) => void,
    ): void => {
      const listener = ({ detail }: NodeEvent<NodeEventMap[Type]>): void => {
        addToRing(detail, clock.wallMs())
        if (this.#waiters.size > 0) this.#wakeWaiters()
      }
      node.addEventListener(type, listener, { signal })
    }
    recordEvents('entry', (detail, timeMs) => {
      this.#retainName(detail.entity)
      this.#events.addEntry(detail, this.#originOfEntry(detail), timeMs)
      this.#updateOwner(detail.channel, detail.key, timeMs)
    })
    recordEvents('change', (detail, timeMs) => {
      this.#retainName(detail.by)
      const { channel, key, after, by } = detail
      const owner = node.internals.ownerOf(channel, key, after) ?? by
      this.#events.addChange(detail, owner, this.#originOfChange(detail), timeMs)
      this.#updateOwner(channel, key, timeMs)
    })
    recordEvents('member', (detail, timeMs) => {
      this.#contacts.onMember(detail, timeMs)
      this.#recordName(detail.entity, detail.name, detail.to)
      this.#retainName(detail.entity)
      this.#events.addOther('member', detail, timeMs)
    })
    recordEvents('alarm', (detail, timeMs) => this.#events.addOther('alarm', detail, timeMs))
    node.addEventListener('condition', () => this.#contacts.recordMissingServers(), { signal })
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
    this.#wakeWaiters()
  }

  /**
   * Returns up to `count` events that follow the given sequence number. Returns undefined if the
   * next event has already been dropped, or if the sequence number has not been issued yet.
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

  /** Resolves when the next event is recorded, when `signal` is aborted, or after `timeoutMs`. */
  waitForNextEvent(timeoutMs: number, signal: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      if (signal.aborted) return resolve()
      const resume = (): void => {
        cancelTimeout()
        stopListening()
        this.#waiters.delete(resume)
        resolve()
      }
      const cancelTimeout = this.clock.after(timeoutMs, resume)
      const stopListening = onAbort(signal, resume)
      this.#waiters.add(resume)
    })
  }

  /**
   * Returns what each server has reported for a key since `sinceMs`, and how the key's cluster
   * state changed as a result.
   */
  historyOfKey(channel: string, key: string, sinceMs = 0): HistoryView {
    const events = [...this.#events.eventsOfKey(channel, key)].filter(
      ({ timeMs }) => timeMs >= sinceMs,
    )
    return {
      channel,
      key,
      since: formatIsoTime(Math.max(sinceMs, this.#startedAt, this.#events.lastDroppedAt)),
      events: events.map((event) => this.toStreamedEvent(event) as HistoryView['events'][number]),
      gaps: this.#findGaps(channel, key, events, sinceMs),
    }
  }

  /**
   * Returns the name of a server, even if it has left the cluster, for as long as an event concerns
   * that server. Falls back to the entity ID if the name is unknown.
   */
  nameOf(entity: string): string {
    return this.#serversByEntity.get(entity)?.name ?? entity
  }

  /** Like `nameOf`, but also asks the node, because a lasting value outlives its owner's events. */
  nameOfOwner(entity: string): string {
    return this.#serversByEntity.get(entity)?.name ?? this.node.internals.nameOf(entity)
  }

  /** Converts a recorded event to the JSON form that API clients receive. */
  toStreamedEvent({ type, timeMs, detail }: RecordedEvent): StreamedEvent {
    const timestamp = formatIsoTime(timeMs)
    switch (type) {
      case 'change': {
        const { origin, ...change } = detail
        return {
          type,
          timestamp,
          ...change,
          before: detail.before ?? null,
          after: detail.after ?? null,
          byName: this.nameOf(detail.by),
          ownerName: this.nameOfOwner(detail.owner),
          ...(origin.kind === 'late' && { writtenAt: formatIsoTime(origin.writtenAt) }),
          ...(origin.kind === 'expiry' && { expired: true }),
        }
      }
      case 'entry': {
        const { origin, ...entry } = detail
        return {
          type,
          timestamp,
          ...entry,
          value: detail.value ?? null,
          entityName: this.nameOf(detail.entity),
          ...(this.node.internals.isUncombined(entry.channel, entry.key) && { uncombined: true }),
          ...(origin.kind === 'late' && { writtenAt: formatIsoTime(origin.writtenAt) }),
        }
      }
      case 'member':
        return { type, timestamp, ...detail, from: detail.from ?? null }
      case 'owner':
        return { type, timestamp, ...detail }
      case 'alarm':
        return { type, timestamp, ...detail }
    }
  }

  #originOfEntry({ entity, value, time }: NodeEventMap['entry']): Origin {
    return value === undefined ? liveOrigin : this.#originOfWrite(entity, time)
  }

  #originOfChange({ channel, key, after }: NodeEventMap['change']): Origin {
    const write = this.node.internals.lastWriteOf(channel, key)
    if (write === undefined) return liveOrigin
    if (write.hasExpired && after === undefined) return { kind: 'expiry' }
    return this.#originOfWrite(write.entity, write.time)
  }

  #originOfWrite(entity: string, writtenAt: number): Origin {
    return this.#contacts.isLate(entity, writtenAt) ? { kind: 'late', writtenAt } : liveOrigin
  }

  /** Returns the periods in which writes of a key may have been missed. */
  #findGaps(channel: string, key: string, events: RecordedEvent[], sinceMs: number): Gap[] {
    const outages = this.#contacts.stallsSince(sinceMs)
    // The history of any other key shows that its entries were withdrawn while a server was dead.
    if (!this.node.internals.isLasting(channel, key)) return mergeOutages(outages)

    outages.push(...this.#contacts.outagesSince(sinceMs))
    // A late write of a server without an outage was made before the first contact with it.
    for (const { type, detail, timeMs: toMs } of events) {
      if (type !== 'change' || detail.origin.kind !== 'late') continue

      const entity = detail.owner
      if (outages.some((outage) => outage.entity === entity)) continue
      outages.push({ entity, name: this.nameOfOwner(entity), fromMs: -Infinity, toMs })
    }
    return mergeOutages(outages)
  }

  /** Records an `owner` event if a key has passed from one server to another. */
  #updateOwner(channel: string, key: string, timeMs: number): void {
    const owners = this.#ownersByChannel.get(channel)
    if (owners === undefined) return

    const owner = this.node.internals.ownerOf(channel, key, this.node.get(channel, key))
    if (owner === undefined) {
      owners.delete(key)
      return
    }

    const previousOwner = owners.get(key)
    if (owner === previousOwner) return
    owners.set(key, owner)
    if (previousOwner !== undefined) this.#events.addOther('owner', { channel, key, owner }, timeMs)
  }

  #wakeWaiters(): void {
    for (const resume of this.#waiters) resume()
  }

  #recordName(entity: string, name: string, status: MemberStatus): void {
    const server = this.#serversByEntity.get(entity) ?? { name, liveNames: [], lastSequence: 0 }
    const otherNames = server.liveNames.filter((other) => other !== name)
    server.name = name
    server.liveNames = status === 'dead' || status === 'left' ? otherNames : otherNames.concat(name)
    this.#serversByEntity.set(entity, server)
  }

  /** Keeps a server's name until the event that is recorded next is dropped. */
  #retainName(entity: string): void {
    const server = this.#serversByEntity.get(entity)
    if (server !== undefined) server.lastSequence = this.#events.lastSequence + 1
  }

  #onDrop(sequence: number, entity: string): void {
    const server = this.#serversByEntity.get(entity)
    if (server?.lastSequence === sequence && server.liveNames.length === 0) {
      this.#serversByEntity.delete(entity)
    }
  }
}

/** Joins outages that overlap, so that a partition is one gap. Those that still last stay apart. */
function mergeOutages(outages: readonly Outage[]): Gap[] {
  const periods: { names: Set<string>; fromMs: number; toMs: number }[] = []
  for (const { name, fromMs, toMs } of outages.toSorted((a, b) => a.toMs - b.toMs || 0)) {
    const last = periods.at(-1)
    if (last === undefined || fromMs > last.toMs || (toMs === Infinity && last.toMs !== Infinity)) {
      periods.push({ names: new Set([name]), fromMs, toMs })
    } else {
      last.names.add(name)
      last.fromMs = Math.min(last.fromMs, fromMs)
      last.toMs = toMs
    }
  }
  return periods.map(({ names, fromMs, toMs }) => ({
    servers: [...names].sort(),
    from: Number.isFinite(fromMs) ? formatIsoTime(fromMs) : null,
    to: Number.isFinite(toMs) ? formatIsoTime(toMs) : null,
  }))
}

const formatIsoTime = (ms: number): string => new Date(ms).toISOString()
