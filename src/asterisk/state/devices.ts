/**
 * The reconciler of device states. Asterisk has a state of each device for each server, and
 * combines them as the cluster does. This file routes each event to the states of this server or to
 * those of the others.
 */
import { sleep, type Clock, type Log } from '../../cluster/environment.ts'
import type { Node } from '../../cluster/node.ts'
import type { NightMode } from '../astdb/night-mode.ts'
import type { EntityIdentity } from '../link/entity-identity.ts'
import type { Link } from '../link/link.ts'
import { ClusterChannel } from '../reconciler/cluster-channel.ts'
import type { Reconciler } from '../reconciler/reconciler.ts'
import type { Report } from '../reconciler/report.ts'
import type { AsteriskSettings } from '../settings.ts'
import type { BridgeStore } from '../storage/store.ts'
import { DeviceFilter, noState, type DeviceContext } from './device-context.ts'
import { LocalDevices } from './local-devices.ts'
import { RemoteDevices } from './remote-devices.ts'

/** A stop looks at this interval whether Asterisk has accepted the withdrawals. */
const withdrawalPollIntervalMs = 10

export interface DeviceReconcilerOptions {
  readonly node: Node
  readonly settings: AsteriskSettings
  /** Whether a device has the reducer `latest`. */
  readonly isLatest: (device: string) => boolean
  readonly link: Link
  readonly identity: EntityIdentity
  readonly nightMode: NightMode
  readonly store: BridgeStore
  readonly clock: Clock
  readonly log: Log
}

export class DeviceReconciler implements Reconciler {
  readonly #context: DeviceReconcilerOptions & DeviceContext
  readonly #localDevices: LocalDevices
  readonly #remoteDevices: RemoteDevices

  constructor(options: DeviceReconcilerOptions) {
    const { node, settings, isLatest, store, log } = options
    this.#context = {
      ...options,
      cluster: new ClusterChannel(node, 'device_state', log),
      filter: new DeviceFilter(settings, isLatest),
      sentStates: store.sentStates,
    }
    this.#localDevices = new LocalDevices({ ...this.#context, journal: store.deviceJournal })
    this.#remoteDevices = new RemoteDevices(this.#context)
  }

  /** The number of devices that Asterisk reports. */
  get count(): number {
    return this.#localDevices.count
  }

  async restore(): Promise<void> {
    this.#localDevices.restore(await this.#context.store.savedStates.consume())
  }

  saveForRestart(): Promise<void> {
    return this.#context.store.savedStates.save(this.#localDevices.snapshot())
  }

  start(): void {
    const { node, cluster, filter } = this.#context
    cluster.watch({
      onEntry: (device, entity, state = noState) => {
        if (filter.isSharedSwitch(device)) this.#localDevices.reconcile(device)
        else if (entity === node.entity) this.#localDevices.onOwnEntry(device)
        else if (filter.allowsOutbound(device)) this.#remoteDevices.send({ entity, device }, state)
      },
      onChange: (device) => {
        if (filter.isSharedSwitch(device)) this.#localDevices.reconcile(device)
      },
    })
  }

  onJoined(): void {
    this.#context.cluster.hasJoined = true
    this.#remoteDevices.withdrawStale()
    this.#localDevices.onJoined()
  }

  /** Stops, and withdraws from Asterisk all states but those of shared switches. */
  async withdrawAll(timeoutMs: number): Promise<void> {
    const { node, sentStates, link, clock, log } = this.#context
    this.stop()
    for (const slot of sentStates.list()) {
      if (slot.entity === node.entity) this.#localDevices.expectWithdrawal(slot.device)
      this.#remoteDevices.withdraw(slot)
    }

    const deadline = clock.now() + timeoutMs
    while (link.publisher.pendingCount > 0 && clock.now() < deadline) {
      await sleep(clock, withdrawalPollIntervalMs)
    }
    const { pendingCount } = link.publisher
    if (pendingCount > 0) {
      log.warn(`the stop cut off the withdrawal of ${pendingCount} device states from Asterisk`)
    }
  }

  stop(): void {
    this.#context.cluster.close()
  }

  onAsteriskRestart(): void {
    this.#localDevices.onAsteriskRestart()
  }

  onAsteriskReady(): void {
    this.#remoteDevices.resync()
  }

  onReport(device: string, report: Report): void {
    this.#localDevices.onReport(device, report)
  }

  onCaughtUp(reportedDevices: ReadonlySet<string>): void {
    // Without any report, the entity ID of Asterisk was uncertain until now.
    if (reportedDevices.size === 0) this.#remoteDevices.resync()
    this.#localDevices.onCaughtUp(reportedDevices)
  }

  onAsteriskLost(): void {
    this.#localDevices.onAsteriskLost()
  }
}
