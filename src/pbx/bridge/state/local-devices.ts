/**
 * Keeps this server's device states the same in Asterisk and in the cluster. A state normally flows
 * from Asterisk to the cluster. It flows the other way if a program set the state through the node,
 * or if the device is a switch (see `ownership.ts`). Asterisk may echo such a state, which must not
 * be mistaken for a change. See `reconciler/report.ts` for echoes, and `link/marker.ts` for
 * markers.
 */
import type { Log } from '../../../engine/basics/log.ts'
import type { DeviceState } from '../../states/device-state.ts'
import type { NightMode } from '../astdb/night-mode.ts'
import { decideAction, seedTime, type Action } from '../reconciler/action.ts'
import { Ledger } from '../reconciler/ledger.ts'
import { logReport, timeOfChange, classifyReport, type Report } from '../reconciler/report.ts'
import type { Spare } from '../reconciler/spare.ts'
import type { Journal } from '../storage/journal.ts'
import type { DeviceStates } from '../storage/saved-states.ts'
import { noState, sendDeviceState, type DeviceContext } from './device-context.ts'
import { findSpareExclusion, type Exclusion } from './exclusions.ts'
import { DeviceOwnership } from './ownership.ts'

/**
 * Matches the devices that Asterisk creates for a single call and then leaves idle forever. So that
 * such devices do not pile up in the cluster, the node removes each one when its call is over.
 */
const perCallDevicePattern = /^(AudioSocket|MulticastRTP|UnicastRTP)\//i

/**
 * Matches the lamps of FreePBX's features. Asterisk stores them in AstDB, so they arrive on a spare
 * with each copy, and would then light on all servers.
 */
const featureLampPattern = /^Custom:((DEV)?(DND|CF)|FOLLOWME|DAYNIGHT|QUEUE|TC|TCSTICKY)\d/

export interface LocalDevicesOptions extends DeviceContext {
  readonly journal: Journal
  readonly nightMode: NightMode
  readonly spare: Spare
  readonly log: Log
}

export class LocalDevices {
  readonly #ownership: DeviceOwnership
  readonly #ledger: Ledger<DeviceState>
  /**
   * The devices for which a report arrived from Asterisk while the node was still waiting for
   * Asterisk to acknowledge a state of the same device.
   */
  readonly #reportedSinceSent = new Set<string>()
  /** The devices that Asterisk has reported, and that the filter keeps from the cluster. */
  readonly #filteredDevices = new Set<string>()

  constructor(private readonly options: LocalDevicesOptions) {
    const ownership = new DeviceOwnership(options)
    this.#ownership = ownership
    this.#ledger = new Ledger(options.journal, (device) => ownership.ownerOf(device) !== 'asterisk')
  }

  /** The number of devices for which Asterisk has a state. */
  get count(): number {
    const records = this.#ledger.keys().map((device) => this.#ledger.get(device))
    return records.filter(({ observed }) => observed !== undefined).length
  }

  observedStateOf(device: string): DeviceState | undefined {
    return this.#ledger.get(device).observed
  }

  /** Whether Asterisk has reported a device, even if that report was not published. */
  isReported(device: string): boolean {
    return this.#filteredDevices.has(device) || this.observedStateOf(device) !== undefined
  }

  /** Returns why Asterisk's state of a device is not published. */
  exclusionOf(device: string): Exclusion | undefined {
    const { cluster, filter, spare } = this.options
    const filterExclusion = filter.exclusionOf(device, 'inbound')
    if (filterExclusion !== undefined) return filterExclusion

    const isInCopy = featureLampPattern.test(device) || filter.isSharedSwitch(device)
    const observed = this.observedStateOf(device)
    if (!isInCopy || observed === undefined || observed === cluster.get(device)) return undefined
    return findSpareExclusion(filter.settings, spare)
  }

