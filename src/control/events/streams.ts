/** Streams of server-sent events. */
import type { ServerResponse } from 'node:http'
import { Readable } from 'node:stream'
import { pause, type Clock } from '../../cluster/environment.ts'
import type { Node } from '../../cluster/node.ts'
import { LampfieldError } from '../../model/error.ts'
import { matcher } from '../../model/name.ts'
import type { KeptEvent } from './event-ring.ts'
import type { History } from './history.ts'
import type { EndEvent, EventType, ResetEvent, SnapshotEvent } from '../schemas.ts'

/** A few people have a page and a script open. */
const streamsMax = 64
/**
 * A browser opens no more than 6 connections to a server, for all its tabs. The tab whose stream
 * ends connects again after a moment, so any number of tabs take turns.
 */
const streamsOfReaderMax = 4
/**
 * A stream without events sends a line this often, so that server and proxies keep the connection.
 */
const quietMaxMs = 15_000
/** Between two parts other work of the process has its turn. */
const partMax = { events: 1000, keys: 500 }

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

interface Stream extends StreamRequest {
  readonly matches: (key: string) => boolean
  /** Newer streams of the same reader took its place. */
  isReplaced: boolean
}

/**
 * Server-sent events. Each stream reads from the history at the speed of its reader. A reader that
 * is so slow, or was away so long, that the history no longer has its next event gets the event
 * `reset` and the cluster state.
 */
export class EventStreams {
  readonly #streams = new Set<Stream>()
  /** Part of each event ID, because numbers start again when the node restarts. */
  readonly #run: string

  constructor(
    readonly node: Node,
    readonly history: History,
    readonly clock: Clock,
  ) {
    this.#run = Math.floor(clock.wallMs()).toString(36)
  }

  get size(): number {
    return this.#streams.size
  }

  /** How many streams report changes of one of the devices. */
  watchersOf(devices: readonly string[]): number {
    const isWatching = ({ types, channel = 'device_state', matches }: Stream): boolean =>
      types.has('change') && channel === 'device_state' && devices.some(matches)
    return [...this.#streams].filter(isWatching).length
  }

  /**
   * The text for a response. Throws if there are too many streams, or if this node does not
   * subscribe to the channel.
   */
  open(request: StreamRequest, response: ServerResponse): Readable {
    if (this.#streams.size >= streamsMax) {
      throw new LampfieldError(
        'limit-reached',
        `${streamsMax} event streams are open: close one of them first`,
      )
    }
    if (request.channel !== undefined) this.node.snapshot(request.channel)
    const stream = { ...request, matches: matcher(request.pattern), isReplaced: false }
    this.#streams.add(stream)
    if (request.reader !== undefined) this.#endOldestOf(request.reader)
    response.once('close', () => this.#streams.delete(stream))
    return Readable.from(this.#read(stream), { objectMode: false })
  }

  #endOldestOf(reader: string): void {
    const [oldest, ...others] = [...this.#streams].filter(
      (stream) => stream.reader === reader && !stream.isReplaced,
    )
    if (others.length < streamsOfReaderMax) return
    oldest!.isReplaced = true
    this.history.wake()
  }

  async *#read(stream: Stream): AsyncGenerator<string> {
    const { history, clock } = this
    let position =
      stream.lastEventId === undefined ? history.last : this.#numberOf(stream.lastEventId)
    let needsState = stream.snapshot && stream.lastEventId === undefined
    let sentMs = clock.now()
    // A reader that breaks off before it has the cluster state must ask for it again, so it gets no
    // ID yet.
    yield `retry: 1000\n${position === undefined || needsState ? '' : this.#idLine(position)}\n`
    const past = history.latest(stream.past, (event) => isWanted(event, stream))
    if (past.length > 0) yield past.map((event) => block(history.view(event))).join('')
    while (!stream.isReplaced) {
      const events = position === undefined ? undefined : history.after(position, partMax.events)
      if (events === undefined || needsState) {
        if (events === undefined) yield block({ type: 'reset' })
        needsState = false
        position = history.last
        yield* this.#snapshot(stream, position)
      } else if (events.length > 0) {
        position = events.at(-1)!.number
        const text = events
          .map((event) =>
            isWanted(event, stream) ? this.#idLine(event.number) + block(history.view(event)) : '',
          )
          .join('')
        if (text === '' && clock.now() - sentMs < quietMaxMs) continue
        yield text === '' ? `${this.#idLine(position)}\n` : text
        sentMs = clock.now()
        await pause(clock, stream.gatherMs)
      } else if (history.closing.aborted) {
        yield block({ type: 'end' })
        return
      } else {
        await history.next(quietMaxMs)
        if (history.last === position) yield `${this.#idLine(position)}\n`
      }
    }
  }

  /**
   * The cluster state after event `position`. Only its last part has an ID, so a reader that breaks
   * off before gets all of it again.
   */
  async *#snapshot({ channel, matches }: Stream, position: number): AsyncGenerator<string> {
    const channels = this.node
      .channels()
      .filter((view) => view.subscribe && (channel ?? view.channel) === view.channel)
    const states = channels.map((view) => ({
      channel: view.channel,
      state: this.node.snapshot(view.channel),
    }))
    for (const { channel, state } of states) {
      const newest = await this.#newestReports(channel)
      const values = [...state]
        .filter(([key]) => matches(key))
        .map(([key, value]) => ({ key, value, by: newest.get(key) ?? null }))
      for (let from = 0; from === 0 || from < values.length; from += partMax.keys) {
        const more = from + partMax.keys < values.length
        const isLast = !more && channel === states.at(-1)!.channel
        yield (
          (isLast ? this.#idLine(position) : '') +
            block({
              type: 'snapshot',
              channel,
              values: values.slice(from, from + partMax.keys),
              more,
            })
        )
      }
    }
  }

  /** For each key the server with the newest report. */
  async #newestReports(channel: string): Promise<Map<string, string>> {
    const newest = new Map<string, { readonly entity: string; readonly time: number }>()
    let count = 0
    for (const entry of this.node.entries(channel)) {
      if (entry.time >= (newest.get(entry.key)?.time ?? 0)) newest.set(entry.key, entry)
      count += 1
      if (count % partMax.events === 0) await pause(this.clock, 0)
    }
    return new Map([...newest].map(([key, { entity }]) => [key, entity]))
  }

  #idLine(number: number): string {
    return `id: ${this.#run}-${number}\n`
  }

  #numberOf(id: string): number | undefined {
    const [run, number] = id.split('-')
    return run === this.#run && /^\d{1,15}$/.test(number ?? '') ? Number(number) : undefined
  }
}

function isWanted({ type, detail }: KeptEvent, { types, channel, matches }: Stream): boolean {
  if (!types.has(type)) return false
  return (
    type === 'member' ||
    type === 'alarm' ||
    ((channel ?? detail.channel) === detail.channel && matches(detail.key))
  )
}

const block = (
  event: ReturnType<History['view']> | SnapshotEvent | ResetEvent | EndEvent,
): string => `event: ${event.type}\ndata: ${JSON.stringify(event)}\n\n`
