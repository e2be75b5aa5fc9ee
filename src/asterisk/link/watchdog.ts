/** Detects whether the local Asterisk runs, and puts the node on standby while it does not. */
import { every, type Cancel, type Clock, type Log } from '../../cluster/environment.ts'
import type { Node } from '../../cluster/node.ts'
import type { MemberView } from '../../cluster/views.ts'
import type { Identity } from './identity.ts'
import { retryMs, type Link } from './link.ts'
import type { Problems } from '../problems.ts'
import { addressText, type AsteriskSettings } from '../settings.ts'
import type { SipSocket } from '../sip/socket.ts'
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
 * Asterisk repeats each publication within its lifetime. After so many lifetimes without one it has
 * lost them, and is asked again.
 */
const lifetimesMax = 2.5

export interface WatchdogOptions {
  readonly node: Node
  readonly settings: AsteriskSettings
  readonly socket: SipSocket
  readonly links: Readonly<Record<EventPackage, Link>>
  readonly identity: Identity
  readonly problems: Problems
  readonly clock: Clock
  readonly log: Log
}

export class Watchdog {
  /** Whether Asterisk answers. */
  isConnected = false
  readonly #options: WatchdogOptions
  readonly #links: readonly Link[]
  #heardMs = 0
  /** When Asterisk must have published again. */
  #dueMs = Number.POSITIVE_INFINITY
  #tickedMs = 0
  /** Undefined while the watchdog is stopped. */
  #cancelTicks: Cancel | undefined

  constructor(options: WatchdogOptions) {
    this.#options = options
    this.#links = Object.values(options.links)
  }

  /** Whether Asterisk runs on the other server of a pair. If neither runs, both have a problem. */
  get isStandby(): boolean {
    const { node } = this.#options
    const isActivePartner = ({ entity, status, facts }: MemberView): boolean =>
      entity === node.entity && status === 'alive' && facts['asterisk'] === 'connected'
    return !this.isConnected && node.status === 'running' && node.members().some(isActivePartner)
  }

  start(): void {
    const { clock } = this.#options
    this.#heardMs = clock.now()
    this.#tickedMs = clock.now()
    this.#cancelTicks = every(clock, tickMs, () => this.#tick())
  }

  stop(): void {
    this.#cancelTicks?.()
    this.#cancelTicks = undefined
  }

  /** Asterisk has sent a request or a response. */
  onDatagram(): void {
    const { node, problems, clock, log } = this.#options
    this.#heardMs = clock.now()
    if (this.isConnected) return

    this.isConnected = true
    node.standBy(false)
    problems.set('silent', undefined)
    log.info(`asterisk: connected with the Asterisk at ${this.#address}`)
  }

  /** Asterisk has published a state, which it will repeat within this time. */
  onPublication(lifetimeMs: number): void {
    this.#dueMs = this.#options.clock.now() + lifetimesMax * lifetimeMs
  }

  get #address(): string {
    return addressText(this.#options.socket.peer)
  }

  #tick(): void {
    const now = this.#options.clock.now()
    const pausedMs = now - this.#tickedMs
    const wasStalled = pausedMs > stalledMs
    this.#tickedMs = now
    if (wasStalled) this.#heardMs = now

    // Asterisk gives up a report that is not answered for about `hungMs`.
    const mayHaveLostReports = now > this.#dueMs || pausedMs > hungMs
    if (this.isConnected && mayHaveLostReports) {
      this.#dueMs = Number.POSITIVE_INFINITY
      for (const link of this.#links) link.catchUp()
    }

    const silentMs = now - this.#heardMs
    for (const link of this.#links) link.tick(silentMs < 2 * probeMs && !wasStalled)
    this.#reportIfMute()
    if (silentMs < probeMs) return

    this.#probe()
    void this.#judgeSilence(silentMs)
  }

  #reportIfMute(): void {
    const { identity, links, problems } = this.#options
    const isMute =
      identity.reported === undefined && links['asterisk-devicestate'].state === 'in step'
    const sentence =
      `Asterisk at ${this.#address} accepts states, but reports none: ` +
      'run "lampfield asterisk setup", which names the cause.'
    problems.set('mute', isMute ? sentence : undefined)
  }

  /** A refused link sends no probes, because an Asterisk without the configuration logs each. */
  #probe(): void {
    if (this.#options.socket.pending > 0) return
    this.#links.find(({ state }) => state !== 'refused')?.probe()
  }

  async #judgeSilence(silentMs: number): Promise<void> {
    const { socket, problems } = this.#options
    const isRefused = eventPackages.some((event) => problems.has(event))
    const timeoutMs = isRefused ? goneMs + retryMs : goneMs
    if (problems.has('silent') || silentMs < timeoutMs) return

    const heardMs = this.#heardMs
    // A suspended link sends no probes, so its silence means nothing.
    const isHung = silentMs >= hungMs && !problems.has('entity')
    const isGone = !this.isConnected || isHung || (await socket.isPeerClosed())

    const isVerdictStale =
      heardMs !== this.#heardMs || problems.has('silent') || this.#cancelTicks === undefined
    if (isGone && !isVerdictStale) this.#disconnect()
  }

  #disconnect(): void {
    const { node, settings, socket, problems } = this.#options
    this.isConnected = false
    node.standBy(true)
    this.#dueMs = Number.POSITIVE_INFINITY

    for (const event of eventPackages) problems.set(event, undefined)
    problems.set(
      'silent',
      `Asterisk does not answer at ${this.#address}. If it runs, its pjsip transport has ` +
        'another address: run "lampfield asterisk setup", which asks Asterisk for it.',
    )

    // An Asterisk with another port says so again when it starts.
    socket.peer = settings.asterisk
    for (const link of this.#links) link.lose()
  }
}
