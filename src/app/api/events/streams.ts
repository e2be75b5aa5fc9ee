/**
 * Streams the node's state changes, membership changes and alarms to HTTP clients, such as the web
 * UI, as server-sent events (SSE).
 */
import type { ServerResponse } from 'node:http'
import { Readable } from 'node:stream'
import { sleep, type Clock } from '../../../engine/basics/clock.ts'
import type { Node } from '../../../engine/node/node.ts'
import { LampfieldError } from '../../../engine/model/error.ts'
import { createGlobMatcher } from '../../../engine/model/name.ts'
import type { RecordedEvent } from './event-ring.ts'
import type { EventHistory } from './history.ts'
import type { EndEvent, EventType, ResetEvent, SnapshotEvent } from '../schemas.ts'

/**
 * Limit on open event streams. TCP and the control socket are counted separately, so that open web
 * UIs cannot lock out `lampfield watch`.
 */
const maxStreams = 64
/**
 * Limit on event streams per browser. Browsers allow only 6 connections to a server across all
 * tabs, and some must remain free for ordinary requests. Beyond the limit, a new stream replaces
 * the oldest stream, whose tab reconnects a moment later.
 */
const maxStreamsPerBrowser = 4
/**
 * Interval at which an idle stream sends a keep-alive line, so that neither the HTTP server nor a
 * proxy closes the connection.
 */
const keepAliveIntervalMs = 15_000
/**
 * Maximum number of events, or of snapshot keys, to process in one batch. Other work in the process
 * can run between batches.
 */
const batchLimits = { events: 1000, keys: 500 }

export interface StreamRequest {
  readonly types: ReadonlySet<EventType>
  /** If set, only keys of this channel are reported. */
  readonly channel?: string | undefined
  readonly pattern: string
  /** Whether the stream starts with a snapshot of the current cluster state. */
  readonly snapshot: boolean
  /**
   * ID of the last event that a reconnecting client received. The stream resumes after that event.
   */
  readonly lastEventId: string | undefined
  /**
   * Pause after each batch of events. Events that occur during the pause are sent together in the
   * next batch. The first event after a quiet period is sent immediately.
   */
  readonly gatherMs: number
  /** Maximum number of past events to replay at the start of the stream. */
  readonly past: number
  /**
   * An ID that all tabs of one browser share, so that the number of streams per browser can be
   * limited.
   */
  readonly reader?: string | undefined
}

interface OpenStream extends StreamRequest {
  readonly isOverTcp: boolean
  readonly matchesKey: (key: string) => boolean
  /** Aborted when the client has gone, or to make room for a newer stream of the same browser. */
  readonly ending: AbortController
}

/**
 * Manages the open server-sent event streams. Each stream reads from a shared, bounded event
 * history at its client's pace. A slow or disconnected client can fall so far behind that the
 * events it needs have been overwritten. That client receives a `reset` event and a snapshot of the
 * cluster state.
 */
export class EventStreams {
  readonly #streams = new Set<OpenStream>()
  /**
   * Identifies this daemon process, and is the prefix of every event ID. Event numbers start over
   * after a restart, so the prefix reveals when a client resumes with an ID from an earlier
   * process.
   */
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

