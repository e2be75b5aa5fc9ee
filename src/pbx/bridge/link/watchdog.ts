/**
 * Failure detector for the local Asterisk. While Asterisk is down, the node is put on standby, so
 * that its partner can take over. If state reports from Asterisk may have been lost, the node asks
 * Asterisk for all states again, and raises an alarm if Asterisk still reports no device. See
 * `link.ts` for the links to Asterisk.
 */
import type { Cancel } from '../../../engine/basics/abort.ts'
import { every, type Clock } from '../../../engine/basics/clock.ts'
import type { Log } from '../../../engine/basics/log.ts'
import type { Node } from '../../../engine/node/node.ts'
import type { ProblemTracker } from '../problems.ts'
import { formatAddress } from '../settings.ts'
import type { SipSocket } from '../sip/socket.ts'
import type { EntityIdentity } from './entity-identity.ts'
import { handshakeRetryDelayMs, type Link } from './link.ts'
import { eventPackages, type EventPackage } from './state-message.ts'

/** How long Asterisk may be silent before the node sends it a probe. */
const probeAfterSilenceMs = 1000
/**
 * How long Asterisk may be silent before it is declared down, if its UDP port is closed or it has
 * never responded. The port is also closed for about 2 s during `core restart now`, so a shorter
 * wait would make every such restart blink this server's lamps on the other servers.
 */
const closedPortTimeoutMs = 3000
/**
 * How long Asterisk may be silent before it is declared down even though its port is open. The
 * timeout is long because an overloaded Asterisk ignores SIP for seconds while its calls continue.
 */
const hungTimeoutMs = 30_000
const tickIntervalMs = 500
/**
 * If two timer ticks are further apart than this, the node's own process was stalled. A stalled
 * node receives nothing, so Asterisk's silence during that time does not mean that Asterisk is
 * down.
 */
const stallThresholdMs = 2000
/**
 * Even when idle, Asterisk sends a PUBLISH on each link once per publication lifetime (the SIP
 * Expires time). After this many lifetimes without one, the node assumes that reports were lost, and
 * requests all states of that link again.
 */
const maxMissedPublishIntervals = 2.5
/** The longest wait between two requests for the mailboxes that Asterisk does not answer. */
const maxBackoffMs = 3_600_000

export interface WatchdogOptions {
  readonly node: Node
  readonly socket: SipSocket
  readonly links: Readonly<Record<EventPackage, Link>>
  readonly identity: EntityIdentity
  readonly problems: ProblemTracker
  readonly clock: Clock
  readonly log: Log
}

interface PublishDeadline {
  readonly timeoutMs: number
  /** When the node began to wait, which is normally at the link's last PUBLISH or request. */
  waitingSince: number
  /** The current wait. It exceeds `timeoutMs` only while the node backs off. */
  waitMs: number
  /** Whether the deadline has passed since the link's last PUBLISH. */
  wasMissed: boolean
}

export class Watchdog {
  readonly #links: readonly Link[]
  #asteriskState: 'unknown' | 'connected' | 'gone' = 'unknown'
  #lastSeenAt = 0
  /**
   * When each link's next PUBLISH is overdue. One link says nothing about the other, because
   * Asterisk stops refreshing a publication after a refresh that it could not send.
   */
  readonly #publishDeadlines = new Map<EventPackage, PublishDeadline>()
  #lastTickAt = 0
  /** Cancels the tick timer. Undefined while the watchdog is stopped. */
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

  /** Records that a SIP request or response arrived from Asterisk, which proves that it is up. */
  onActivity(): void {
    const { node, problems, clock, log } = this.options
    this.#lastSeenAt = clock.now()
    if (this.isConnected) return

    this.#asteriskState = 'connected'
    this.#restartPublishDeadlines()
    node.standBy(false)
    problems.clear('no-response')
    log.info(`asterisk: connected to Asterisk at ${this.#address}`)
  }

