/**
 * A link is a state machine that tracks whether the node is up to date with the states that the
 * local Asterisk reports. There is one link for device states and one for mailboxes. Each
 * connection begins with a request called the handshake.
 *
 * After a start or an outage, Asterisk first reports old values, which must not be mistaken for new
 * changes. To find where the old values end, the link sends a marker (see `marker.ts`).
 *
 * ```text
 * any state ── an initial PUBLISH ──► starting ────┐
 * absent ── Asterisk responds ──────► catching up ─┼── the marker returns ──► in step
 * refused ── a timer expires ───────► catching up ─┤
 * in step ── a report is lost ──────► catching up ─┘
 * any state ── silence ──► absent          any state ── an error response ──► refused
 * ```
 */
import type { Cancel } from '../../../engine/basics/abort.ts'
import type { Clock } from '../../../engine/basics/clock.ts'
import type { Log } from '../../../engine/basics/log.ts'
import { nameErrorMessage } from '../../../engine/model/name.ts'
import type { Reconciler, ResendOptions } from '../reconciler/reconciler.ts'
import { logReport, type Report } from '../reconciler/report.ts'
import { isSuccess, type SipResponse } from '../sip/message.ts'
import { Publication, type PublicationOptions } from '../sip/publication.ts'
import type { EntityIdentity } from './entity-identity.ts'
import {
  markerIdOf,
  createMarkerMessage,
  newMarkerId,
  PendingMarker,
  createSilentMarker,
} from './marker.ts'
import { StatePublisher } from './publisher.ts'
import {
  isTransient,
  keyAndValueOf,
  type EventPackage,
  type StateMessage,
  type ValueMessage,
} from './state-message.ts'

/**
 * The state of a link to Asterisk.
 *
 * - `absent`: Asterisk does not respond.
 * - `refused`: Asterisk rejects this node's requests, or its entity ID conflicts with the node's.
 * - `starting`: Asterisk has just started, and is reporting the values it loaded from disk.
 * - `catching up`: Asterisk is reporting what this node missed, followed by all current values.
 * - `in step`: Asterisk reports each value at the moment it is set.
 */
export type LinkState = (typeof linkStates)[number]
export const linkStates = ['absent', 'refused', 'starting', 'catching up', 'in step'] as const

/**
 * Delay before reconnecting after Asterisk rejected the handshake or a marker. The usual cause is
 * missing configuration, which the user may load into Asterisk at any time.
 */
export const handshakeRetryDelayMs = 5000
/**
 * Delay before reconnecting after Asterisk refused a state, which happens when Asterisk is shutting
 * down or its Lampfield configuration was removed.
 */
const refusedStateRetryDelayMs = 1000

/**
 * Minimum interval between liveness probes that use the SIP password. Asterisk writes every
 * authenticated request to its security log, so the probes in between are unauthenticated pings.
 */
const authenticatedProbeIntervalMs = 60_000

/**
 * Limits on repairs, which are the catch-ups after lost reports. A repair can lose reports too, and
 * is then repeated, but only up to `maxInARow` times. After a repair, the link stays in step for
 * `pauseMs`, because live changes are held back during each catch-up.
 */
const repairLimits = { maxInARow: 3, pauseMs: 5000 }

export interface LinkOptions extends PublicationOptions {
  readonly event: EventPackage
  readonly identity: EntityIdentity
  readonly clock: Clock
  readonly log: Log
  /** Called when Asterisk accepts the handshake. */
  readonly onAccepted: () => void
  /** Called when Asterisk rejects the handshake or a marker. */
  readonly onRefused: (response: SipResponse) => void
}

export class Link {
  readonly publisher: StatePublisher
  /** Whether states are known to flow both ways, which the node tests with a marker. */
  hasRoundTrip = false
  reportCount = 0
  /** The reconcilers that receive this link's events. Empty before `start` and after `stop`. */
  #reconcilers: readonly Reconciler[] = []
  #state: LinkState = 'catching up'
  /**
   * Whether the node must ask Asterisk for all states when it next connects, because reports may
   * have been missed. A freshly started Asterisk reports everything without being asked.
   */
  #mustRequestAllStates = true
  /**
   * Reports that arrive after connecting, while Asterisk is still sending old values. They are
   * merged into one report per key, and are processed once Asterisk has sent all of the old values.
   */
  readonly #backlog = new Map<string, Report>()

