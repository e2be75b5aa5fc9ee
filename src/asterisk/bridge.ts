/**
 * Connects a node with the local Asterisk: its own states become entries of this node, and it is
 * told the entries of all others.
 */
import { every, systemClock, type Cancel, type Clock, type Log } from '../cluster/environment.ts'
import { dockerAddresses } from '../cluster/network/identity.ts'
import { wanTimeoutRangeMs } from '../cluster/membership/liveness/timeouts.ts'
import type { Node } from '../cluster/node.ts'
import type { MemberView } from '../cluster/views.ts'
import type { DeviceState } from '../model/device-state.ts'
import type { EntityId } from '../model/entity-id.ts'
import { matcher } from '../model/name.ts'
import { Devices } from './devices.ts'
import { Journal } from './journal.ts'
import { Link, retryMs } from './link.ts'
import { systemFiles, systemUdp, type Files, type Udp } from './machine.ts'
import { Mailboxes } from './mailboxes.ts'
import { linkStates, type LinkState } from './report.ts'
import { addressText, type AsteriskSettings } from './settings.ts'
import { SipSocket } from './sip-socket.ts'
import { headerOf, type SipHeaders, type SipRequest, type SipResponse } from './sip.ts'
import { eventPackages, parseStateMessage, type EventPackage } from './state-message.ts'
import { Switches } from './switches.ts'

/** After this silence, Asterisk is asked for a sign of life. */
const probeMs = 1000
/**
 * After this one it is gone, if its port is closed. An overloaded Asterisk ignores everything for
 * seconds, and its calls go on.
 */
const goneMs = 3000
const hungMs = 30_000
/**
 * Between two looks at the time. After a longer pause this process stood still, and heard nothing
 * therefore.
 */
const tickMs = 500
const stoodStillMs = 2000

/**
 * Asterisk repeats each publication within its lifetime. After so many lifetimes without one it has
 * lost them, and is asked again.
 */
const lifetimesMax = 2.5

/**
 * A node that starts switches off no lamp in Asterisk until it has joined, within these times.
 * Servers behind slow links need long.
 */
const settleMs = { least: 5000, most: 2 * wanTimeoutRangeMs.max }

/** After this time the other servers have dropped the states of a node that announced a restart. */
const savedMaxMs = 60_000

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

type Problem =
  | 'silent'
  | 'mute'
  | 'entity'
  | 'journal'
  | 'dialplan'
  | 'difference'
  | 'follow'
  | EventPackage

/**
 * Watches whether Asterisk is there, and passes its requests to the link of their event package.
 */
