/**
 * The reconciler of device states. Asterisk has a state of each device for each server, and
 * combines them as the cluster does. This file routes each event to the states of this server or to
 * those of the others.
 */
import { pause, type Clock, type Log } from '../../cluster/environment.ts'
import type { Node } from '../../cluster/node.ts'
import type { NightMode } from '../astdb/night-mode.ts'
import type { Identity } from '../link/identity.ts'
import type { Link } from '../link/link.ts'
import { ClusterChannel } from '../reconciler/cluster-channel.ts'
import type { Reconciler } from '../reconciler/reconciler.ts'
import type { Report } from '../reconciler/report.ts'
import type { AsteriskSettings } from '../settings.ts'
import type { Store } from '../storage/store.ts'
import { DeviceFilter, noState, type DeviceContext } from './device-context.ts'
import { LocalDevices } from './local-devices.ts'
import { RemoteDevices } from './remote-devices.ts'

/** A stop looks at this interval whether Asterisk has accepted the withdrawals. */
const withdrawalPollMs = 10

export interface DevicesOptions {
  readonly node: Node
  readonly settings: AsteriskSettings
  /** Whether a device has the reducer `latest`. */
  readonly isLatest: (device: string) => boolean
  readonly link: Link
  readonly identity: Identity
  readonly nightMode: NightMode
  readonly store: Store
  readonly clock: Clock
  readonly log: Log
}

export class Devices implements Reconciler {
  readonly #context: DevicesOptions & DeviceContext
  readonly #local: LocalDevices
  readonly #remote: RemoteDevices

  constructor(options: DevicesOptions) {
    const { node, settings, isLatest, store, log } = options
    this.#context = {
      ...options,
      cluster: new ClusterChannel(node, 'device_state', log),
      filter: new DeviceFilter(settings, isLatest),
      sentStates: store.sentStates,
    }
    this.#local = new LocalDevices({ ...this.#context, journal: store.devices })
    this.#remote = new RemoteDevices(this.#context)
  }

  /** The number of devices that Asterisk reports. */
  get count(): number {
    return this.#local.count
  }

  async restore(): Promise<void> {
    this.#local.restore(await this.#context.store.savedStates.consume())
  }

  saveForRestart(): Promise<void> {
    return this.#context.store.savedStates.save(this.#local.snapshot())
  }

  start(): void {
    const { node, cluster, filter } = this.#context
    cluster.watch({
      onEntry: (device, entity, state = noState) => {
        if (filter.isSharedSwitch(device)) this.#local.reconcile(device)
        else if (entity === node.entity) this.#local.onOwnEntry(device)
        else if (filter.isSent(device)) this.#remote.send({ entity, device }, state)
      },
      onChange: (device) => {
        if (filter.isSharedSwitch(device)) this.#local.reconcile(device)
      },
    })
  }

  onJoined(): void {
    this.#context.cluster.hasJoined = true
    this.#remote.withdrawStale()
    this.#local.onJoined()
  }

  /** Stops, and withdraws from Asterisk all states but those of shared switches. */
  async withdrawAll(timeoutMs: number): Promise<void> {
    const { node, sentStates, link, clock, log } = this.#context
    this.stop()
    for (const slot of sentStates.list()) {
      if (slot.entity === node.entity) this.#local.expectWithdrawal(slot.device)
      this.#remote.withdraw(slot)
    }

    const deadline = clock.now() + timeoutMs
    while (link.publisher.pendingCount > 0 && clock.now() < deadline) {
      await pause(clock, withdrawalPollMs)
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
    this.#local.onAsteriskRestart()
  }

  onAsteriskReady(): void {
    this.#remote.resync()
  }

  onReport(device: string, report: Report): void {
    this.#local.onReport(device, report)
  }

  onCaughtUp(reported: ReadonlySet<string>): void {
    // Without any report, the entity ID of Asterisk was uncertain until now.
    if (reported.size === 0) this.#remote.resync()
    this.#local.onCaughtUp(reported)
  }

  onAsteriskLost(): void {
    this.#local.onAsteriskLost()
  }
}
