/**
 * Connects a node with the local Asterisk. Three reconcilers (devices, mailboxes and AstDB) publish
 * the changes of Asterisk to the cluster, and send it those of the other servers. See `README.md`.
 */
import { every, systemClock, type Cancel, type Clock, type Log } from '../cluster/environment.ts'
import { wanTimeoutRangeMs } from '../cluster/membership/liveness/timeouts.ts'
import type { Node } from '../cluster/node.ts'
import { formatConditions, type Symptom } from '../model/condition.ts'
import type { EntityId } from '../model/entity-id.ts'
import { createGlobMatcher } from '../model/name.ts'
import { AstDbReconciler } from './astdb/astdb.ts'
import { DialplanClient } from './astdb/dialplan-client.ts'
import { AsteriskConnection } from './link/connection.ts'
import type { Link, LinkState } from './link/link.ts'
import { hasActivePartner, ProblemTracker } from './problems.ts'
import { Ledger } from './reconciler/ledger.ts'
import type { Reconciler } from './reconciler/reconciler.ts'
import { formatAddress, type AsteriskSettings } from './settings.ts'
import { systemUdp, type Udp } from './sip/udp.ts'
import { DeviceReconciler } from './state/devices.ts'
import { MailboxReconciler } from './state/mailboxes.ts'
import { systemFiles, type Files } from './storage/files.ts'
import { BridgeStore } from './storage/store.ts'

/** A starting bridge turns off no lamp until its node has joined. Across a WAN that takes long. */
const joinWaitTiming = { minMs: 5000, maxMs: 2 * wanTimeoutRangeMs.max, pollMs: 500 }
/** Failed writes to the disk are repeated at this interval. */
const diskRetryIntervalMs = 5000

export interface BridgeOptions {
  readonly node: Node
  readonly settings: AsteriskSettings
  /** The names of all files of the bridge begin with this path. Default: nothing is saved. */
  readonly journalFile?: string
  /** The patterns of the devices with the reducer `latest`, as the node has them. */
  readonly latestDevices?: readonly string[]
  /** The user chose the entity ID of the node. Default: the node adopts that of its Asterisk. */
  readonly entityFixed?: boolean
  readonly clock?: Clock
  readonly udp?: Udp
  readonly files?: Files
  readonly log: Log
}

interface BridgeStopOptions {
  readonly returns?: boolean
  /** How long Asterisk may take to accept the withdrawals. */
  readonly withdrawMs?: number
}

/** Plain data that can be printed as JSON. */
export interface BridgeStatus {
  readonly mode: 'bridge' | 'observe'
  readonly asterisk: string
  readonly sipListen: string
  /** Whether Asterisk responds. */
  readonly connected: boolean
  /** Devices and mailboxes have a link each. This is the state of the one that is behind. */
  readonly link: LinkState
  /** Whether a device state that the node sent to Asterisk came back: states flow both ways. */
  readonly roundTrip: boolean
  /**
   * Asterisk does not run here, but on another server with the same entity ID. This is no problem.
   */
  readonly standby: boolean
  /** The entity ID that Asterisk reports. Null before its first report. */
  readonly entity: EntityId | null
  /** Devices that Asterisk reports. */
  readonly devices: number
  /** Device states of other servers that were sent to Asterisk. */
  readonly devicesTold: number
  /** Values that Asterisk has not accepted yet. */
  readonly waiting: number
  /** What is wrong and what to do about it. */
  readonly problems: readonly string[]
}

export class Bridge {
  readonly #clock: Clock
  readonly #problems: ProblemTracker
  readonly #store: BridgeStore
  readonly #connection: AsteriskConnection
  readonly #dialplan: DialplanClient
  readonly #astDb: AstDbReconciler
  readonly #devices: DeviceReconciler
  readonly #mailboxes: MailboxReconciler
  /** The conditions when the stop began. In a shutdown, Asterisk stops at the same time. */
  #symptomsAtStop: readonly Symptom[] | undefined
  #cancelDiskRetries: Cancel | undefined
  #cancelJoinWait: Cancel | undefined