export class Bridge {
  readonly #options: BridgeOptions
  readonly #clock: Clock
  readonly #files: Files
  readonly #socket: SipSocket
  readonly #journals: Readonly<
    Record<'told' | 'steered' | 'counted' | 'switched' | 'entities', Journal>
  >
  readonly #links: Readonly<Record<EventPackage, Link>>
  readonly #devices: Devices
  readonly #mailboxes: Mailboxes
  readonly #switches: Switches
  readonly #problems = new Map<Problem, string>()
  /** The problems whose beginning is in the log. */
  readonly #logged = new Set<string>()
  /** The endings of the journals that cannot be written. */
  readonly #failingJournals = new Set<string>()
  /** The entity ID of Asterisk, known from its first report. */
  #entity: EntityId | undefined
  /** The one that the node has without Asterisk. */
  #ownEntity: EntityId = ''
  /** Entity IDs that the Asterisk of another server can have too. The node does not take them. */
  readonly #sharedEntities = dockerAddresses()
  #heardMs = 0
  /** When Asterisk must have published again. */
  #dueMs = Number.POSITIVE_INFINITY
  #tickedMs = 0
  #isConnected = false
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
    } = options
    this.#options = options
    this.#clock = clock
    this.#files = files
    const socket = (this.#socket = new SipSocket({
      listen: settings.sipListen,
      peer: settings.asterisk,
      udp,
      clock,
      log,
      heard: () => this.#heard(),
      serve: (request) => this.#serve(request),
    }))
    const journal = (ending: string): Journal =>
      new Journal({
        path: this.#path(ending),
        files,
        failed: (error) => this.#noteJournal(ending, error),
      })
    this.#journals = {
      told: journal(''),
      steered: journal('.steered'),
      counted: journal('.counted'),
      switched: journal('.switched'),
      entities: journal('.entities'),
    }
    const link = (event: EventPackage): Link =>
      new Link({
        socket,
        event,
        uri: `sip:${settings.name}@${addressText(settings.asterisk)}`,
        credentials: settings.credentials,
        clock,
        entity: () => this.#entity ?? node.entity,
        refused: (response) => this.#setProblem(event, response && this.#refusal(response)),
      })
    this.#links = {
      'asterisk-devicestate': link('asterisk-devicestate'),
      'asterisk-mwi': link('asterisk-mwi'),
    }
    const shared = {
      node,
      settings,
      clock,
      log,
      isLatest: matcher(...latestDevices),
      ...this.#journals,
    }
    const setProblem = (problem: Problem, sentence: string | undefined): void =>
      this.#setProblem(problem, sentence)
    this.#switches = new Switches({
      ...shared,
      socket,
      link: this.#links['asterisk-devicestate'],
      setProblem,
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
    await this.#resumeEntity()
    await Promise.all([
      this.#devices.load(await this.#takeSaved()),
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
    this.#setProblem('follow', this.#switches.obstacle)
    this.#links['asterisk-devicestate'].start(this.#devices)
    this.#links['asterisk-mwi'].start(this.#mailboxes)
    this.#heardMs = this.#tickedMs = this.#clock.now()
    const startedAt = this.#clock.now()
    const settle = (): void => {
      if (!this.#options.node.hasJoined() && this.#clock.now() < startedAt + settleMs.most)
        return void this.#timers.push(this.#clock.after(tickMs, settle))
      for (const part of this.#parts) part.settle()
    }
    const retry = (): void => Object.values(this.#journals).forEach((journal) => journal.retry())
    this.#timers = [
      every(this.#clock, tickMs, () => void this.#tick()),
      every(this.#clock, retryMs, retry),
      this.#clock.after(settleMs.least, settle),
    ]
  }

  /**
   * Withdraws from Asterisk what it was told, so that no lamp stays on. Before a planned restart,
   * with `returns`, it leaves everything as it is: the next start withdraws what is not true any
   * more.
   */
  async stop({ returns = false }: { readonly returns?: boolean } = {}): Promise<void> {
    if (!returns) await this.#devices.withdrawAll()
    for (const cancel of this.#timers.splice(0)) cancel()
    for (const part of this.#parts) part.stop()
    for (const link of this.#allLinks) link.stop()
    this.#socket.close()
    if (returns && this.#options.node.status === 'running') await this.#save()
    await Promise.all(Object.values(this.#journals).map((journal) => journal.close()))
  }

  status(): BridgeStatus {
    const { mode, sipListen } = this.#options.settings
    const isInState = (state: LinkState): boolean =>
      this.#allLinks.some((link) => link.state === state)
    return {
      mode,
      asterisk: this.#place,
      sipListen: addressText(sipListen),
      connected: this.#isConnected,
      link: this.#isConnected ? linkStates.find(isInState)! : 'absent',
      roundTrip: this.#links['asterisk-devicestate'].hasRoundTrip,
      standby: this.#isStandby,
      entity: this.#entity ?? null,
      devices: this.#isConnected ? this.#devices.count : 0,
      devicesTold: this.#journals.told.size,
      waiting: this.#sum(({ publisher }) => publisher.pending),
      problems: this.#sentences,
    }
  }

  /** Numbers for metrics, by name. */
  counts(): Readonly<Record<string, number>> {
    return {
      asterisk_problems: this.#sentences.length,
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

  // A planned restart

  #path(ending: string): string | undefined {
    const { journalFile } = this.#options
    return journalFile === undefined ? undefined : journalFile + ending
  }

  /** Keeps the own states of Asterisk, which can take some seconds to report them again. */
  async #save(): Promise<void> {
    const path = this.#path('.own')
    if (path === undefined) return
    const saved = JSON.stringify({
      time: this.#clock.wallMs(),
      devices: [...this.#devices.published],
    })
    await this.#files
      .replace(path, saved)
      .catch(({ message }: Error) => this.#options.log.warn(`asterisk: ${message}`))
  }

  async #takeSaved(): Promise<readonly (readonly [string, DeviceState])[]> {
    const path = this.#path('.own')
    try {
      const text = path && (await this.#files.read(path))
      if (path === undefined || text === undefined) return []
      await this.#files.remove(path)
      const { time, devices } = JSON.parse(text) as {
        time: number
        devices: [string, DeviceState][]
      }
      return this.#clock.wallMs() - time > savedMaxMs ? [] : [...new Map(devices)]
    } catch (error) {
      this.#options.log.debug(
        `asterisk: no states of a planned restart: ${(error as Error).message}`,
      )
      return []
    }
  }

  // Whether Asterisk answers

  #heard(): void {
    this.#heardMs = this.#clock.now()
    if (this.#isConnected) return
    this.#isConnected = true
    this.#options.node.standBy(false)
    this.#setProblem('silent', undefined)
    this.#options.log.info(`asterisk: connected with the Asterisk at ${this.#place}`)
  }

  async #tick(): Promise<void> {
    const now = this.#clock.now()
    const pausedMs = now - this.#tickedMs
    this.#tickedMs = now
    if (pausedMs > stoodStillMs) this.#heardMs = now
    // Asterisk gives up a report that is not answered for about as long.
    if (this.#isConnected && (now > this.#dueMs || pausedMs > hungMs)) {
      this.#dueMs = Number.POSITIVE_INFINITY
      for (const link of this.#allLinks) link.catchUp()
    }
    const silentMs = now - this.#heardMs
    for (const link of this.#allLinks) link.tick(silentMs < 2 * probeMs && pausedMs <= stoodStillMs)
    const isMute =
      this.#entity === undefined && this.#links['asterisk-devicestate'].state === 'in step'
    const mute = `Asterisk at ${this.#place} accepts states, but reports none: run "lampfield asterisk setup", which names the cause.`
    this.#setProblem('mute', isMute ? mute : undefined)
    if (silentMs < probeMs) return
    // An Asterisk without the configuration logs each request, so it gets no more than the repeated
    // question.
    const link = this.#allLinks.find(({ state }) => state !== 'refused')
    if (this.#socket.pending === 0) link?.probe()
    const isRefused = eventPackages.some((event) => this.#problems.has(event))
    if (this.#problems.has('silent') || silentMs < (isRefused ? goneMs + retryMs : goneMs)) return
    const heardMs = this.#heardMs
    // A suspended link asks nothing, so silence means nothing.
    const isHung = silentMs >= hungMs && !this.#problems.has('entity')
    const isOver = !this.#isConnected || isHung || (await this.#socket.isPeerClosed())
    if (
      isOver &&
      heardMs === this.#heardMs &&
      !this.#problems.has('silent') &&
      this.#timers.length > 0
    )
      this.#gone()
  }

  #gone(): void {
    this.#isConnected = false
    this.#options.node.standBy(true)
    this.#dueMs = Number.POSITIVE_INFINITY
    for (const event of eventPackages) this.#setProblem(event, undefined)
    this.#setProblem(
      'silent',
      `Asterisk does not answer at ${this.#place}. If it runs, its pjsip transport has another address: ` +
        `run "lampfield asterisk setup", which asks Asterisk for it.`,
    )
    // An Asterisk with another port says so again when it starts.
    this.#socket.peer = this.#options.settings.asterisk
    for (const link of this.#allLinks) link.lose()
  }

  // Requests of Asterisk

  /**
   * Each request is answered with 200, because Asterisk discards a state that is refused. Each
   * state is complete, so any tag is right.
   */
  #serve(request: SipRequest): { readonly status: number; readonly headers: SipHeaders } {
    const { method } = request
    if (method === 'MESSAGE') this.#switches.answered(request.body)
    if (method !== 'PUBLISH')
      return {
        status: /^(MESSAGE|OPTIONS)$/.test(method) ? 200 : 405,
        headers: [['allow', 'PUBLISH, MESSAGE, OPTIONS']],
      }
    const lifetimeS = Number(headerOf(request, 'expires')) || 3600
    this.#dueMs = this.#clock.now() + lifetimesMax * 1000 * lifetimeS
    const event = eventPackages.find((name) => name === headerOf(request, 'event'))
    if (event === undefined)
      return { status: 489, headers: [['allow-events', eventPackages.join(', ')]] }
    const message = request.body === '' ? undefined : parseStateMessage(request.body)
    const link = this.#links[event]
    const isOwn = message !== undefined && this.#isEntity(message.eid)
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

  /**
   * Continues with the entity ID that the node last took from Asterisk, which on a standby does not
   * run. A copy of this disk on another machine has another ID of its own, and so finds none.
   */
  async #resumeEntity(): Promise<void> {
    const { node, entityFixed = false } = this.#options
    await this.#journals.entities.load()
    this.#ownEntity = node.entity
    const taken = this.#journals.entities.get(node.entity) ?? ''
    if (!entityFixed && /^([0-9a-f]{2}:){5}[0-9a-f]{2}$/.test(taken)) await node.useEntity(taken)
  }

  /**
   * Whether Asterisk and this node are the same server. A node without a chosen entity ID takes
   * that of Asterisk.
   */
  #isEntity(entity: EntityId): boolean {
    const { node, entityFixed = false, log } = this.#options
    const wasWaiting = this.#tellingEntity === undefined
    this.#entity = entity
    const isOther = entity !== node.entity && !this.#sharedEntities.includes(entity)
    if (isOther && !entityFixed) {
      log.info(`asterisk: this node takes the entity ID of its Asterisk, ${entity}`)
      void node.useEntity(entity)
      this.#journals.entities.set(this.#ownEntity, entity)
    }
    if (!isOther || !entityFixed) {
      this.#setProblem('entity', undefined)
      if (wasWaiting) this.#devices.accepted()
      return true
    }
    this.#setProblem(
      'entity',
      `Asterisk has the entity ID ${entity} and this node has ${node.entity}, so they exchange nothing: remove entity_id from ` +
        `lampfield.conf, or set "entityid = ${node.entity}" in asterisk.conf and restart Asterisk.`,
    )
    return false
  }

  /**
   * In a container, only a report shows which entity ID Asterisk takes for its own. One that has
   * caught up without any has no states.
   */
  get #tellingEntity(): EntityId | undefined {
    const canWait =
      this.#sharedEntities.length > 0 && this.#links['asterisk-devicestate'].state !== 'in step'
    return this.#entity ?? (canWait ? undefined : this.#options.node.entity)
  }

  // Problems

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

  /** If no Asterisk of a pair runs, both nodes have a problem. */
  get #isStandby(): boolean {
    const { node } = this.#options
    const isActiveTwin = ({ entity, status, facts }: MemberView): boolean =>
      entity === node.entity && status === 'alive' && facts['asterisk'] === 'connected'
    return !this.#isConnected && node.status === 'running' && node.members().some(isActiveTwin)
  }

  /** Both links usually have the same problem. */
  get #sentences(): string[] {
    const problems = [...this.#problems].filter(
      ([problem]) => problem !== 'silent' || !this.#isStandby,
    )
    return [...new Set(problems.map(([, sentence]) => sentence))]
  }

  /**
   * All journals share a disk. So they have one problem, from the first failure until all are
   * written again.
   */
  #noteJournal(ending: string, error: Error | undefined): void {
    if (error === undefined) this.#failingJournals.delete(ending)
    else this.#failingJournals.add(ending)

    if (this.#failingJournals.size === 0) this.#setProblem('journal', undefined)
    else if (error !== undefined && !this.#problems.has('journal')) {
      this.#setProblem(
        'journal',
        `After a crash of this node, lamps may stay on in Asterisk: ${error.message}.`,
      )
    }
  }

  /** Logs a problem when it begins and when it ends. */
  #setProblem(problem: Problem, sentence: string | undefined): void {
    const { log } = this.#options
    const before = this.#problems.get(problem)
    if (sentence === before) return
    if (sentence === undefined) this.#problems.delete(problem)
    else this.#problems.set(problem, sentence)

    const present = this.#sentences
    if (before !== undefined && !present.includes(before) && this.#logged.delete(before)) {
      log.info(`asterisk: This is over: ${before}`)
    }
    if (sentence !== undefined && present.includes(sentence) && !this.#logged.has(sentence)) {
      this.#logged.add(sentence)
      log.warn(`asterisk: ${sentence}`)
    }
  }
}
