/** The page's connection with its node: an event stream, and polls for what comes with no event. */
import type { DatabaseValue, EntryView, Hint, Member, NodeInfo, StreamedEvent } from '../schemas.ts'
import { ask, Refusal, send } from './api.ts'
import { logFailure } from './browser.ts'
import { EventStream } from './event-stream.ts'
import { isDeparture, withEvent } from './recent-events.ts'
import type { Lamps, States } from './states.ts'

/** A poll also finds out that a silent connection is dead. */
const pollEveryMs = 2000
const hintsEveryMs = 30_000
/**
 * A new expiry of an unchanged value comes with no event. The node reads all values to
 * answer, so with 100,000 it is asked every 30 s.
 */
const expiriesEveryMsPerValue = 0.3

/** All that the page knows beside the cluster state. A change makes a new one. */
export interface Overview {
  readonly node?: NodeInfo
  readonly members: readonly Member[]
  readonly hints: readonly Hint[]
  /** Newest first. */
  readonly feed: readonly StreamedEvent[]
  /** `refused`: the node wants another token. */
  readonly connection: 'connecting' | 'live' | 'lost' | 'refused'
  /** When the node last answered. */
  readonly heardAt: number
  /** False with the read-only token. */
  readonly canWrite: boolean
}

export class Connection {
  overview: Overview = {
    members: [],
    hints: [],
    feed: [],
    connection: 'connecting',
    heardAt: Date.now(),
    canWrite: false,
  }
  readonly #stream = new EventStream({
    onStatus: (connection) => this.#update({ connection }),
    onSnapshot: (channel, values) => {
      this.states.takeSnapshot(channel, values)
      this.#update({ heardAt: Date.now() })
    },
    onEvent: (event, { isPast }) => {
      if (!isPast) this.#apply(event)
      this.#update({ feed: withEvent(this.overview.feed, event), heardAt: Date.now() })
    },
  })
  readonly #askedAt = { hints: -Infinity, expiries: -Infinity }
  #isPolling = false
  #failures = 0
  #onChange = (): void => {}

  constructor(readonly states: States) {}

  /** Keeps the overview and the states current. Returns the function that ends it. */
  start(onChange: () => void): () => void {
    this.#onChange = onChange
    // A browser opens few connections to one server, so a hidden tab must not keep one.
    const look = (): void => (document.hidden ? this.#stream.close() : void this.#poll())
    const timer = setInterval(look, pollEveryMs)
    document.addEventListener('visibilitychange', look)

    // Everyone who sees the page is logged in.
    if (!document.hidden) this.#stream.open({ withPast: true })
    void this.#poll()
    return () => {
      clearInterval(timer)
      document.removeEventListener('visibilitychange', look)
      this.#stream.close()
    }
  }

  /** Asks the node now. */
  async refresh(): Promise<void> {
    const { withdrawn } = this.states
    const [response, members] = await Promise.all([send('/node'), ask<Member[]>('/members')])
    const node = (await response.json()) as NodeInfo
    const canWrite = response.headers.get('lampfield-access') !== 'read'
    this.#update({ node, members, canWrite, heardAt: Date.now() })

    if (performance.now() - this.#askedAt.hints > hintsEveryMs) {
      this.#update({ hints: await ask<Hint[]>('/hints') })
      this.#askedAt.hints = performance.now()
    }

    const lastKnown = new Map<string, Lamps>()
    for (const member of members.filter(({ status }) => status === 'dead')) {
      lastKnown.set(
        member.peer,
        this.states.lastKnown.get(member.peer) ?? (await lastLampsOf(member)),
      )
    }
    this.states.takePoll(lastKnown, withdrawn)
    this.#update({})
    void this.#askExpiries()
  }

  #update(changes: Partial<Overview>): void {
    this.overview = { ...this.overview, ...changes }
    this.#onChange()
  }

  async #poll(): Promise<void> {
    if (this.#isPolling || this.overview.connection === 'refused') return
    const stream = this.#stream
    this.#isPolling = true
    try {
      await this.refresh()
      this.#failures = 0
      const mustOpen = !stream.isOpen || stream.needsSnapshot
      if (mustOpen && !document.hidden) stream.open({ withPast: this.overview.feed.length === 0 })
    } catch (error) {
      this.#failures += 1
      if (error instanceof Refusal || this.#failures > 1 || !stream.isOpen) {
        stream.close()
        this.#update({ connection: error instanceof Refusal ? 'refused' : 'lost' })
      }
    }
    this.#isPolling = false
  }

  #apply(event: StreamedEvent): void {
    if (event.type === 'change') return this.states.takeChange(event)

    // Lamps that others report too are still under its name. A new snapshot names the others.
    if (isDeparture(event)) this.#stream.needsSnapshot = true
    void this.#poll()
  }

  async #askExpiries(): Promise<void> {
    const { size } = this.states.stateOf('shared_db')
    if (size === 0 || performance.now() - this.#askedAt.expiries < size * expiriesEveryMsPerValue) {
      return
    }
    this.#askedAt.expiries = performance.now()
    const values = await ask<DatabaseValue[]>('/db?expiring=true').catch((error: unknown) =>
      logFailure('the expiry times were not loaded', error),
    )
    if (values === undefined) return
    this.states.expiries = new Map(values.map(({ key, expiresAt }) => [key, expiresAt]))
    this.#update({})
  }
}

async function lastLampsOf({ entity, heardAgoMs }: Member): Promise<Lamps> {
  const lastAt = Date.now() - heardAgoMs
  const entries = await ask<EntryView[]>(`/entries?server=${entity}&channel=device_state`).catch(
    (error: unknown) => {
      logFailure('the last known states were not loaded', error)
      return []
    },
  )
  return new Map(entries.map(({ key, value }) => [key, { value, by: entity, lastAt }]))
}