  constructor(private readonly options: BridgeOptions) {
    const { node, settings, log, latestDevices = [], entityFixed = false } = options
    const { clock = systemClock, udp = systemUdp, files = systemFiles } = options
    this.#clock = clock

    const problems = new ProblemTracker(node)
    const store = new BridgeStore({ path: options.journalFile, files, problems, clock, log })
    const isLatest = createGlobMatcher(...latestDevices)
    const sharedDeps = { node, settings, isLatest, store, problems, clock, log }
    this.#problems = problems
    this.#store = store
    node.monitorPlugins.rules.add(() => this.#collectSymptoms())

    this.#connection = new AsteriskConnection({ ...sharedDeps, udp, isEntityFixed: entityFixed })
    const { socket, identity, links } = this.#connection
    this.#dialplan = new DialplanClient(socket, settings)

    this.#astDb = new AstDbReconciler({
      ...sharedDeps,
      link: links['asterisk-devicestate'],
      dialplan: this.#dialplan,
      ledger: new Ledger(store.astDbJournal),
    })
    this.#devices = new DeviceReconciler({
      ...sharedDeps,
      link: links['asterisk-devicestate'],
      identity,
      nightMode: this.#astDb.nightMode,
    })
    this.#mailboxes = new MailboxReconciler({
      ...sharedDeps,
      link: links['asterisk-mwi'],
      ledger: new Ledger(store.mailboxJournal),
    })
  }

  /**
   * Publishes what Asterisk reported before a planned restart, and begins to listen. Call it in
   * `prepare` of the node's start, so that others learn of the node and of its states together.
   */
  async prepare(): Promise<void> {
    this.options.node.standBy(true)

    await this.#store.load()
    await this.#connection.identity.restore()
    await this.#devices.restore()
    this.#mailboxes.restore()
    this.#astDb.restore()

    await this.#connection.open((body) => this.#dialplan.onMessage(body))
  }

  /** Begins to exchange states with Asterisk. Call it when the node runs. */
  start(): void {
    for (const reconciler of this.#reconcilers) reconciler.start()
    this.#connection.start({
      'asterisk-devicestate': [this.#astDb, this.#devices],
      'asterisk-mwi': [this.#mailboxes],
    })

    this.#cancelDiskRetries = every(this.#clock, diskRetryIntervalMs, () =>
      this.#store.retryFailedWrites(),
    )
    this.#waitForJoin(joinWaitTiming.minMs, this.#clock.now() + joinWaitTiming.maxMs)
  }

  /**
   * Withdraws from Asterisk what it was sent, so that no lamp stays on. Before a planned restart,
   * with `returns`, it leaves everything as it is: the next start withdraws what is stale.
   */
  async stop({ returns = false, withdrawMs = 10_000 }: BridgeStopOptions = {}): Promise<void> {
    this.#symptomsAtStop = this.#collectSymptoms()
    if (!returns) await this.#devices.withdrawAll(withdrawMs)

    this.#cancelDiskRetries?.()
    this.#cancelJoinWait?.()
    for (const reconciler of this.#reconcilers) reconciler.stop()
    this.#connection.close()

    if (returns && this.options.node.status === 'running') await this.#devices.saveForRestart()
    await this.#store.close()
  }

  status(): BridgeStatus {
    const { node, settings } = this.options
    const { socket, identity, links, isConnected, state } = this.#connection
    return {
      mode: settings.mode,
      asterisk: formatAddress(socket.peer),
      sipListen: formatAddress(settings.sipListen),
      connected: isConnected,
      link: state,
      roundTrip: links['asterisk-devicestate'].hasRoundTrip,
      standby: !isConnected && hasActivePartner(node),
      entity: identity.reportedId ?? null,
      devices: isConnected ? this.#devices.count : 0,
      devicesTold: this.#store.sentStates.size,
      waiting: this.#sumOverLinks(({ publisher }) => publisher.pendingCount),
      problems: formatConditions(this.#problems.symptoms()),
    }
  }

  /** What the other servers learn of this Asterisk. With `booting`, its silence is no alarm yet. */
  memberMetadata(): Readonly<Record<string, string>> {
    if (this.#connection.isConnected) return { asterisk: 'connected' }

    const hasAsteriskAlarm = this.options.node.monitor
      .conditions()
      .some(({ kind, severity }) => kind === 'asterisk' && severity === 'alarm')
    return hasAsteriskAlarm ? { asterisk: 'silent' } : { asterisk: 'silent', booting: 'true' }
  }

  /** Numbers for metrics, by name. */
  counts(): Readonly<Record<string, number>> {
    const { dropped } = this.#connection.socket
    return {
      asterisk_problems: this.#problems.symptoms().length,
      asterisk_received: this.#sumOverLinks(({ reportCount }) => reportCount),
      asterisk_published: this.#sumOverLinks(({ publisher }) => publisher.deliveredCount),
      asterisk_malformed: dropped.malformed,
      asterisk_refused: dropped.foreign,
    }
  }

  #collectSymptoms(): readonly Symptom[] {
    if (this.#symptomsAtStop !== undefined) return this.#symptomsAtStop

    const symptoms = this.#problems.symptoms()
    const isAwaitingFirstResponse =
      !this.#connection.isConnected && !this.#problems.has('no-response')
    if (!isAwaitingFirstResponse || hasActivePartner(this.options.node)) return symptoms
    return [
      ...symptoms,
      { kind: 'asterisk', severity: 'pending', message: 'Asterisk has not responded yet.' },
    ]
  }

  get #reconcilers(): readonly Reconciler[] {
    return [this.#devices, this.#mailboxes, this.#astDb]
  }

  #waitForJoin(delayMs: number, deadline: number): void {
    this.#cancelJoinWait = this.#clock.after(delayMs, () => {
      const mustWait = !this.options.node.hasJoined() && this.#clock.now() < deadline
      if (mustWait) return this.#waitForJoin(joinWaitTiming.pollMs, deadline)
      for (const reconciler of this.#reconcilers) reconciler.onJoined()
    })
  }

  #sumOverLinks(countOf: (link: Link) => number): number {
    return Object.values(this.#connection.links).reduce((sum, link) => sum + countOf(link), 0)
  }
}
