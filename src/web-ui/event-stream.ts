/** The server-sent events of the node. A new connection continues after the last one that arrived. */
import type { EndEvent, ResetEvent, SnapshotEvent, StreamedEvent } from '../api/schemas.ts'
import { apiBaseUrl } from './api.ts'
import { readLocalStorage, writeLocalStorage } from './browser.ts'

/** In a storm the page gets ten parts a second. People see no more, and the node has other work. */
const gatherMs = 100
/** The feed begins with this many past events, the most that a node sends. */
const pastEventCount = 1000

export interface StreamHandlers {
  onStatus(status: 'live' | 'lost'): void
  onSnapshot(channel: string, values: SnapshotEvent['values']): void
  /** A past event happened before the snapshot that will follow. */
  onEvent(event: StreamedEvent, timing: { readonly isPast: boolean }): void
}

export class EventStream {
  /** Whether the next connection must begin with the cluster state. */
  needsSnapshot = false
  #source: EventSource | undefined
  #lastEventId = ''

  constructor(private readonly handlers: StreamHandlers) {}

  get isOpen(): boolean {
    return this.#source !== undefined
  }

  open({ withPastEvents }: { readonly withPastEvents: boolean }): void {
    const isFresh = this.#lastEventId === '' || this.needsSnapshot
    const startQuery = isFresh
      ? `snapshot=true&past=${withPastEvents ? pastEventCount : 0}`
      : `lastEventId=${this.#lastEventId}`
    this.close()
    this.needsSnapshot = false
    this.#source = new EventSource(
      `${apiBaseUrl}/events?gatherMs=${gatherMs}&reader=${ensureBrowserId()}&${startQuery}`,
    )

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
      this.handlers.onStatus('live')
    })
    // The browser would connect again by itself, but then it could ask for a password. After an
    // open stream the next poll finds out more: the node also ends a stream when other tabs
    // have newer ones.
    source.addEventListener('error', () => {
      this.close()
      if (!hasOpened) this.handlers.onStatus('lost')
    })
  }

  #dispatchEvents(source: EventSource, { isPast }: { readonly isPast: boolean }): void {
    // No other event comes between the parts of a snapshot.
    const snapshotParts: SnapshotEvent['values'][] = []

    const onMessage = ({ data, lastEventId }: MessageEvent<string>): void => {
      const event = JSON.parse(data) as StreamedEvent | SnapshotEvent | ResetEvent | EndEvent
      this.#lastEventId = lastEventId
      switch (event.type) {
        case 'snapshot':
          isPast = false
          snapshotParts.push(event.values)
          if (!event.more) this.handlers.onSnapshot(event.channel, snapshotParts.splice(0).flat())
          return
        case 'reset':
          snapshotParts.length = 0
          return
        case 'end':
          this.close()
          return this.handlers.onStatus('lost')
        case 'change':
        case 'entry':
        case 'member':
        case 'alarm':
          return this.handlers.onEvent(event, { isPast })
      }
    }
    for (const type of ['change', 'member', 'alarm', 'snapshot', 'reset', 'end']) {
      source.addEventListener(type, onMessage)
    }
  }
}

/** The same in all tabs. Without the storage of the browser each tab has its own. */
function ensureBrowserId(): string {
  const id = readLocalStorage('browser') ?? crypto.getRandomValues(new Uint32Array(2)).join('-')
  writeLocalStorage('browser', id)
  return id
}