  /**
   * Records a PUBLISH from Asterisk. Even when idle, Asterisk must send the next PUBLISH within
   * `lifetimeMs`, the SIP Expires time.
   */
  onPublication(event: EventPackage, lifetimeMs: number): void {
    const timeoutMs = maxMissedPublishIntervals * lifetimeMs
    this.#publishDeadlines.set(event, {
      timeoutMs,
      waitingSince: this.options.clock.now(),
      waitMs: timeoutMs,
      wasMissed: false,
    })
  }

  /**
   * Records that Asterisk was unable to send reports. That explains any unanswered request for the
   * mailboxes, so the node stops backing off.
   */
  onLostReports(): void {
    for (const deadline of this.#publishDeadlines.values()) deadline.waitMs = deadline.timeoutMs
  }

  get #haveDeviceReportsStopped(): boolean {
    return this.#publishDeadlines.get('asterisk-devicestate')?.wasMissed === true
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

    // Reports may be missing if this process stalled for longer than `hungTimeoutMs`, which is
    // about how long Asterisk retransmits a report before dropping it.
    if (this.isConnected && sinceLastTickMs > hungTimeoutMs) {
      this.#restartPublishDeadlines()
      for (const link of this.#links) link.catchUp()
    }
    if (this.isConnected) this.#catchUpOverdueLinks(now)

    const silentMs = now - this.#lastSeenAt
    const isResponsive = silentMs < 2 * probeAfterSilenceMs && !wasStalled
    for (const link of this.#links) link.onTick({ isResponsive })
    this.#checkForMissingReports()
    if (silentMs < probeAfterSilenceMs) return

    this.#probe()
    if (this.#asteriskState === 'gone') return
    this.options.node.internals.runInBackground(
      'the watchdog of Asterisk',
      this.#disconnectIfGone(silentMs),
    )
  }

  #catchUpOverdueLinks(now: number): void {
    const { links, log } = this.options
    for (const [event, deadline] of this.#publishDeadlines) {
      if (now <= deadline.waitingSince + deadline.waitMs) continue

      // Keep a deadline, because Asterisk may be unable to send its answer too.
      deadline.waitingSince = now
      deadline.wasMissed = true

      // If only the mailboxes are silent, their publication has probably been removed. Back off,
      // because each catch-up holds back MWI lamps. If the devices are silent too, do not back off,
      // or a long failure of the firewall would take as long again to be repaired.
      if (this.#haveDeviceReportsStopped) {
        this.onLostReports()
      } else {
        deadline.waitMs = Math.max(deadline.timeoutMs, Math.min(2 * deadline.waitMs, maxBackoffMs))
      }

      log.info(`asterisk: reports for ${event} are overdue, so the node requests all states again`)
      links[event].catchUp({ hasKeptStates: links[event].isInStep })
    }
  }

  #restartPublishDeadlines(): void {
    const now = this.options.clock.now()
    for (const deadline of this.#publishDeadlines.values()) deadline.waitingSince = now
  }

  #checkForMissingReports(): void {
    const { identity, links, problems } = this.options
    const { state } = links['asterisk-devicestate']
    // A catch-up may still bring the overdue reports. Until it ends, neither raise nor clear the alarm.
    if (this.#haveDeviceReportsStopped && state === 'catching up') return

    const isSilent = identity.reportedId === undefined || this.#haveDeviceReportsStopped
    if (!isSilent || state !== 'in step') return problems.clear('no-reports')

    problems.raise('no-reports', {
      message: `Asterisk at ${this.#address} accepts states, but reports none.`,
    })
  }

  /**
   * Sends Asterisk a liveness probe over the device link or the mailbox link. A link that Asterisk
   * has rejected is not used, because an Asterisk that is not configured for Lampfield would log
   * every probe.
   */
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
    // If the node and Asterisk have conflicting entity IDs, the node sends no probes. Silence is
    // then expected, and does not mean that Asterisk hangs.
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
    // If Asterisk has never responded, report the problem as `pending` instead of raising the alarm
    // at once. After a reboot, the node is up long before Asterisk.
    const severity = this.#asteriskState === 'unknown' ? 'pending' : 'alarm'
    this.#asteriskState = 'gone'
    node.standBy(true)

    for (const event of eventPackages) problems.clear(`${event}-refused`)
    problems.raise('no-response', {
      severity,
      message: `Asterisk does not answer at ${this.#address}.`,
    })

    // Asterisk is down, so forget the port that it last sent from and use the configured port. If
    // Asterisk comes back on another port, the node learns that port from Asterisk's first PUBLISH.
    socket.resetPeer()
    for (const link of this.#links) link.disconnect()
  }
}