  /**
   * Returns the number of open streams that report state changes for at least one of the devices.
   */
  countWatchers(devices: readonly string[]): number {
    const isWatching = ({ types, channel = 'device_state', matchesKey }: OpenStream): boolean =>
      types.has('change') && channel === 'device_state' && devices.some(matchesKey)
    return [...this.#streams].filter(isWatching).length
  }

  /**
   * Opens an event stream and returns the response body. Throws if too many streams are open, or if
   * this node does not subscribe to the requested channel.
   */
  open(request: StreamRequest, response: ServerResponse): Readable {
    const isOverTcp = response.req.socket.remoteAddress !== undefined
    if ([...this.#streams].filter((other) => other.isOverTcp === isOverTcp).length >= maxStreams) {
      throw new LampfieldError(
        'limit-reached',
        `${maxStreams} event streams are open: close one of them first`,
      )
    }
    // Any read throws if this node does not subscribe to the channel.
    if (request.channel !== undefined) this.node.get(request.channel, '')

    const matchesKey = createGlobMatcher(request.pattern)
    const stream = { ...request, isOverTcp, matchesKey, ending: new AbortController() }
    this.#streams.add(stream)
    if (request.reader !== undefined) this.#evictOldestStreamIfOverLimit(request.reader)
    response.once('close', () => {
      this.#streams.delete(stream)
      stream.ending.abort()
    })
    return Readable.from(this.#generateEvents(stream), { objectMode: false })
  }

  #evictOldestStreamIfOverLimit(reader: string): void {
    const [oldest, ...newerStreams] = [...this.#streams].filter(
      (stream) => stream.reader === reader && !stream.ending.signal.aborted,
    )
    if (newerStreams.length < maxStreamsPerBrowser) return
    oldest!.ending.abort()
  }

  async *#generateEvents(stream: OpenStream): AsyncGenerator<string> {
    const { history, clock } = this
    let position =
      stream.lastEventId === undefined
        ? history.lastSequence
        : this.#parseEventId(stream.lastEventId)
    let needsSnapshot = stream.snapshot && stream.lastEventId === undefined
    let lastSentAt = clock.now()
    // Start the event stream by telling the client how soon to reconnect, and from which event ID
    // to resume. If the client still needs a snapshot of the cluster state, omit the ID: a client
    // that disconnected now would resume from it, and never get the snapshot.
    yield `retry: 1000\n${position === undefined || needsSnapshot ? '' : this.#formatIdLine(position)}\n`
    const pastEvents = history.latestEvents(stream.past, (event) =>
      matchesSubscription(event, stream),
    )
    if (pastEvents.length > 0) {
      yield pastEvents.map((event) => formatEventBlock(history.toStreamedEvent(event))).join('')
    }
    while (!stream.ending.signal.aborted) {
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
            matchesSubscription(event, stream)
              ? this.#formatIdLine(event.sequence) +
                formatEventBlock(history.toStreamedEvent(event))
              : '',
          )
          .join('')
        if (text === '' && clock.now() - lastSentAt < keepAliveIntervalMs) continue
        yield text === '' ? `${this.#formatIdLine(position)}\n` : text
        lastSentAt = clock.now()
        await sleep(clock, stream.gatherMs)
      } else if (history.shutdownSignal.aborted) {
        yield formatEventBlock({ type: 'end' })
        return
      } else {
        await history.waitForNextEvent(keepAliveIntervalMs, stream.ending.signal)
        if (history.lastSequence === position) yield `${this.#formatIdLine(position)}\n`
      }
    }
  }

  /**
   * Yields, in chunks, a snapshot of the cluster state as of the event with sequence number
   * `position`. Only the last chunk has an event ID, so a client that disconnects midway receives
   * the whole snapshot again.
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
      const entries = [...state].filter(([key]) => matchesKey(key))
      for (let offset = 0; offset === 0 || offset < entries.length; offset += batchLimits.keys) {
        const more = offset + batchLimits.keys < entries.length
        const isLast = !more && channel === states.at(-1)!.channel
        const values = entries.slice(offset, offset + batchLimits.keys).map(([key, value]) => ({
          key,
          value,
          by: this.node.internals.ownerOf(channel, key, value) ?? null,
        }))
        const owners = [...new Set(values.flatMap(({ by }) => by ?? []))]
        const names = Object.fromEntries(
          owners.map((owner) => [owner, this.history.nameOfOwner(owner)]),
        )
        yield (
          (isLast ? this.#formatIdLine(position) : '') +
          formatEventBlock({ type: 'snapshot', channel, values, names, more })
        )
        if (more) await sleep(this.clock, 0)
      }
    }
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

function matchesSubscription(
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