  /** Returns the states that were copied from Asterisk, to be saved across a planned restart. */
  snapshot(): DeviceStates {
    return [...this.#ownership.copiedStates]
  }

  /**
   * Loads what the node knew about Asterisk's devices, and republishes the states saved before a
   * planned restart. Any stale state is corrected once Asterisk has reported its current states.
   */
  restore(snapshot: DeviceStates): void {
    const { filter, log } = this.options
    this.#ledger.restore(log)

    for (const [device, state] of snapshot) {
      if (!filter.allowsInbound(device) || filter.isSharedSwitch(device)) continue
      this.#ledger.update(device, { observed: state })
      this.#ownership.copyToCluster(device, state)
    }
  }

  // The methods below copy device states from Asterisk to the cluster.

  onReport(device: string, report: Report): void {
    const { cluster, filter, log } = this.options
    const owner = this.#ownership.ownerOf(device)
    const state = reportedStateOf(device, report)
    if (!filter.allowsInbound(device)) {
      if (state === noState) this.#filteredDevices.delete(device)
      else this.#filteredDevices.add(device)

      const isNeeded = owner !== 'asterisk' || Boolean(filter.settings.hintPrefix?.length)
      if (isNeeded && filter.allowsOutbound(device)) this.#recordObservedState(device, state)
      return logReport(log, device, report.value, { kind: 'ignored', rule: 'filtered' })
    }

    const previousRecord = this.#ledger.get(device)
    const verdict = classifyReport(report, previousRecord)
    logReport(log, device, report.value, verdict)
    this.#recordObservedState(device, state)

    if (owner === 'cluster') {
      const shouldPublish = verdict.kind === 'change' && state !== noState
      if (shouldPublish) {
        cluster.publish(device, state, { time: timeOfChange(report, previousRecord) })
      }
    } else if (
      verdict.kind === 'change' ||
      (verdict.kind === 'repetition' && owner === 'asterisk')
    ) {
      this.#ownership.unmarkProgramOwned(device)
      this.#copyToCluster(device, state)
      // Asterisk changed the device while an older state from this node was still in flight, and
      // the older state may overwrite the change. Send the changed state too, so that Asterisk ends
      // up with the newer one.
      if (report.isLive && previousRecord.unacknowledged.length > 0) {
        this.#sendIfNeeded(device, state)
      }
    }
    this.reconcile(device)
  }

  /**
   * Forgets the last reported states when Asterisk restarts, so that the reports after the restart
   * are not mistaken for changes. Those reports can contain very old states, because Asterisk does
   * not persist the `Custom:` states that the node sends.
   */
  onAsteriskRestart(): void {
    this.#filteredDevices.clear()
    for (const device of this.#ledger.keys()) {
      this.#ownership.unmarkProgramOwned(device)
      this.#ledger.update(device, { observed: undefined })
    }
  }

  /**
   * Called after connecting, once Asterisk has reported all of its current states. Stops publishing
   * the devices that Asterisk did not report, because they no longer exist. Then sends Asterisk any
   * states that it lacks.
   */
  onCaughtUp(reportedDevices: ReadonlySet<string> | undefined): void {
    // If the marker was lost, the report of a switch may be lost too. Keep the switch's observed
    // state, so that a later report can still be recognised as a toggle.
    const { link, filter } = this.options
    const isGone = (device: string): boolean =>
      reportedDevices?.has(device) === false &&
      (link.hasRoundTrip || !filter.isSharedSwitch(device))
    this.#reportedSinceSent.clear()
    for (const device of this.#ledger.keys()) {
      const observed = isGone(device) ? undefined : this.#ledger.get(device).observed
      this.#ledger.update(device, { observed, unacknowledged: [] })
    }
    for (const device of this.#ownership.copiedStates.keys()) {
      if (isGone(device)) this.#ownership.copyToCluster(device, noState)
    }

    this.#reconcileAll()
  }

  /**
   * Called when Asterisk goes down or refuses this node. Stops publishing the device states that
   * came from Asterisk, because the node can no longer keep them up to date. States that programs
   * set through the node remain published, and so do switches.
   */
  onAsteriskLost(): void {
    for (const device of this.#ownership.copiedStates.keys()) {
      this.#ownership.copyToCluster(device, noState)
    }
    for (const device of this.#ledger.keys()) {
      if (this.#ownership.ownerOf(device) !== 'asterisk') continue
      this.#ledger.update(device, { observed: undefined })
    }
  }

  /** Publishes or withdraws the lamps of features, when this spare takes over or steps back. */
  onSpareDecided(): void {
    const { filter } = this.options
    for (const device of this.#ledger.keys()) {
      if (!filter.allowsInbound(device) || !featureLampPattern.test(device)) continue
      if (this.#ownership.ownerOf(device) !== 'asterisk') continue
      this.#copyToCluster(device, this.#ledger.get(device).observed ?? noState)
    }
    for (const device of this.#knownSharedSwitches()) this.reconcile(device)
  }

  #copyToCluster(device: string, state: DeviceState): void {
    const spareState = featureLampPattern.test(device) ? this.options.spare.state : 'active'
    if (spareState === 'undecided') return
    this.#ownership.copyToCluster(device, spareState === 'active' ? state : noState)
  }

  #recordObservedState(device: string, state: DeviceState): void {
    if (this.#ledger.get(device).unacknowledged.length > 0) this.#reportedSinceSent.add(device)
    this.#ledger.update(device, { observed: state === noState ? undefined : state })
  }

  // The methods below send device states from the cluster to Asterisk.

  onOwnEntry(device: string): void {
    this.#ownership.onOwnEntry(device)
    this.reconcile(device)
  }

  /**
   * Reconciles the switches once the node has joined. If no server has set a switch, Asterisk's
   * state can now be published as its initial value.
   */
  onJoined(): void {
    for (const device of this.#knownSharedSwitches()) this.reconcile(device)
  }

  /**
   * Records that the node, which is stopping, is about to clear a device's state in Asterisk.
   * Asterisk may report the cleared state back after the node's next start, and that report must
   * not be mistaken for a change.
   */
  expectWithdrawal(device: string): void {
    this.#ledger.expectEcho(device, noState)
  }

  /**
   * Sends a device's state from the cluster to Asterisk, if a program set the state or if the
   * device is a switch. Does nothing until Asterisk has reported all of its current states, because
   * one of those may be newer.
   */
  reconcile(device: string): void {
    const { link, cluster } = this.options
    if (!link.isInStep || cluster.isClosed) return

    const owner = this.#ownership.ownerOf(device)
    if (owner === 'cluster') this.#reconcileSharedSwitch(device)
    else if (owner === 'program') this.#reconcileProgramState(device)
  }

  #reconcileAll(): void {
    const { node, cluster, filter } = this.options
    const devices = new Set([
      ...this.#knownSharedSwitches(),
      ...this.#ownership.programOwnedDevices(),
    ])
    for (const { entity, key } of cluster.entries()) {
      if (entity === node.entity || filter.isSharedSwitch(key)) devices.add(key)
    }
    for (const device of devices) this.reconcile(device)
  }

  #reconcileSharedSwitch(device: string): void {
    const { cluster, filter, nightMode } = this.options
    const desired = cluster.hasTombstone(device) ? noState : cluster.get(device)
    const action = this.#decideActionFor(device, desired)

    if (action.kind === 'seed') cluster.publish(device, action.value, { time: seedTime })
    else if (action.kind === 'confirm' && desired !== noState) {
      this.#ledger.update(device, { syncedTime: cluster.newestTimeOf(device) })
    }

    if (desired === undefined || !filter.allowsOutbound(device)) return
    nightMode.syncKeyWithLamp(device, desired)
    if (action.kind === 'send') this.#send(device, action.value)
  }

  #reconcileProgramState(device: string): void {
    const { cluster, filter } = this.options
    if (!filter.allowsOutbound(device)) return

    const desired = cluster.ownValue(device) ?? noState
    const action = this.#decideActionFor(device, desired)
    if (desired !== noState) this.#ownership.markProgramOwned(device)
    else if (action.kind === 'confirm') this.#ownership.unmarkProgramOwned(device)

    if (action.kind === 'send') this.#send(device, action.value)
  }

  #sendIfNeeded(device: string, state: DeviceState): void {
    if (this.#decideActionFor(device, state).kind === 'send') this.#send(device, state)
  }

  #decideActionFor(device: string, desired: DeviceState | undefined): Action<DeviceState> {
    const { cluster, filter } = this.options
    const { observed = noState, unacknowledged } = this.#ledger.get(device)
    const canSeed =
      observed !== noState && filter.allowsInbound(device) && cluster.ownValue(device) === undefined
    return decideAction({
      desired,
      observed,
      unacknowledged,
      canSeed,
      hasJoined: cluster.hasJoined,
    })
  }