  /** Whether reports have been lost since the last handshake. */
  #hasLostReports = false
  /** Whether a marker has returned since Asterisk last connected. If so, no filter blocks markers. */
  #hadRoundTrip = false
  /** The number of repairs since the link was last in step. */
  #repairCount = 0
  /**
   * Whether the link was in step with this same Asterisk process before the current repairs. A device
   * that is missing from the backlog has then lost its report, and was not deleted.
   */
  #wasInStep = false
  #nextRepairAt = Number.NEGATIVE_INFINITY

  /**
   * The SIP publication for requests that carry no real state: handshakes, liveness probes and
   * markers. Sharing one publication makes Asterisk process these requests in order.
   */
  #controlPublication: Publication
  #cancelRetry: Cancel | undefined
  #lastPublishProbeAt = Number.NEGATIVE_INFINITY
  #lastUnresponsiveAt = Number.NEGATIVE_INFINITY

  /**
   * The ID that the node currently puts in its markers. The ID changes at both ends of a catch-up,
   * and when the node gives up waiting for a marker, so that an old marker that comes back late is
   * ignored.
   */
  #markerId = 0
  #pendingMarker: PendingMarker | undefined
  #nextMarkerCallbacks: (() => void)[] = []

  constructor(private readonly options: LinkOptions) {
    this.#controlPublication = new Publication(options)
    this.publisher = new StatePublisher(
      { ...options, isPaced: options.event === 'asterisk-mwi' },
      () => this.#backOff(refusedStateRetryDelayMs),
    )
  }

  get state(): LinkState {
    return this.#state
  }

  /** Whether Asterisk may have been unable to send a recent report, as opposed to filtering it. */
  get mayHaveLostReports(): boolean {
    return this.#hasLostReports || (this.#hadRoundTrip && !this.hasRoundTrip)
  }

  get isInStep(): boolean {
    return this.#state === 'in step'
  }

  /** Whether Asterisk has kept answering since this time, and this process has not stalled. */
  wasResponsiveSince(time: number): boolean {
    return this.#lastUnresponsiveAt < time
  }

  // The methods below move the link from one state to another.

  /**
   * Starts the link by sending the handshake. Reports that have already arrived are held, and are
   * passed to `reconcilers` once Asterisk has sent all of its current values.
   */
  start(reconcilers: readonly Reconciler[]): void {
    this.#reconcilers = reconcilers
    if (this.#state === 'starting') {
      for (const reconciler of reconcilers) reconciler.onAsteriskRestart()
    }
    this.#sendHandshake()
  }

  stop(): void {
    this.#resetToState('absent')
    this.#reconcilers = []
  }

