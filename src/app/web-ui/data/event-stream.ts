/**
 * Receives the daemon's server-sent events in the web UI. The first connection starts with a
 * snapshot of the cluster state, and a reconnect normally resumes after the last event received.
 */
import type { EndEvent, OwnerEvent, ResetEvent, SnapshotEvent } from '../../api/schemas.ts'
import { buildRequest } from '../../api/route-table.ts'
import { urlOf } from './api.ts'
import { readLocalStorage, writeLocalStorage } from '../browser.ts'
import type { FeedEvent } from './recent-events.ts'

/**
 * Minimum interval between two batches of events from the daemon, so that a burst causes at most
 * ten screen updates per second. Users could not follow faster updates, and larger batches are
 * cheaper for the daemon.
 */
const gatherMs = 100
/**
 * Number of past events that the web UI requests at startup, to fill the "Live feed" card. This is
 * the maximum that the API allows.
 */
const pastEventCount = 1000

const eventTypes = ['change', 'owner', 'member', 'alarm']

export interface StreamHandlers {
  /** The status is `connecting` until the snapshot has arrived, if the stream needs one. */
  onStatus(status: 'connecting' | 'live' | 'lost'): void
  /** Called when the stream could not be opened. */
  onOpenFailure(): void
  onSnapshot(channel: string, values: SnapshotEvent['values']): void
  onServerNames(namesByEntity: SnapshotEvent['names']): void
  onOwner(event: OwnerEvent): void
  /**
   * Called for each event. `isPast` is true for an old event that is replayed only to fill the list
   * of recent events. A past event must not be applied to the state, because the snapshot that
   * follows already includes its effect.
   */
  onEvent(event: FeedEvent, timing: { readonly isPast: boolean }): void
}

export class EventStream {
  #source: EventSource | undefined
  #lastEventId = ''

  constructor(private readonly handlers: StreamHandlers) {}

  get isOpen(): boolean {
    return this.#source !== undefined
  }

  open({ withPastEvents }: { readonly withPastEvents: boolean }): void {
    const isFresh = this.#lastEventId === ''
    const startQuery = isFresh
      ? { snapshot: true, past: withPastEvents ? pastEventCount : 0 }
      : { lastEventId: this.#lastEventId }
    this.close()
    const query = { types: eventTypes.join(), gatherMs, reader: ensureBrowserId(), ...startQuery }
    this.#source = new EventSource(urlOf(buildRequest('getEvents', { query })))

    this.#watchStatus(this.#source)
    this.#dispatchEvents(this.#source, { isPast: isFresh })
  }

  close(): void {
    this.#source?.close()
    this.#source = undefined
  }

  #watchStatus(source: EventSource): void {
    let hasOpened = false
    source.addEventListener('open', () => {
      hasOpened = true
      this.handlers.onStatus(this.#lastEventId === '' ? 'connecting' : 'live')
    })
    // After an error, the browser would reconnect the event stream by itself, which could open a
    // password dialog. Close the stream instead, and let the next status poll reopen it. Report a
    // failure only if the stream never opened, because the daemon also closes healthy
    // streams to make room for other tabs.
    source.addEventListener('error', () => {
      this.close()
      if (!hasOpened) this.handlers.onOpenFailure()
    })
  }

  #dispatchEvents(source: EventSource, { isPast }: { readonly isPast: boolean }): void {
    // The daemon splits the snapshot of each channel into chunks, which are collected here. The
    // chunks arrive consecutively, with no other events in between.
    const snapshotParts: SnapshotEvent['values'][] = []
    let idBeforeSnapshot = ''

    const onMessage = ({ data, lastEventId }: MessageEvent<string>): void => {
      const event = JSON.parse(data) as
        | FeedEvent
        | OwnerEvent
        | SnapshotEvent
        | ResetEvent
        | EndEvent
      // Of a snapshot, only the last chunk has an ID of its own.
      const isAfterSnapshot = event.type === 'snapshot' && lastEventId !== idBeforeSnapshot
      if (isAfterSnapshot || (event.type !== 'snapshot' && lastEventId !== '')) {
        this.#lastEventId = lastEventId
      }

      switch (event.type) {
        case 'snapshot':
          isPast = false
          snapshotParts.push(event.values)
          this.handlers.onServerNames(event.names)
          if (!event.more) this.handlers.onSnapshot(event.channel, snapshotParts.splice(0).flat())
          if (isAfterSnapshot) this.handlers.onStatus('live')
          return
        case 'reset':
          snapshotParts.length = 0
          idBeforeSnapshot = lastEventId
          this.#lastEventId = ''
          this.handlers.onStatus('connecting')
          return this.handlers.onEvent(
            { type: 'gap', timestamp: new Date().toISOString() },
            { isPast },
          )
        case 'owner':
          if (!isPast) this.handlers.onOwner(event)
          return
        case 'end':
          this.close()
          return this.handlers.onStatus('lost')
        case 'change':
        case 'gap':
        case 'member':
        case 'alarm':
          return this.handlers.onEvent(event, { isPast })
      }
    }
    for (const type of [...eventTypes, 'snapshot', 'reset', 'end']) {
      source.addEventListener(type, onMessage)
    }
  }
}

/**
 * Returns a random ID that all tabs of this browser share, so that the daemon can limit the streams
 * per browser. If local storage is unavailable, each call returns a new ID.
 */
function ensureBrowserId(): string {
  const id = readLocalStorage('browser') ?? crypto.getRandomValues(new Uint32Array(2)).join('-')
  writeLocalStorage('browser', id)
  return id
}
