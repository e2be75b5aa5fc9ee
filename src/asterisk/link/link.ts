/**
 * The link with Asterisk for one event package, as a state machine. It separates live reports from
 * old ones, and passes both to the reconcilers.
 *
 *     any state ── an initial PUBLISH ───────► starting ───┐
 *     absent, refused ── Asterisk responds ──► catching up ┴── the marker returns ──► in step
 *     any state ── silence ──► absent          any state ── an error response ──► refused
 */
import type { Cancel, Clock, Log } from '../../cluster/environment.ts'
import { nameErrorMessage } from '../../model/name.ts'
import type { Reconciler } from '../reconciler/reconciler.ts'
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
 * - `absent`: Asterisk does not respond.
 * - `refused`: it responds, but does not accept this node.
 * - `starting`: it has just started, and reports what it found on its disk.
 * - `catching up`: it reports what this node has missed, and then all that it has.
 * - `in step`: it reports each value when it is set.
 */
export type LinkState = (typeof linkStates)[number]
export const linkStates = ['absent', 'refused', 'starting', 'catching up', 'in step'] as const

/** A refused handshake is repeated after this time, since the user may load the configuration. */
export const handshakeRetryDelayMs = 5000
/** When Asterisk refuses a state, it is stopping, or its configuration was removed. */
const refusedStateRetryDelayMs = 1000

/** Asterisk writes each authenticated request into its security log, so most probes are pings. */
const authenticatedProbeIntervalMs = 60_000

export interface LinkOptions extends PublicationOptions {
  readonly event: EventPackage
  readonly identity: EntityIdentity
  readonly clock: Clock
  readonly log: Log
  /** Asterisk has accepted the handshake. */
  readonly onAccepted: () => void
  /** Asterisk has refused the handshake or a marker. */
  readonly onRefused: (response: SipResponse) => void
}

export class Link {
  readonly publisher: StatePublisher
  /** Whether the last marker returned, which proves that states flow both ways. */
  hasRoundTrip = false
  reportCount = 0
  /** Empty before the start and after the stop. */
  #reconcilers: readonly Reconciler[] = []
  #state: LinkState = 'catching up'
  /** Whether reports can be missing. An Asterisk that starts reports all states by itself. */
  #needsRefresh = true
  /** One merged report for each key, until the link is in step. */
  readonly #backlog = new Map<string, Report>()

  /** Carries handshakes, markers and probes, which Asterisk then handles in order. */
  #controlPublication: Publication
  #cancelRetry: Cancel | undefined
  #lastRefreshProbeAt = Number.NEGATIVE_INFINITY

  /** Tells the current markers from those that are left in Asterisk's queue. */
  #markerId = 0
  #pendingMarker: PendingMarker | undefined
  #nextMarkerCallbacks: (() => void)[] = []

