/** Detects whether the local Asterisk runs, and puts the node on standby while it does not. */
import { every, type Cancel, type Clock, type Log } from '../../cluster/environment.ts'
import type { Node } from '../../cluster/node.ts'
import type { ProblemTracker } from '../problems.ts'
import { formatAddress } from '../settings.ts'
import type { SipSocket } from '../sip/socket.ts'
import type { EntityIdentity } from './entity-identity.ts'
import { handshakeRetryDelayMs, type Link } from './link.ts'
import { eventPackages, type EventPackage } from './state-message.ts'

/** After this silence, Asterisk is probed. */
const probeAfterSilenceMs = 1000
/** After this silence Asterisk is gone, if its port is closed. */
const closedPortTimeoutMs = 3000
/**
 * After this silence Asterisk is gone, even if its port is open. An overloaded Asterisk ignores
 * everything for seconds, and its calls go on.
 */
const hungTimeoutMs = 30_000
const tickIntervalMs = 500
/** After a longer pause between two ticks this process was stalled, so silence is no evidence. */
const stallThresholdMs = 2000
/**
 * Asterisk repeats each publication within its lifetime. After this many lifetimes without one it has
 * lost them, and is asked again.
 */
const maxMissedLifetimes = 2.5

export interface WatchdogOptions {
  readonly node: Node
  readonly socket: SipSocket
  readonly links: Readonly<Record<EventPackage, Link>>
  readonly identity: EntityIdentity
  readonly problems: ProblemTracker
  readonly clock: Clock
  readonly log: Log
}

export class Watchdog {
  readonly #links: readonly Link[]
  #asteriskState: 'unknown' | 'connected' | 'gone' = 'unknown'
  #lastSeenAt = 0
  #publicationDueAt = Number.POSITIVE_INFINITY
  #lastTickAt = 0
  /** Undefined while the watchdog is stopped. */
  #cancelTicks: Cancel | undefined

  constructor(private readonly options: WatchdogOptions) {
    this.#links = Object.values(options.links)
  }

  get isConnected(): boolean {
    return this.#asteriskState === 'connected'
  }

  start(): void {
    const { clock } = this.options
    this.#lastSeenAt = clock.now()
    this.#lastTickAt = clock.now()
    this.#cancelTicks = every(clock, tickIntervalMs, () => this.#tick())
  }

  stop(): void {
    this.#cancelTicks?.()
    this.#cancelTicks = undefined
  }

  /** Asterisk has sent a request or a response. */
  onActivity(): void {
    const { node, problems, clock, log } = this.options
    this.#lastSeenAt = clock.now()
    if (this.isConnected) return

    this.#asteriskState = 'connected'
    node.standBy(false)
    problems.clear('no-response')
    log.info(`asterisk: connected to Asterisk at ${this.#address}`)
  }

  /** Asterisk has published a state, which it will repeat within this time. */
  onPublication(lifetimeMs: number): void {
    this.#publicationDueAt = this.options.clock.now() + maxMissedLifetimes * lifetimeMs
  }

  get #address(): string {
    return formatAddress(this.options.socket.peer)
  }

  #tick(): void {
    const now = this.options.clock.now()
    const sinceLastTickMs = now - this.#lastTickAt
    const wasStalled = sinceLastTickMs > stallThresholdMs
    this.#lastTickAt = now
    if (wasStalled) this.#lastSeenAt = now

    // Asterisk gives up a report that gets no response for about `hungMs`.
    const mayHaveLostReports = now > this.#publicationDueAt || sinceLastTickMs > hungTimeoutMs
    if (this.isConnected && mayHaveLostReports) {
      this.#publicationDueAt = Number.POSITIVE_INFINITY
      for (const link of this.#links) link.catchUp()
    }

    const silentMs = now - this.#lastSeenAt
    const isResponsive = silentMs < 2 * probeAfterSilenceMs && !wasStalled
    for (const link of this.#links) link.onTick({ isResponsive })
    this.#checkForMissingReports()
    if (silentMs < probeAfterSilenceMs) return

    this.#probe()
    if (this.#asteriskState !== 'gone') void this.#disconnectIfGone(silentMs)
  }

  #checkForMissingReports(): void {
    const { identity, links, problems } = this.options
    if (identity.reportedId !== undefined || !links['asterisk-devicestate'].isInStep) {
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

  async #disconnectIfGone(silentMs: number): Promise<void> {
    const { socket, identity, problems } = this.options
    const isRefused = eventPackages.some((event) => problems.has(`${event}-refused`))
    const timeoutMs = isRefused ? closedPortTimeoutMs + handshakeRetryDelayMs : closedPortTimeoutMs
    if (silentMs < timeoutMs) return

    const lastSeenAt = this.#lastSeenAt
    // A suspended link sends no probes, so its silence means nothing.
    const isHung = silentMs >= hungTimeoutMs && !identity.hasConflict
    const isGone = this.#asteriskState === 'unknown' || isHung || (await socket.isPeerPortClosed())

    const isVerdictStale =
      lastSeenAt !== this.#lastSeenAt ||
      this.#asteriskState === 'gone' ||
      this.#cancelTicks === undefined
    if (isGone && !isVerdictStale) this.#disconnect()
  }

  #disconnect(): void {
    const { node, socket, problems } = this.options
    // After a reboot the node runs long before Asterisk does.
    const severity = this.#asteriskState === 'unknown' ? 'pending' : 'alarm'
    this.#asteriskState = 'gone'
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
