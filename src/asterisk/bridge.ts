/**
 * Connects a node with the local Asterisk: its own states become entries of this node, and it is
 * told the entries of all others.
 */
import { every, systemClock, type Cancel, type Clock, type Log } from '../cluster/environment.ts'
import { wanTimeoutRangeMs } from '../cluster/membership/liveness/timeouts.ts'
import type { Node } from '../cluster/node.ts'
import type { EntityId } from '../model/entity-id.ts'
import { matcher } from '../model/name.ts'
import { Devices } from './state/devices.ts'
import { Identity } from './link/identity.ts'
import { Journal } from './storage/journal.ts'
import { Link, retryMs } from './link/link.ts'
import { systemFiles, systemUdp, type Files, type Udp } from './sip/udp.ts'
import { Mailboxes } from './state/mailboxes.ts'
import { Problems, type ProblemEvent } from './problems.ts'
import { linkStates, type LinkState } from './reconciler/report.ts'
import { SavedStates } from './storage/saved-states.ts'
import { addressText, type AsteriskSettings } from './settings.ts'
import { SipSocket } from './sip/socket.ts'
import { headerOf, type SipHeaders, type SipRequest, type SipResponse } from './sip/message.ts'
import {
  eventPackages,
  parseStateMessage,
  type EventPackage,
  type StateMessage,
} from './link/state-message.ts'
import { Switches } from './astdb/user-keys.ts'
import { Watchdog } from './link/watchdog.ts'

/**
 * A node that starts switches off no lamp in Asterisk until it has joined, within these times.
 * Servers behind slow links need long.
 */
const settleMs = { least: 5000, most: 2 * wanTimeoutRangeMs.max }
/** A starting bridge polls this often whether its node has joined. */
const joinPollMs = 500

export interface BridgeOptions {
  readonly node: Node
  readonly settings: AsteriskSettings
  /**
   * Where the names of the states that Asterisk was told are kept. Further files begin with this
   * path. Default: in memory.
   */
  readonly journalFile?: string
  /** Device patterns whose newest entry counts, as the node has them. */
  readonly latestDevices?: readonly string[]
  /** The user chose the entity ID of the node. Default: the node takes that of its Asterisk. */
  readonly entityFixed?: boolean
  /** Called when a problem of `status()` begins or ends. */
  readonly onProblem?: (event: ProblemEvent) => void
  readonly clock?: Clock
  readonly udp?: Udp
  readonly files?: Files
  readonly log: Log
}

/** Plain data that can be printed as JSON. */
export interface BridgeStatus {
  readonly mode: 'bridge' | 'observe'
  readonly asterisk: string
  readonly sipListen: string
  /** Whether Asterisk answers. */
  readonly connected: boolean
  /** Of devices and mailboxes, the state of the link that is behind. */
  readonly link: LinkState
  /** Whether a device state that the node gave to Asterisk came back: states flow both ways. */
  readonly roundTrip: boolean
  /**
   * Asterisk does not run here, but on another server with the same entity ID. This is no problem.
   */
  readonly standby: boolean
  /** The entity ID that Asterisk reports. Null before its first report. */
  readonly entity: EntityId | null
  /** Devices that Asterisk reports. */
  readonly devices: number
  /** Device states of other servers that Asterisk was told. */
  readonly devicesTold: number
  /** Values that Asterisk has not accepted yet. */
  readonly waiting: number
  /** What is wrong and what to do about it, as sentences. */
  readonly problems: readonly string[]
}

/** Connects the parts, and passes the requests of Asterisk to the link of their event package. */
export class Bridge {
  readonly #options: BridgeOptions
  readonly #clock: Clock
  readonly #socket: SipSocket
  readonly #journals: Readonly<
    Record<'told' | 'steered' | 'counted' | 'switched' | 'entities', Journal>
  >
  readonly #links: Readonly<Record<EventPackage, Link>>
  readonly #devices: Devices
  readonly #mailboxes: Mailboxes
  readonly #switches: Switches
  readonly #problems: Problems
  readonly #identity: Identity
  readonly #watchdog: Watchdog
  readonly #saved: SavedStates
  #timers: Cancel[] = []

