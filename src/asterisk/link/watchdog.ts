/** Detects whether the local Asterisk runs, and puts the node on standby while it does not. */
import { every, type Cancel, type Clock, type Log } from '../../cluster/environment.ts'
import type { Node } from '../../cluster/node.ts'
import type { Problems } from '../problems.ts'
import { addressText } from '../settings.ts'
import type { SipSocket } from '../sip/socket.ts'
import type { Identity } from './identity.ts'
import { handshakeRetryMs, type Link } from './link.ts'
import { eventPackages, type EventPackage } from './state-message.ts'

/** After this silence, Asterisk is probed. */
const probeMs = 1000
/** After this silence Asterisk is gone, if its port is closed. */
const goneMs = 3000
/**
 * After this silence Asterisk is gone, even if its port is open. An overloaded Asterisk ignores
 * everything for seconds, and its calls go on.
 */
const hungMs = 30_000
const tickMs = 500
/** After a longer pause between two ticks this process was stalled, so silence is no evidence. */
const stalledMs = 2000
/**
 * Asterisk repeats each publication within its lifetime. After this many lifetimes without one it has
 * lost them, and is asked again.
 */
const lifetimesMax = 2.5

export interface WatchdogOptions {
  readonly node: Node
  readonly socket: SipSocket
  readonly links: Readonly<Record<EventPackage, Link>>
  readonly identity: Identity
  readonly problems: Problems
  readonly clock: Clock
  readonly log: Log
}

export class Watchdog {
  readonly #links: readonly Link[]
  #asterisk: 'unknown' | 'connected' | 'gone' = 'unknown'
  #heardAt = 0
  #publicationDueAt = Number.POSITIVE_INFINITY
  #tickedAt = 0
  /** Undefined while the watchdog is stopped. */
  #cancelTicks: Cancel | undefined

  constructor(private readonly options: WatchdogOptions) {
    this.#links = Object.values(options.links)
  }

  get isConnected(): boolean {
    return this.#asterisk === 'connected'
  }

  start(): void {
    const { clock } = this.options
    this.#heardAt = clock.now()
    this.#tickedAt = clock.now()
    this.#cancelTicks = every(clock, tickMs, () => this.#tick())
  }

  stop(): void {
    this.#cancelTicks?.()
    this.#cancelTicks = undefined
  }

  /** Asterisk has sent a request or a response. */
  onActivity(): void {
    const { node, problems, clock, log } = this.options
    this.#heardAt = clock.now()
    if (this.isConnected) return

    this.#asterisk = 'connected'
    node.standBy(false)
    problems.clear('no-response')
    log.info(`asterisk: connected to Asterisk at ${this.#address}`)
  }

  /** Asterisk has published a state, which it will repeat within this time. */
  onPublication(lifetimeMs: number): void {
    this.#publicationDueAt = this.options.clock.now() + lifetimesMax * lifetimeMs
  }

  get #address(): string {
    return addressText(this.options.socket.peer)
  }

  #tick(): void {
    const now = this.options.clock.now()
    const pausedMs = now - this.#tickedAt
    const wasStalled = pausedMs > stalledMs
    this.#tickedAt = now
    if (wasStalled) this.#heardAt = now

    // Asterisk gives up a report that gets no response for about `hungMs`.
    const mayHaveLostReports = now > this.#publicationDueAt || pausedMs > hungMs
    if (this.isConnected && mayHaveLostReports) {
      this.#publicationDueAt = Number.POSITIVE_INFINITY
      for (const link of this.#links) link.catchUp()
    }

    const silentMs = now - this.#heardAt
    const isResponsive = silentMs < 2 * probeMs && !wasStalled
    for (const link of this.#links) link.onTick({ isResponsive })
    this.#checkReports()
    if (silentMs < probeMs) return

    this.#probe()
    if (this.#asterisk !== 'gone') void this.#judgeSilence(silentMs)
  }

  #checkReports(): void {
    const { identity, links, problems } = this.options
    if (identity.reported !== undefined || !links['asterisk-devicestate'].isInStep) {
      return problems.clear('no-reports')
    }
    problems.raise('no-reports', {
      message: `Asterisk at ${this.#address} accepts states, but reports none.`,
    })
  }

  /** A refused link sends no probes, because an Asterisk without the configuration logs each. */
  #probe(): void {
    if (this.options.socket.hasPendingRequests) return
    this.#links.find(({ state }) => state !== 'refused')?.probe()
  }

  async #judgeSilence(silentMs: number): Promise<void> {
    const { socket, identity, problems } = this.options
    const isRefused = eventPackages.some((event) => problems.has(`${event}-refused`))
    const timeoutMs = isRefused ? goneMs + handshakeRetryMs : goneMs
    if (silentMs < timeoutMs) return

    const heardAt = this.#heardAt
    // A suspended link sends no probes, so its silence means nothing.
    const isHung = silentMs >= hungMs && !identity.hasConflict
    const isGone = this.#asterisk === 'unknown' || isHung || (await socket.isPeerClosed())

    const isVerdictStale =
      heardAt !== this.#heardAt || this.#asterisk === 'gone' || this.#cancelTicks === undefined
    if (isGone && !isVerdictStale) this.#disconnect()
  }

  #disconnect(): void {
    const { node, socket, problems } = this.options
    // After a reboot the node runs long before Asterisk does.
    const severity = this.#asterisk === 'unknown' ? 'pending' : 'alarm'
    this.#asterisk = 'gone'
    this.#publicationDueAt = Number.POSITIVE_INFINITY
    node.standBy(true)

    for (const event of eventPackages) problems.clear(`${event}-refused`)
    problems.raise('no-response', {
      severity,
      message: `Asterisk does not answer at ${this.#address}.`,
    })

    // An Asterisk with another port publishes from it again when it starts.
    socket.resetPeer()
    for (const link of this.#links) link.disconnect()
  }
}