  /**
   * Sends a device state to Asterisk. Asterisk may or may not echo the state, so the node needs to
   * know when to stop expecting an echo. It therefore follows the state with a marker, which comes
   * back after any echo.
   */
  #send(device: string, state: DeviceState): void {
    const { node, link } = this.options
    const expectedEchoes = this.#ledger.expectEcho(device, state)
    this.#reportedSinceSent.delete(device)

    const onMarker = (): void => {
      if (!this.#ledger.acknowledge(device, expectedEchoes)) return
      // Asterisk has now processed the state. If it sent no report, it may be ignoring this device,
      // and reconciling again would resend the same state forever.
      const wasReported = this.#reportedSinceSent.delete(device)
      if (!wasReported && !link.mayHaveLostReports) return

      // If the echo was lost, the next catch-up must not mistake this state for a change.
      if (!wasReported) this.#recordObservedState(device, state)
      this.reconcile(device)
    }
    const slot = { entity: node.entity, device }
    sendDeviceState(this.options, slot, state, {
      onDelivered: () => link.afterQueuedReports(onMarker),
    })
  }

  #knownSharedSwitches(): string[] {
    return this.#ledger.keys().filter((device) => this.options.filter.isSharedSwitch(device))
  }
}

function reportedStateOf(device: string, { value }: Report): DeviceState {
  const hasCallEnded = value === 'NOT_INUSE' && perCallDevicePattern.test(device)
  return hasCallEnded ? noState : (value as DeviceState)
}