  constructor(options: BridgeOptions) {
    const {
      node,
      settings,
      clock = systemClock,
      udp = systemUdp,
      files = systemFiles,
      log,
      latestDevices = [],
      entityFixed = false,
      journalFile,
    } = options
    this.#options = options
    this.#clock = clock

    const problems = new Problems(log, () => this.#watchdog.isStandby, options.onProblem)
    this.#problems = problems

    const socket = new SipSocket({
      listen: settings.sipListen,
      peer: settings.asterisk,
      udp,
      clock,
      log,
      heard: () => this.#watchdog.onDatagram(),
      serve: (request) => this.#serve(request),
    })
    this.#socket = socket

    const pathOf = (ending: string): string | undefined =>
      journalFile === undefined ? undefined : journalFile + ending
    const journal = (ending: string): Journal =>
      new Journal({
        path: pathOf(ending),
        files,
        failed: (error) => problems.noteJournal(ending, error),
      })
    this.#journals = {
      told: journal(''),
      steered: journal('.steered'),
      counted: journal('.counted'),
      switched: journal('.switched'),
      entities: journal('.entities'),
    }
    this.#saved = new SavedStates(pathOf('.own'), files, clock, log)

    const identity = new Identity({
      node,
      isFixed: entityFixed,
      journal: this.#journals.entities,
      problems,
      log,
    })
    this.#identity = identity

    const link = (event: EventPackage): Link =>
      new Link({
        socket,
        event,
        uri: `sip:${settings.name}@${addressText(settings.asterisk)}`,
        credentials: settings.credentials,
        clock,
        entity: () => identity.reported ?? node.entity,
        refused: (response) => problems.set(event, response && this.#refusal(response)),
      })
    this.#links = {
      'asterisk-devicestate': link('asterisk-devicestate'),
      'asterisk-mwi': link('asterisk-mwi'),
    }
    this.#watchdog = new Watchdog({
      node,
      settings,
      socket,
      links: this.#links,
      identity,
      problems,
      clock,
      log,
    })

    const shared = {
      node,
      settings,
      clock,
      log,
      isLatest: matcher(...latestDevices),
      ...this.#journals,
    }
    this.#switches = new Switches({
      ...shared,
      socket,
      link: this.#links['asterisk-devicestate'],
      problems,
    })
    this.#devices = new Devices({
      ...shared,
      link: this.#links['asterisk-devicestate'],
      entity: () => this.#tellingEntity,
      switches: this.#switches,
    })
    this.#mailboxes = new Mailboxes({ ...shared, link: this.#links['asterisk-mwi'] })
  }

  /**
   * Publishes what Asterisk reported before a planned restart, and begins to listen. Call it in
   * `prepare` of the node's start, so that others hear of the node and of its states at the same
   * time.
   */
  async prepare(): Promise<void> {
    this.#options.node.standBy(true)
    await this.#identity.resume()
    await Promise.all([
      this.#devices.load(await this.#saved.take()),
      this.#mailboxes.load(),
      this.#switches.load(),
    ])
    await this.#socket.open()
  }

  /**
   * Asks Asterisk for its states, and begins to tell it those of other servers. Call it when the
   * node runs.
   */
  start(): void {
    for (const part of this.#parts) part.start()
    this.#problems.set('follow', this.#switches.obstacle)
    this.#links['asterisk-devicestate'].start(this.#devices)
    this.#links['asterisk-mwi'].start(this.#mailboxes)
    this.#watchdog.start()

    const deadlineMs = this.#clock.now() + settleMs.most
    const settle = (): void => {
      const mustWait = !this.#options.node.hasJoined() && this.#clock.now() < deadlineMs
      if (mustWait) this.#timers.push(this.#clock.after(joinPollMs, settle))
      else for (const part of this.#parts) part.settle()
    }
    const retry = (): void => Object.values(this.#journals).forEach((journal) => journal.retry())
    this.#timers = [every(this.#clock, retryMs, retry), this.#clock.after(settleMs.least, settle)]
  }

  /**
   * Withdraws from Asterisk what it was told, so that no lamp stays on. Before a planned restart,
   * with `returns`, it leaves everything as it is: the next start withdraws what is not true any
   * more.
   */
  async stop({ returns = false }: { readonly returns?: boolean } = {}): Promise<void> {
    if (!returns) await this.#devices.withdrawAll()

    this.#watchdog.stop()
    for (const cancel of this.#timers.splice(0)) cancel()
    for (const part of this.#parts) part.stop()
    for (const link of this.#allLinks) link.stop()
    this.#socket.close()

    if (returns && this.#options.node.status === 'running') {
      await this.#saved.save([...this.#devices.published])
    }
    await Promise.all(Object.values(this.#journals).map((journal) => journal.close()))
  }

  status(): BridgeStatus {
    const { mode, sipListen } = this.#options.settings
    const { isConnected, isStandby } = this.#watchdog
    const isInState = (state: LinkState): boolean =>
      this.#allLinks.some((link) => link.state === state)
    return {
      mode,
      asterisk: this.#place,
      sipListen: addressText(sipListen),
      connected: isConnected,
      link: isConnected ? linkStates.find(isInState)! : 'absent',
      roundTrip: this.#links['asterisk-devicestate'].hasRoundTrip,
      standby: isStandby,
      entity: this.#identity.reported ?? null,
      devices: isConnected ? this.#devices.count : 0,
      devicesTold: this.#journals.told.size,
      waiting: this.#sum(({ publisher }) => publisher.pending),
      problems: this.#problems.sentences,
    }
  }

  /** Numbers for metrics, by name. */
  counts(): Readonly<Record<string, number>> {
    return {
      asterisk_problems: this.#problems.sentences.length,
      asterisk_received: this.#sum(({ received }) => received),
      asterisk_published: this.#sum(({ publisher }) => publisher.published),
      asterisk_malformed: this.#socket.malformed,
      asterisk_refused: this.#socket.refused,
    }
  }

  get #parts(): readonly [Devices, Mailboxes, Switches] {
    return [this.#devices, this.#mailboxes, this.#switches]
  }

  get #allLinks(): Link[] {
    return Object.values(this.#links)
  }

  #sum(count: (link: Link) => number): number {
    return this.#allLinks.reduce((sum, link) => sum + count(link), 0)
  }

  /** The address of Asterisk. */
  get #place(): string {
    return addressText(this.#socket.peer)
  }

  get #tellingEntity(): EntityId | undefined {
    return this.#identity.assumed(this.#links['asterisk-devicestate'].state)
  }

  /**
   * Each request is answered with 200, because Asterisk discards a state that is refused. Each
   * state is complete, so any tag is right.
   */
  #serve(request: SipRequest): { readonly status: number; readonly headers: SipHeaders } {
    const { method } = request
    if (method === 'MESSAGE') this.#switches.answered(request.body)
    if (method !== 'PUBLISH') {
      return {
        status: /^(MESSAGE|OPTIONS)$/.test(method) ? 200 : 405,
        headers: [['allow', 'PUBLISH, MESSAGE, OPTIONS']],
      }
    }

    const lifetimeS = Number(headerOf(request, 'expires')) || 3600
    this.#watchdog.onPublication(1000 * lifetimeS)

    const event = eventPackages.find((name) => name === headerOf(request, 'event'))
    if (event === undefined) {
      return { status: 489, headers: [['allow-events', eventPackages.join(', ')]] }
    }

    const message = request.body === '' ? undefined : parseStateMessage(request.body)
    const link = this.#links[event]
    const isOwn = message !== undefined && this.#acceptSender(message)
    if (headerOf(request, 'sip-if-match') === undefined) link.begin()
    if (this.#problems.has('entity')) for (const each of this.#allLinks) each.suspend()
    else if (isOwn) link.take(message)

    return {
      status: 200,
      headers: [
        ['sip-etag', 'lampfield'],
        ['expires', headerOf(request, 'expires') ?? '3600'],
      ],
    }
  }

  /** Returns whether a report is from the Asterisk of this server. */
  #acceptSender({ eid }: StateMessage): boolean {
    const wasWaiting = this.#tellingEntity === undefined
    const isOwn = this.#identity.accept(eid)
    if (isOwn && wasWaiting) this.#devices.accepted()
    return isOwn
  }

  #refusal({ status, reason }: SipResponse): string {
    const { node, settings } = this.#options
    const load = 'run "lampfield asterisk setup", which names the cause'
    const remedy =
      status === 489
        ? 'load its module res_pjsip_publish_asterisk.so. If Asterisk refuses to load it, there is no entity ID: ' +
          `set "entityid = ${node.entity}" in [options] of asterisk.conf, and restart Asterisk`
        : status === 401 && settings.credentials !== undefined
          ? `compare username and password in [asterisk] of lampfield.conf with its auth section, or ${load}`
          : load
    return `Asterisk at ${this.#place} refuses this node (${status} ${reason}): ${remedy}.`
  }
}
