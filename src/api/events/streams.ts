/** Streams of server-sent events. */
import type { ServerResponse } from 'node:http'
import { Readable } from 'node:stream'
import { sleep, type Clock } from '../../cluster/environment.ts'
import type { Node } from '../../cluster/node.ts'
import { LampfieldError } from '../../model/error.ts'
import { createGlobMatcher } from '../../model/name.ts'
import type { RecordedEvent } from './event-ring.ts'
import type { EventHistory } from './history.ts'
import type { EndEvent, EventType, ResetEvent, SnapshotEvent } from '../schemas.ts'

/** A few people have a page and a script open. */
const maxStreams = 64
/**
 * A browser opens no more than 6 connections to a server, for all its tabs. The tab whose stream
 * ends connects again after a moment, so any number of tabs take turns.
 */
const maxStreamsPerReader = 4
/**
 * A stream without events sends a line this often, so that server and proxies keep the connection.
 */
const keepAliveIntervalMs = 15_000
/** Between two parts other work of the process has its turn. */
const batchLimits = { events: 1000, keys: 500 }

export interface StreamRequest {
  readonly types: ReadonlySet<EventType>
  /** Default: all channels. */
  readonly channel?: string | undefined
  readonly pattern: string
  /** Whether the cluster state comes first. */
  readonly snapshot: boolean
  /** The ID of the last event that the reader has seen. The stream continues after it. */
  readonly lastEventId: string | undefined
  /**
   * Events within this time are sent together. The first one after a quiet time is sent at once.
   */
  readonly gatherMs: number
  /** How many events that happened before are sent first. */
  readonly past: number
  /** Names the browser, if it can have several tabs. */
  readonly reader?: string | undefined
}

interface OpenStream extends StreamRequest {
  readonly matchesKey: (key: string) => boolean
  /** Newer streams of the same reader took its place. */
  isReplaced: boolean
}

/**
 * Server-sent events. Each stream reads from the history at the speed of its reader. A reader that
 * is so slow, or was away so long, that the history no longer has its next event gets the event
 * `reset` and the cluster state.
 */
export class EventStreams {
  readonly #streams = new Set<OpenStream>()
  /** Part of each event ID, because numbers start again when the node restarts. */
  readonly #incarnationId: string

  constructor(
    readonly node: Node,
    readonly history: EventHistory,
    readonly clock: Clock,
  ) {
    this.#incarnationId = Math.floor(clock.wallMs()).toString(36)
  }

  get size(): number {
    return this.#streams.size
  }