  /**
   * Handles a PUBLISH with which Asterisk starts a new SIP publication. Asterisk normally continues
   * one publication for as long as it runs, so this is taken to mean that Asterisk has restarted.
   */
  onInitialPublish(): void {
    if (this.#state !== 'starting') {
      this.#mustRequestAllStates = this.#state === 'catching up' || this.#state === 'refused'
    }
    this.#repairCount = 0
    this.#wasInStep = false
    this.#resetToState('starting')
    this.#backlog.clear()

    for (const reconciler of this.#reconcilers) reconciler.onAsteriskRestart()
    this.#sendHandshake()
  }

  /** Asks Asterisk to report all of its states again, because reports may have been lost. */
  catchUp(options: ResendOptions = {}): void {
    this.#mustRequestAllStates = true
    this.#resetToState('catching up')
    this.#sendHandshake(options)
  }

  /**
   * Handles the loss of reports, which Asterisk never sends again. A link that is not in step checks
   * for the loss at the end of its catch-up.
   */
  onLostReports(): void {
    // The marker may be among the lost reports. A busy Asterisk would never let it time out. Keep
    // its ID and its timeout, because it may also be waiting in Asterisk's queue, or be filtered.
    if (!this.isInStep && this.#pendingMarker !== undefined) {
      const message = createMarkerMessage(
        this.options.event,
        this.#markerId,
        this.#pendingMarker.entity,
      )
      this.#sendControlMessage(message, () => this.#sendNextMarkerIfNeeded())
    }
    if (this.#hasLostReports) return
    this.#hasLostReports = true
    this.#mustRequestAllStates = true
    if (!this.isInStep) return

    // Use a timer even without a delay, so that the report that revealed the loss is still live.
    const { clock } = this.options
    const delayMs = Math.max(0, this.#nextRepairAt - clock.now())
    this.#cancelRetry = clock.after(delayMs, () => this.#repair())
  }

  #repair(): void {
    const { event, log } = this.options
    log.info(`asterisk: reports for ${event} were lost, so the node requests all states again`)
    this.#repairCount += 1
    this.#wasInStep ||= this.isInStep
    this.catchUp({ hasKeptStates: true })
  }

  /**
   * Marks Asterisk as absent, and sends one request that is retransmitted until Asterisk responds.
   * Once Asterisk is back and responds, the node asks it for all states again.
   */
  disconnect(): void {
    this.#enterDownState('absent')
    this.#controlPublication.refresh(() => this.catchUp())
  }

  /**
   * Stops exchanging states until Asterisk restarts, without retrying the handshake. This is used
   * when the node and Asterisk have conflicting entity IDs.
   */
  suspend(): void {
    if (this.#state === 'refused') this.#cancelRetry?.()
    else this.#enterDownState('refused')
  }

  #backOff(retryDelayMs: number): void {
    this.#enterDownState('refused')
    this.#cancelRetry = this.options.clock.after(retryDelayMs, () => this.catchUp())
  }

  #enterDownState(state: 'absent' | 'refused'): void {
    this.#wasInStep = false
    this.#resetToState(state)
    for (const reconciler of this.#reconcilers) reconciler.onAsteriskLost?.()
  }

  #finishCatchUp(): void {
    const { event, clock, log } = this.options
    this.#markerId = newMarkerId()
    if (this.#hasLostReports) {
      if (this.#repairCount < repairLimits.maxInARow) return this.#repair()
      log.warn(
        `asterisk: reports for ${event} keep getting lost, so lamps may be wrong: ` +
          'check the firewall between Asterisk and this node',
      )
    }
    if (this.#repairCount > 0) this.#nextRepairAt = clock.now() + repairLimits.pauseMs
    this.#repairCount = 0
    this.#hasLostReports = false

    for (const [key, report] of this.#backlog) this.#dispatchReport(key, report)
    const keys = this.#wasInStep ? undefined : new Set(this.#backlog.keys())
    this.#wasInStep = false
    this.#backlog.clear()

    this.#setState('in step')
    for (const reconciler of this.#reconcilers) reconciler.onCaughtUp(keys)
  }

  /** Enters a new state, and cancels every request, timer and callback of the previous state. */
  #resetToState(state: LinkState): void {
    this.#setState(state)
    this.publisher.close()
    this.#cancelRetry?.()
    this.#controlPublication.cancel()
    this.#controlPublication = new Publication(this.options)
    this.#pendingMarker = undefined
    this.#nextMarkerCallbacks = []
    this.hasRoundTrip = false
  }

  #setState(state: LinkState): void {
    const { event, log } = this.options
    if (state !== this.#state) log.debug(`asterisk: the link for ${event} is ${state}`)
    this.#state = state
  }

  // The methods below handle the states that Asterisk reports.

  onMessage(message: StateMessage): void {
    if (this.#state === 'absent') this.catchUp()
    if (this.#pendingMarker !== undefined && this.#pendingMarker.entity !== message.eid) {
      this.#sendMarker(this.#pendingMarker.callbacks)
    }

    if (message.type === 'refresh') {
      if (this.isInStep) this.resendAll()
      return
    }

    const markerId = markerIdOf(message)
    if (markerId === undefined) this.#onReport(message)
    else if (markerId === this.#markerId) this.#completeMarker('returned')
  }

  /** Asks the reconcilers to resend every state that Asterisk should have. */
  resendAll(options: ResendOptions = {}): void {
    for (const reconciler of this.#reconcilers) reconciler.onAsteriskReady?.(options)
  }

  #onReport(message: ValueMessage): void {
    const { log } = this.options
    const { key, value } = keyAndValueOf(message)
    if (nameErrorMessage(key) !== undefined) {
      return logReport(log, JSON.stringify(key), value, { kind: 'ignored', rule: 'invalid' })
    }
    if (isTransient(message)) {
      return logReport(log, key, value, { kind: 'ignored', rule: 'not-cachable' })
    }

    this.reportCount += 1
    this.#pendingMarker?.onReport()
    if (this.isInStep) this.#dispatchReport(key, { value, isLive: true })
    else this.#addToBacklog(key, value)
  }

  #addToBacklog(key: string, value: string): void {
    const previousReport = this.#backlog.get(key)
    this.#backlog.set(key, { value, first: previousReport?.first ?? value, isLive: false })

    if (previousReport === undefined) this.#pendingMarker?.onNewKey()
    else {
      logReport(this.options.log, key, previousReport.value, {
        kind: 'ignored',
        rule: 'superseded',
      })
    }
  }

  #dispatchReport(key: string, report: Report): void {
    for (const reconciler of this.#reconcilers) reconciler.onReport(key, report)
  }

  // The methods below send handshakes and liveness probes to Asterisk.

  /**
   * Tests whether Asterisk is still responding, normally with an empty PUBLISH. If Asterisk rejects
   * that PUBLISH, for example after restarting with a different configuration, the link reconnects
   * from scratch. If a SIP password is set, most probes are unauthenticated pings instead, and any
   * response to a ping counts as success.
   */
  probe(): void {
    if (this.#state === 'refused' || this.#controlPublication.isBusy) return

    const { clock, credentials } = this.options
    if (
      credentials !== undefined &&
      clock.now() < this.#lastPublishProbeAt + authenticatedProbeIntervalMs
    ) {
      return this.#controlPublication.ping(() => this.#sendNextMarkerIfNeeded())
    }

    this.#lastPublishProbeAt = clock.now()
    this.#controlPublication.refresh((response) => {
      if (isSuccess(response)) this.#sendNextMarkerIfNeeded()
      else this.catchUp()
    })
  }

  /**
   * Sends the handshake, and starts sending states once Asterisk accepts it. Asterisk drops all
   * requests while it boots, so a response proves that Asterisk is ready.
   */
  #sendHandshake(options: ResendOptions = {}): void {
    if (this.#reconcilers.length === 0) return

    const { event, identity, onAccepted } = this.options
    const refresh = { type: 'refresh', eid: identity.asteriskId } as const
    this.#markerId = newMarkerId()
    this.#hasLostReports = false
    this.#hadRoundTrip &&= options.hasKeptStates === true
    this.#sendControlMessage(
      this.#mustRequestAllStates ? refresh : createSilentMarker(event),
      () => {
        onAccepted()
        this.publisher.open()
        this.#sendMarker([() => this.#finishCatchUp()])
        this.resendAll(options)
      },
    )
  }

  #sendControlMessage(message: StateMessage, onSuccess: () => void): void {
    this.#controlPublication.cancel()
    this.#controlPublication.publish(message, (response) => {
      if (isSuccess(response)) return onSuccess()
      this.options.onRefused(response)
      this.#backOff(handshakeRetryDelayMs)
    })
  }

