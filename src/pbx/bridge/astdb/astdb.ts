/**
 * Keeps selected keys of AstDB the same on all servers, because FreePBX routes calls by these keys.
 * This file connects the two classes that do the work: `NightMode` for day/night switches, and
 * `UserKeyReconciler` for user features such as call forwarding. They share one request queue and
 * one polling timer.
 */
import type { Cancel } from '../../../engine/basics/abort.ts'
import { every, type Clock } from '../../../engine/basics/clock.ts'
import type { Log } from '../../../engine/basics/log.ts'
import type { Node } from '../../../engine/node/node.ts'
import { findFeaturesByName } from '../../states/user-features.ts'
import type { Link } from '../link/link.ts'
import type { ProblemTracker } from '../problems.ts'
import { ClusterChannel } from '../reconciler/cluster-channel.ts'
import type { Ledger } from '../reconciler/ledger.ts'
import type { Reconciler } from '../reconciler/reconciler.ts'
import type { Report } from '../reconciler/report.ts'
import type { Spare } from '../reconciler/spare.ts'
import type { AsteriskSettings } from '../settings.ts'
import type { DialplanClient } from './dialplan-client.ts'
import { dialplanFeaturesOf } from './keys.ts'
import { MismatchTracker } from './mismatches.ts'
import { NightMode } from './night-mode.ts'
import { Poller } from './poller.ts'
import { RequestQueue } from './request-queue.ts'
import { UserKeyReconciler } from './user-keys.ts'

/**
 * Interval between polls of AstDB. Asterisk does not report changes to an AstDB key, only to the
 * lamp that belongs to the key. Polling finds keys that changed while the lamp did not.
 */
const pollIntervalMs = 10_000

export interface AstDbReconcilerOptions {
  readonly node: Node
  readonly settings: AsteriskSettings
  /** Returns whether a device uses the `latest` reducer. */
  readonly isLatest: (device: string) => boolean
  /** The link for device states, on which Asterisk reports the lamp of each replicated key. */
  readonly link: Link
  readonly dialplan: DialplanClient
  readonly ledger: Ledger
  readonly spare: Spare
  readonly problems: ProblemTracker
  readonly clock: Clock
  readonly log: Log
}

export class AstDbReconciler implements Reconciler {
  readonly nightMode: NightMode
  readonly #cluster: ClusterChannel<'shared_db'>
  readonly #queue: RequestQueue
  readonly #poller: Poller
  readonly #mismatches: MismatchTracker
  readonly #userKeyReconciler: UserKeyReconciler
  #cancelPolls: Cancel | undefined

  constructor(private readonly options: AstDbReconcilerOptions) {
    const { node, link, dialplan, spare, problems, clock, log } = options
    this.#cluster = new ClusterChannel(node, 'shared_db', log, { spare })
    this.#queue = new RequestQueue(link, clock)
    this.#poller = new Poller(dialplan)
    this.#mismatches = new MismatchTracker(problems, clock)

    const sharedDeps = { ...options, queue: this.#queue, mismatches: this.#mismatches }
    this.nightMode = new NightMode(sharedDeps)
    this.#userKeyReconciler = new UserKeyReconciler({
      ...sharedDeps,
      features: dialplanFeaturesOf(options.settings),
      cluster: this.#cluster,
      poller: this.#poller,
    })
  }

  restore(): void {
    this.options.ledger.restore(this.options.log)
  }

  start(): void {
    const reconcile = (key: string): void => this.#userKeyReconciler.reconcile(key)
    this.#cluster.watch({ onEntry: reconcile, onChange: reconcile })
    this.#cancelPolls = every(this.options.clock, pollIntervalMs, () => this.#poll())
    this.#reportInsecureFeatures()
  }

  onJoined(): void {
    this.#cluster.hasJoined = true
    for (const key of this.options.ledger.keys()) this.#userKeyReconciler.reconcile(key)
  }

  stop(): void {
    this.#cluster.close()
    this.#cancelPolls?.()
    this.#poller.stop()
    this.#mismatches.clearAll()
    this.#queue.stop()
  }

  onAsteriskRestart(): void {
    this.#queue.dropCurrent()
    this.#userKeyReconciler.onAsteriskRestart()
  }

  onReport(device: string, report: Report): void {
    this.#userKeyReconciler.onLampReport(device, report)
  }

  onCaughtUp(): void {
    this.#queue.requeueCurrent()
    this.#mismatches.clearAll()
    this.#userKeyReconciler.onCaughtUp()
    this.#queue.sendNext()
  }

  #poll(): void {
    if (!this.options.link.isInStep) return
    this.nightMode.rewriteAll()
    this.#userKeyReconciler.poll()
  }

  #reportInsecureFeatures(): void {
    const { settings, problems } = this.options
    if (dialplanFeaturesOf(settings).length === findFeaturesByName(settings.follow).length) return

    problems.raise('insecure-feature', {
      message:
        'Call forwarding is not replicated. It sends calls to any number, so it needs a SIP password.',
      remedy: 'Run "lampfield asterisk setup".',
    })
  }
}