  /** How many streams report changes of one of the devices. */
  countWatchers(devices: readonly string[]): number {
    const isWatching = ({ types, channel = 'device_state', matchesKey }: OpenStream): boolean =>
      types.has('change') && channel === 'device_state' && devices.some(matchesKey)
    return [...this.#streams].filter(isWatching).length
  }

  /**
   * The text for a response. Throws if there are too many streams, or if this node does not
   * subscribe to the channel.
   */
  open(request: StreamRequest, response: ServerResponse): Readable {
    if (this.#streams.size >= maxStreams) {
      throw new LampfieldError(
        'limit-reached',
        `${maxStreams} event streams are open: close one of them first`,
      )
    }
    if (request.channel !== undefined) this.node.snapshot(request.channel)
    const stream = { ...request, matchesKey: createGlobMatcher(request.pattern), isReplaced: false }
    this.#streams.add(stream)
    if (request.reader !== undefined) this.#evictOldestStream(request.reader)
    response.once('close', () => this.#streams.delete(stream))
    return Readable.from(this.#generateEvents(stream), { objectMode: false })
  }

  #evictOldestStream(reader: string): void {
    const [oldest, ...newerStreams] = [...this.#streams].filter(
      (stream) => stream.reader === reader && !stream.isReplaced,
    )
    if (newerStreams.length < maxStreamsPerReader) return
    oldest!.isReplaced = true
    this.history.wakeWaiters()
  }

  async *#generateEvents(stream: OpenStream): AsyncGenerator<string> {
    const { history, clock } = this
    let position =
      stream.lastEventId === undefined
        ? history.lastSequence
        : this.#parseEventId(stream.lastEventId)
    let needsSnapshot = stream.snapshot && stream.lastEventId === undefined
    let lastSentAt = clock.now()
    // A reader that breaks off before it has the cluster state must ask for it again, so it gets no
    // ID yet.
    yield `retry: 1000\n${position === undefined || needsSnapshot ? '' : this.#formatIdLine(position)}\n`
    const pastEvents = history.latestEvents(stream.past, (event) => isWanted(event, stream))
    if (pastEvents.length > 0) {
      yield pastEvents.map((event) => formatEventBlock(history.toStreamedEvent(event))).join('')
    }
    while (!stream.isReplaced) {
      const events =
        position === undefined ? undefined : history.eventsAfter(position, batchLimits.events)
      if (events === undefined || needsSnapshot) {
        if (events === undefined) yield formatEventBlock({ type: 'reset' })
        needsSnapshot = false
        position = history.lastSequence
        yield* this.#generateSnapshot(stream, position)
      } else if (events.length > 0) {
        position = events.at(-1)!.sequence
        const text = events
          .map((event) =>
            isWanted(event, stream)
              ? this.#formatIdLine(event.sequence) +
                formatEventBlock(history.toStreamedEvent(event))
              : '',
          )
          .join('')
        if (text === '' && clock.now() - lastSentAt < keepAliveIntervalMs) continue
        yield text === '' ? `${this.#formatIdLine(position)}\n` : text
        lastSentAt = clock.now()
        await sleep(clock, stream.gatherMs)
      } else if (history.closing.aborted) {
        yield formatEventBlock({ type: 'end' })
        return
      } else {
        await history.waitForNextEvent(keepAliveIntervalMs)
        if (history.lastSequence === position) yield `${this.#formatIdLine(position)}\n`
      }
    }
  }

  /**
   * The cluster state after event `position`. Only its last part has an ID, so a reader that breaks
   * off before gets all of it again.
   */
  async *#generateSnapshot(
    { channel, matchesKey }: OpenStream,
    position: number,
  ): AsyncGenerator<string> {
    const channels = this.node
      .channels()
      .filter((view) => view.subscribe && (channel ?? view.channel) === view.channel)
    const states = channels.map((view) => ({
      channel: view.channel,
      state: this.node.snapshot(view.channel),
    }))
    for (const { channel, state } of states) {
      const newestReporters = await this.#findNewestReporters(channel)
      const values = [...state]
        .filter(([key]) => matchesKey(key))
        .map(([key, value]) => ({ key, value, by: newestReporters.get(key) ?? null }))
      for (let offset = 0; offset === 0 || offset < values.length; offset += batchLimits.keys) {
        const more = offset + batchLimits.keys < values.length
        const isLast = !more && channel === states.at(-1)!.channel
        yield (
          (isLast ? this.#formatIdLine(position) : '') +
            formatEventBlock({
              type: 'snapshot',
              channel,
              values: values.slice(offset, offset + batchLimits.keys),
              more,
            })
        )
      }
    }
  }

  /** For each key the server with the newest report. */
  async #findNewestReporters(channel: string): Promise<Map<string, string>> {
    const newestByKey = new Map<string, { readonly entity: string; readonly time: number }>()
    let count = 0
    for (const entry of this.node.entries(channel)) {
      if (entry.time >= (newestByKey.get(entry.key)?.time ?? 0)) newestByKey.set(entry.key, entry)
      count += 1
      if (count % batchLimits.events === 0) await sleep(this.clock, 0)
    }
    return new Map([...newestByKey].map(([key, { entity }]) => [key, entity]))
  }

  #formatIdLine(sequence: number): string {
    return `id: ${this.#incarnationId}-${sequence}\n`
  }

  #parseEventId(id: string): number | undefined {
    const [incarnationId, sequence] = id.split('-')
    return incarnationId === this.#incarnationId && /^\d{1,15}$/.test(sequence ?? '')
      ? Number(sequence)
      : undefined
  }
}

function isWanted(
  { type, detail }: RecordedEvent,
  { types, channel, matchesKey }: OpenStream,
): boolean {
  if (!types.has(type)) return false
  return (
    type === 'member' ||
    type === 'alarm' ||
    ((channel ?? detail.channel) === detail.channel && matchesKey(detail.key))
  )
}

const formatEventBlock = (
  event: ReturnType<EventHistory['toStreamedEvent']> | SnapshotEvent | ResetEvent | EndEvent,
): string => `event: ${event.type}\ndata: ${JSON.stringify(event)}\n\n`
