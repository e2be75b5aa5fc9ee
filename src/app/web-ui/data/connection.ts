/**
 * Keeps the web UI up to date with the daemon that serves it. State changes arrive as server-sent
 * events, while other data, such as the node's status and the member list, is polled.
 */
import { createGlobMatcher } from '../../../engine/model/name.ts'
import type { Hint, Member } from '../../api/schemas.ts'
import { fetchJson, fetchStreamRefusal, UnauthorizedError } from './api.ts'
import { logFailure } from '../browser.ts'
import { EventStream } from './event-stream.ts'
import { addRecentEvent, type FeedEvent } from './recent-events.ts'
import {
  findUnlistedServers,
  isLiveMember,
  selectExpiredLamps,
  type Servers,
} from './absent-servers.ts'
import type { LampStates, StateStore } from './state-store.ts'

/**
 * Interval between polls for the node's status and members. Polling also detects a connection that
 * has died silently.
 */
const pollIntervalMs = 2000
/**
 * A poll does not wait as long as its route allows, because the next poll would need another of the
 * few connections that a browser opens.
 */
const timeoutMs = 4000
/**
 * When the daemon has too many event streams, the web UI sends no requests for a while. The pause
 * doubles with each refusal, so that hundreds of waiting web UIs cost the daemon little.
 */
const backoffMs = { first: 5000, max: 60_000 }
/**
 * The time at which an absent server was last heard varies between polls, because responses are
 * delayed. If it varies by more than this, the server has been back in between.
 */
const lastHeardToleranceMs = 1000
const hintsPollIntervalMs = 30_000
/**
 * The web UI polls for the expiry times of shared values, because extending a value's lifetime
 * emits no event. Each poll makes the daemon scan all values, so the interval grows by this much
 * per value. With 100,000 values, the interval is 30 s.
 */
const expiryPollIntervalMsPerValue = 0.3

/**
 * What the web UI knows about the cluster, except for the states themselves (lamps, mailboxes and
 * shared values), which are in `StateStore`. The object is immutable, and is replaced on every
 * change.
 */
export interface ClusterOverview extends Servers {
  readonly hints: readonly Hint[]
  /** The events shown in the live feed, newest first. */
  readonly recentEvents: readonly FeedEvent[]
  /**
   * State of the connection to the daemon. `refused` means that the daemon no longer accepts the
   * token, and `waiting` that it has too many event streams.
   */
  readonly connection: 'connecting' | 'live' | 'lost' | 'refused' | 'waiting'
  /** The daemon's message, while `connection` is `waiting`. */
  readonly streamRefusal?: string
  /** When the last response or event arrived from the daemon, in milliseconds since the epoch. */
  readonly lastSeenAt: number
  /**
   * Whether the user may make changes. False with the read-only token, and until the daemon first
   * responds.
   */
  readonly canWrite: boolean
}