  // The methods below handle markers.

  /**
   * Calls `callback` once Asterisk has sent all the reports that are in its queue at this moment,
   * including any echo of a state from this node. The callback is dropped if the link is reset
   * first.
   */
  afterQueuedReports(callback: () => void): void {
    this.#nextMarkerCallbacks.push(callback)
    this.#sendNextMarkerIfNeeded()
  }

  /** Called periodically. Gives up waiting for a marker that Asterisk appears to have dropped. */
  onTick(asterisk: { readonly isResponsive: boolean }): void {
    if (!asterisk.isResponsive) this.#lastUnresponsiveAt = this.options.clock.now()
    if (this.#pendingMarker === undefined) return
    this.#pendingMarker.onTick(asterisk)
    if (this.#pendingMarker.isLost && !this.#controlPublication.isBusy) this.#completeMarker('lost')
  }

  #sendNextMarkerIfNeeded(): void {
    if (this.#pendingMarker !== undefined || this.#controlPublication.isBusy) return
    if (this.#nextMarkerCallbacks.length > 0) this.#sendMarker(this.#nextMarkerCallbacks.splice(0))
  }

  #sendMarker(callbacks: readonly (() => void)[]): void {
    const { event, identity, clock } = this.options
    const message = createMarkerMessage(event, this.#markerId, identity.asteriskId)
    this.#pendingMarker = new PendingMarker(message.eid, callbacks, clock)
    this.#sendControlMessage(message, () => this.#sendNextMarkerIfNeeded())
  }

  #completeMarker(result: 'returned' | 'lost'): void {
    if (this.#pendingMarker === undefined) return
    const { callbacks } = this.#pendingMarker
    this.#pendingMarker = undefined
    this.hasRoundTrip = result === 'returned'
    this.#hadRoundTrip ||= this.hasRoundTrip
    // The marker may still come back. Use a new ID from now on, so that the late marker is not
    // mistaken for the next one.
    if (result === 'lost') this.#markerId = newMarkerId()

    for (const callback of callbacks) callback()
    this.#sendNextMarkerIfNeeded()
  }
}