  constructor(private readonly options: LinkOptions) {
    this.#controlPublication = new Publication(options)
    this.publisher = new StatePublisher(options, () => this.#backOff(refusedStateRetryDelayMs))
  }

  get state(): LinkState {
    return this.#state
  }

  get isInStep(): boolean {
    return this.#state === 'in step'
  }

  // Transitions

  /** Until this call, reports wait in the backlog. */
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

  /** No node has responded to this process of Asterisk before. */
  onInitialPublish(): void {
    if (this.#state !== 'starting') {
      this.#needsRefresh = this.#state === 'catching up' || this.#state === 'refused'
    }
    this.#resetToState('starting')
    this.#backlog.clear()

    for (const reconciler of this.#reconcilers) reconciler.onAsteriskRestart()
    this.#sendHandshake()
  }

  /** Requests all states, because reports may have been lost. */
  catchUp(): void {
    this.#needsRefresh = true
    this.#resetToState('catching up')
    this.#sendHandshake()
  }

  /** Asterisk is gone. Any response ends this state. */
  disconnect(): void {
    this.#enterDownState('absent')
    this.#controlPublication.refresh(() => this.catchUp())
  }

  /** Exchanges nothing more until Asterisk restarts. */
  suspend(): void {
    if (this.#state === 'refused') this.#cancelRetry?.()
    else this.#enterDownState('refused')
  }

  #backOff(retryDelayMs: number): void {
    this.#enterDownState('refused')
    this.#cancelRetry = this.options.clock.after(retryDelayMs, () => this.catchUp())
  }

  #enterDownState(state: 'absent' | 'refused'): void {
    this.#resetToState(state)
    for (const reconciler of this.#reconcilers) reconciler.onAsteriskLost?.()
  }

  #finishCatchUp(): void {
    for (const [key, report] of this.#backlog) this.#dispatchReport(key, report)
    const keys = new Set(this.#backlog.keys())
    this.#backlog.clear()

    this.#setState('in step')
    for (const reconciler of this.#reconcilers) reconciler.onCaughtUp(keys)
  }

  /** Enters a state, and cancels all that the previous one had begun. */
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

  // Reports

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

  /** Lets the reconcilers send all that Asterisk should have. */
  resendAll(): void {
    for (const reconciler of this.#reconcilers) reconciler.onAsteriskReady?.()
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

  // Handshakes and probes

  /** Provokes a response. An Asterisk that has restarted with another configuration refuses it. */
  probe(): void {
    if (this.#state === 'refused' || this.#controlPublication.isBusy) return

    const { clock, credentials } = this.options
    if (
      credentials !== undefined &&
      clock.now() < this.#lastRefreshProbeAt + authenticatedProbeIntervalMs
    ) {
      return this.#controlPublication.ping(() => this.#sendMarkerIfAwaited())
    }

    this.#lastRefreshProbeAt = clock.now()
    this.#controlPublication.refresh((response) => {
      if (isSuccess(response)) this.#sendMarkerIfAwaited()
      else this.catchUp()
    })
  }

  /** Asterisk reads nothing while it boots, so its response shows that it is ready. */
  #sendHandshake(): void {
    if (this.#reconcilers.length === 0) return

    const { event, identity, onAccepted } = this.options
    const refresh = { type: 'refresh', eid: identity.asteriskId } as const
    this.#markerId = newMarkerId()
    this.#sendControlMessage(this.#needsRefresh ? refresh : createSilentMarker(event), () => {
      onAccepted()
      this.publisher.open()
      this.#sendMarker([() => this.#finishCatchUp()])
      this.resendAll()
    })
  }

  #sendControlMessage(message: StateMessage, onSuccess: () => void): void {
    this.#controlPublication.cancel()
    this.#controlPublication.publish(message, (response) => {
      if (isSuccess(response)) return onSuccess()
      this.options.onRefused(response)
      this.#backOff(handshakeRetryDelayMs)
    })
  }

  // Markers

  /**
   * Calls back when Asterisk has reported all that it has accepted so far, unless the link changes
   * its state before.
   */
  afterQueuedReports(callback: () => void): void {
    this.#nextMarkerCallbacks.push(callback)
    this.#sendMarkerIfAwaited()
  }

  /** Gives up a marker that Asterisk has dropped. */
  onTick(asterisk: { readonly isResponsive: boolean }): void {
    if (this.#pendingMarker === undefined) return
    this.#pendingMarker.onTick(asterisk)
    if (this.#pendingMarker.isLost && !this.#controlPublication.isBusy) this.#completeMarker('lost')
  }

  #sendMarkerIfAwaited(): void {
    if (this.#pendingMarker !== undefined || this.#controlPublication.isBusy) return
    if (this.#nextMarkerCallbacks.length > 0) this.#sendMarker(this.#nextMarkerCallbacks.splice(0))
  }

  #sendMarker(callbacks: readonly (() => void)[]): void {
    const { event, identity, clock } = this.options
    const message = createMarkerMessage(event, this.#markerId, identity.asteriskId)
    this.#pendingMarker = new PendingMarker(message.eid, callbacks, clock)
    this.#sendControlMessage(message, () => this.#sendMarkerIfAwaited())
  }

  #completeMarker(result: 'returned' | 'lost'): void {
    if (this.#pendingMarker === undefined) return
    const { callbacks } = this.#pendingMarker
    this.#pendingMarker = undefined
    this.hasRoundTrip = result === 'returned'
    // A marker that was given up can still arrive.
    if (result === 'lost') this.#markerId = newMarkerId()

    for (const callback of callbacks) callback()

    // Asterisk caches the marker of mailboxes, and would report it to a node of an earlier release.
    const { event } = this.options
    if (event === 'asterisk-mwi') this.publisher.send('', createSilentMarker(event))
    this.#sendMarkerIfAwaited()
  }
}