export class DaemonConnection {
  overview: ClusterOverview = {
    members: [],
    unlisted: [],
    polledAt: Date.now(),
    hints: [],
    recentEvents: [],
    connection: 'connecting',
    lastSeenAt: Date.now(),
    canWrite: false,
  }
  /** The name of every server that the web UI has heard of, by entity ID. */
  readonly serverNames = new Map<string, string>()
  readonly #stream = new EventStream({
    onStatus: (connection) => {
      this.#nextBackoffMs = backoffMs.first
      this.#updateOverview({ connection })
    },
    onOpenFailure: () => void this.#onOpenFailure(),
    onSnapshot: (channel, values) => {
      this.states.applySnapshot(channel, values, this.#liveUntil)
      this.#updateOverview({ lastSeenAt: Date.now() })
    },
    onServerNames: (names) => {
      for (const [entity, name] of Object.entries(names)) this.#recordName(entity, name)
    },
    onOwner: (event) => {
      this.states.applyOwner(event)
      this.#updateOverview({})
    },
    onEvent: (event, { isPast }) => {
      if (event.type === 'change') this.#recordName(event.owner, event.ownerName)
      if (!isPast) this.#applyEvent(event)
      this.#updateOverview({
        recentEvents: addRecentEvent(this.overview.recentEvents, event),
        lastSeenAt: Date.now(),
      })
    },
  })
  /** When the outage began to which a server's last known states belong. */
  readonly #outageTimes = new WeakMap<LampStates, number>()
  readonly #lastFetchedAt = { hints: -Infinity, expiries: -Infinity }
  /** When the event stream was last interrupted. */
  #liveUntil = Date.now()
  #isPolling = false
  #consecutiveFailures = 0
  #nextBackoffMs = backoffMs.first
  #pausedUntil = 0
  #onChange = (): void => {}

  constructor(readonly states: StateStore) {}

  /**
   * Starts keeping the overview and the state store up to date, and calls `onChange` after each
   * update. Returns a function that stops the updates.
   */
  start(onChange: () => void): () => void {
    this.#onChange = onChange
    // Poll the daemon only while the tab is visible. While it is hidden, close the event stream
    // too, because a browser allows only a few connections per server across all tabs.
    const pollIfVisible = (): void => {
      if (!document.hidden) return void this.#poll()
      this.#stream.close()
      if (this.overview.connection === 'live') this.#updateOverview({ connection: 'connecting' })
    }
    const timer = setInterval(pollIfVisible, pollIntervalMs)
    document.addEventListener('visibilitychange', pollIfVisible)

    // Open the event stream without waiting for the first status poll. Reconnects do wait for a
    // poll, to confirm that the access token is still valid, but here the browser has just loaded
    // the web UI with that token.
    if (!document.hidden) this.#stream.open({ withPastEvents: true })
    void this.#poll()
    return () => {
      clearInterval(timer)
      document.removeEventListener('visibilitychange', pollIfVisible)
      this.#stream.close()
    }
  }

  /**
   * Fetches the data that the event stream does not carry: the node's status, the members, and the
   * last known device states of absent servers. Hints and expiry times are fetched too if they are
   * due.
   */
  async refresh(): Promise<void> {
    const { recentlyRemovedLamps } = this.states
    const [{ data: node, headers }, { data: members }] = await Promise.all([
      fetchJson('getNode', { timeoutMs }),
      fetchJson('listMembers', { timeoutMs }),
    ])
    const polledAt = Date.now()
    const canWrite = headers.get('lampfield-access') !== 'read'
    const unlisted = findUnlistedServers(node, members)
    for (const { entity, name } of [...unlisted, ...members]) this.#recordName(entity, name)
    this.states.isSharedSwitch = createGlobMatcher(...node.latestDevices)
    this.#updateOverview({ node, members, unlisted, polledAt, canWrite, lastSeenAt: polledAt })

    if (performance.now() - this.#lastFetchedAt.hints > hintsPollIntervalMs) {
      const { data: hints } = await fetchJson('listHints', { timeoutMs })
      this.#updateOverview({ hints })
      this.#lastFetchedAt.hints = performance.now()
    }

    const isUnlisted = (lamps: LampStates): boolean =>
      unlisted.some(({ entity }) => entity === lamps.values().next().value?.by)
    const lastKnown = new Map([...this.states.lastKnown].filter(([, lamps]) => isUnlisted(lamps)))
    for (const member of members.filter((each) => !isLiveMember(each) && each.entries > 0)) {
      const lamps = await this.#loadLastKnownLamps(member, polledAt - member.heardAgoMs)
      if (lamps !== undefined) lastKnown.set(member.peer, lamps)
    }
    this.states.updateLastKnownLamps(
      lastKnown,
      selectExpiredLamps(recentlyRemovedLamps, { node, members, unlisted, polledAt }),
    )
    this.#updateOverview({})
    void this.#refreshExpiries()
  }

  /** Returns the states that an absent server last reported. They are fetched once per outage. */
  async #loadLastKnownLamps(member: Member, lastKnownAt: number): Promise<LampStates | undefined> {
    const cached = this.states.lastKnown.get(member.peer)
    const cachedAt = (cached && this.#outageTimes.get(cached)) ?? -Infinity
    if (Math.abs(lastKnownAt - cachedAt) < lastHeardToleranceMs) return cached

    const query = { server: member.entity, channel: 'device_state' }
    const response = await fetchJson('listEntries', { query, timeoutMs }).catch((error: unknown) =>
      logFailure('the last known states were not loaded', error),
    )
    if (response === undefined) return undefined

    const lamps = new Map(
      response.data
        .filter(({ key }) => !this.states.isSharedSwitch(key))
        .map(({ key, value }) => [key, { value, by: member.entity, lastKnownAt }]),
    )
    this.#outageTimes.set(lamps, lastKnownAt)
    return lamps
  }

  #updateOverview(changes: Partial<ClusterOverview>): void {
    const isInterrupted = changes.connection !== undefined && changes.connection !== 'live'
    if (isInterrupted && this.overview.connection === 'live') {
      this.#liveUntil = this.overview.lastSeenAt
    }
    this.overview = { ...this.overview, ...changes }
    this.#onChange()
  }

  #recordName(entity: string, name: string): void {
    if (name !== entity) this.serverNames.set(entity, name)
  }

  async #poll(): Promise<void> {
    if (this.#isPolling || this.overview.connection === 'refused') return
    if (performance.now() < this.#pausedUntil) return

    const stream = this.#stream
    this.#isPolling = true
    try {
      await this.refresh()
      this.#consecutiveFailures = 0
      if (!stream.isOpen && !document.hidden && performance.now() >= this.#pausedUntil) {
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

  async #onOpenFailure(): Promise<void> {
    const streamRefusal = await fetchStreamRefusal(timeoutMs).catch((error: unknown) =>
      logFailure('the event stream was not opened', error),
    )
    if (this.#stream.isOpen || this.overview.connection === 'refused') return
    if (streamRefusal === undefined) return this.#updateOverview({ connection: 'lost' })

    this.#pausedUntil = performance.now() + this.#nextBackoffMs
    this.#nextBackoffMs = Math.min(2 * this.#nextBackoffMs, backoffMs.max)
    this.#updateOverview({ connection: 'waiting', streamRefusal })
  }

  #applyEvent(event: FeedEvent): void {
    if (event.type === 'change') return this.states.applyChange(event)

    if (event.type === 'gap') this.#lastFetchedAt.hints = -Infinity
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
    const response = await fetchJson('listValues', { query: { expiring: true }, timeoutMs }).catch(
      (error: unknown) => logFailure('the expiry times were not loaded', error),
    )
    if (response === undefined) return
    this.states.expiries = new Map(response.data.map(({ key, expiresAt }) => [key, expiresAt]))
    this.#updateOverview({})
  }
}
