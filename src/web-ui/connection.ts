/** The page's connection with its node: an event stream, and polls for what comes with no event. */
import type {
  DatabaseValue,
  EntryView,
  Hint,
  Member,
  NodeInfo,
  StreamedEvent,
} from '../api/schemas.ts'
import { fetchJson, UnauthorizedError, sendRequest } from './api.ts'
import { logFailure } from './browser.ts'
import { EventStream } from './event-stream.ts'
import { isDeparture, withEvent } from './recent-events.ts'
import type { LampStates, StateStore } from './state-store.ts'

/** A poll also finds out that a silent connection is dead. */
const pollIntervalMs = 2000
const hintsPollIntervalMs = 30_000
/**
 * A new expiry of an unchanged value comes with no event. The node reads all values to
 * answer, so with 100,000 it is asked every 30 s.
 */
const expiryPollIntervalMsPerValue = 0.3

/** All that the page knows beside the cluster state. A change makes a new one. */
export interface ClusterOverview {
  readonly node?: NodeInfo
  readonly members: readonly Member[]
  readonly hints: readonly Hint[]
  /** Newest first. */
  readonly recentEvents: readonly StreamedEvent[]
  /** `refused`: the node wants another token. */
  readonly connection: 'connecting' | 'live' | 'lost' | 'refused'
  /** When the node last answered. */
  readonly lastSeenAt: number
  /** False with the read-only token. */
  readonly canWrite: boolean
}

export class NodeConnection {
  overview: ClusterOverview = {
    members: [],
    hints: [],
    recentEvents: [],
    connection: 'connecting',
    lastSeenAt: Date.now(),
    canWrite: false,
  }
  readonly #stream = new EventStream({
    onStatus: (connection) => this.#updateOverview({ connection }),
    onSnapshot: (channel, values) => {
      this.states.applySnapshot(channel, values)
      this.#updateOverview({ lastSeenAt: Date.now() })
    },
    onEvent: (event, { isPast }) => {
      if (!isPast) this.#applyEvent(event)
      this.#updateOverview({
        recentEvents: withEvent(this.overview.recentEvents, event),
        lastSeenAt: Date.now(),
      })
    },
  })
  readonly #lastFetchedAt = { hints: -Infinity, expiries: -Infinity }
  #isPolling = false
  #consecutiveFailures = 0
  #onChange = (): void => {}

  constructor(readonly states: StateStore) {}

  /** Keeps the overview and the states current. Returns the function that ends it. */
  start(onChange: () => void): () => void {
    this.#onChange = onChange
    // A browser opens few connections to one server, so a hidden tab must not keep one.
    const pollIfVisible = (): void => (document.hidden ? this.#stream.close() : void this.#poll())
    const timer = setInterval(pollIfVisible, pollIntervalMs)
    document.addEventListener('visibilitychange', pollIfVisible)

    // Everyone who sees the page is logged in.
    if (!document.hidden) this.#stream.open({ withPastEvents: true })
    void this.#poll()
    return () => {
      clearInterval(timer)
      document.removeEventListener('visibilitychange', pollIfVisible)
      this.#stream.close()
    }
  }

  /** Asks the node now. */
  async refresh(): Promise<void> {
    const { withdrawn } = this.states
    const [response, members] = await Promise.all([
      sendRequest('/node'),
      fetchJson<Member[]>('/members'),
    ])
    const node = (await response.json()) as NodeInfo
    const canWrite = response.headers.get('lampfield-access') !== 'read'
    this.#updateOverview({ node, members, canWrite, lastSeenAt: Date.now() })

    if (performance.now() - this.#lastFetchedAt.hints > hintsPollIntervalMs) {
      this.#updateOverview({ hints: await fetchJson<Hint[]>('/hints') })
      this.#lastFetchedAt.hints = performance.now()
    }

    const lastKnown = new Map<string, LampStates>()
    for (const member of members.filter(({ status }) => status === 'dead')) {
      lastKnown.set(
        member.peer,
        this.states.lastKnown.get(member.peer) ?? (await fetchLastKnownLamps(member)),
      )
    }
    this.states.applyPoll(lastKnown, withdrawn)
    this.#updateOverview({})
    void this.#refreshExpiries()
  }

  #updateOverview(changes: Partial<ClusterOverview>): void {
    this.overview = { ...this.overview, ...changes }
    this.#onChange()
  }

  async #poll(): Promise<void> {
    if (this.#isPolling || this.overview.connection === 'refused') return
    const stream = this.#stream
    this.#isPolling = true
    try {
      await this.refresh()
      this.#consecutiveFailures = 0
      const mustOpen = !stream.isOpen || stream.needsSnapshot
      if (mustOpen && !document.hidden) {
        stream.open({ withPastEvents: this.overview.recentEvents.length === 0 })
      }
    } catch (error) {
      this.#consecutiveFailures += 1
      if (error instanceof UnauthorizedError || this.#consecutiveFailures > 1 || !stream.isOpen) {
        stream.close()
        this.#updateOverview({
          connection: error instanceof UnauthorizedError ? 'refused' : 'lost',
        })
      }
    }
    this.#isPolling = false
  }

  #applyEvent(event: StreamedEvent): void {
    if (event.type === 'change') return this.states.applyChange(event)

    // Lamps that others report too are still under its name. A new snapshot names the others.
    if (isDeparture(event)) this.#stream.needsSnapshot = true
    void this.#poll()
  }

  async #refreshExpiries(): Promise<void> {
    const { size } = this.states.stateOf('shared_db')
    if (
      size === 0 ||
      performance.now() - this.#lastFetchedAt.expiries < size * expiryPollIntervalMsPerValue
    ) {
      return
    }
    this.#lastFetchedAt.expiries = performance.now()
    const values = await fetchJson<DatabaseValue[]>('/db?expiring=true').catch((error: unknown) =>
      logFailure('the expiry times were not loaded', error),
    )
    if (values === undefined) return
    this.states.expiries = new Map(values.map(({ key, expiresAt }) => [key, expiresAt]))
    this.#updateOverview({})
  }
}

async function fetchLastKnownLamps({ entity, heardAgoMs }: Member): Promise<LampStates> {
  const lastKnownAt = Date.now() - heardAgoMs
  const entries = await fetchJson<EntryView[]>(
    `/entries?server=${entity}&channel=device_state`,
  ).catch((error: unknown) => {
    logFailure('the last known states were not loaded', error)
    return []
  })
  return new Map(entries.map(({ key, value }) => [key, { value, by: entity, lastKnownAt }]))
}
