import { every, systemClock, type Cancel, type Clock, type Log } from '../cluster/environment.ts'
import { dockerAddresses } from '../cluster/network/identity.ts'
import type { Node } from '../cluster/node.ts'
import type { EntityId } from '../model/entity-id.ts'
import { matcher } from '../model/name.ts'
import { Devices } from './devices.ts'
import { Journal } from './journal.ts'
import { Mailboxes } from './mailboxes.ts'
import { NightSwitches } from './night-switches.ts'
import { isPortClosed } from './port.ts'
import { Publication, Publisher, type PublicationOptions } from './publisher.ts'
import { addressText, type AsteriskSettings } from './settings.ts'
import { SipSocket } from './sip-socket.ts'
import { headerOf, type SipHeaders, type SipRequest, type SipResponse } from './sip.ts'
import { eventPackages, parseStateMessage, type EventPackage, type StateMessage } from './state-message.ts'

/** After this silence, Asterisk is asked for a sign of life. */
const probeMs = 1000
/** After this one it is gone, if its port is closed. An overloaded Asterisk ignores everything for seconds, and its calls go on. */
const goneMs = 3000
const hungMs = 30_000
/** Between two looks at the time. After a longer pause this process stood still, and heard nothing therefore. */
const tickMs = 500
const stoodStillMs = 2000

/** Asterisk is asked again after a refusal, since the user may have loaded its configuration. */
const retryMs = 5000

/** Asterisk repeats each publication within its lifetime. After so many lifetimes without one it has lost them, and is asked again. */
const lifetimesMax = 2.5

/** The tag of the first publication that an Asterisk process accepts. */
const firstTag = '0'

/** A message that Asterisk sent while no node was there is repeated within this time (timer T2 of RFC 3261, and a little more). */
const repeatMaxMs = 4500

/** A node that starts must find the others within this time. Until then it switches off no lamp in Asterisk. */
const settleMs = 5000

/** An Asterisk that starts has reported all its devices within this time, even with thousands of phones. */
const dumpMaxMs = 30_000

export interface BridgeOptions {
  readonly node: Node
  readonly settings: AsteriskSettings
  /** Where the names of the states that Asterisk was told are kept. Default: in memory. */
  readonly journalFile?: string
  /** Device patterns whose newest entry counts, as the node has them. */
  readonly latestDevices?: readonly string[]
  /** The user chose the entity ID of the node. Default: the node takes that of its Asterisk. */
  readonly entityFixed?: boolean
  readonly clock?: Clock
  readonly log: Log
}

/** Plain data that can be printed as JSON. */
export interface BridgeStatus {
  readonly mode: 'bridge' | 'observe'
  readonly asterisk: string
  readonly sipListen: string
  /** Whether Asterisk answers. */
  readonly connected: boolean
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

type Problem = 'silent' | 'refused' | 'entity' | 'journal'

/** Exchanges states with the local Asterisk: its own ones become entries of this node, and it is told the entries of all others. */
export class Bridge {
  readonly #options: BridgeOptions
  readonly #clock: Clock
  readonly #socket: SipSocket
  readonly #journal: Journal
  readonly #publishers: Readonly<Record<EventPackage, Publisher>>
  readonly #devices: Devices
  readonly #mailboxes: Mailboxes
  /** Requests for all states of Asterisk that it has not accepted yet, and pauses before the next one. */
  readonly #asks = new Map<EventPackage, Cancel>()
  /** The last question about mailboxes. */
  #question: Publication | undefined
  /** Asterisk ran before it had the configuration, so it reports its devices only when it is asked. */
  #wasRefused = false
  /** Asterisk has just started, and will ask for the devices of others. It has been told them already. */
  #hasBegun = false
  /** Event packages that Asterisk must be told as soon as that is possible. */
  readonly #due = new Set<EventPackage>()
  readonly #problems = new Map<Problem, string>()
  /** The entity ID of Asterisk, known from its first report. */
  #entity: EntityId | undefined
  /** Entity IDs that the Asterisk of another server can have too. The node does not take them. */
  readonly #sharedEntities = dockerAddresses()
  #isSettled = false
  #heardMs = 0
  /** When Asterisk must have published again. */
  #dueMs = Number.POSITIVE_INFINITY
  #tickedMs = 0
  #isConnected = false
  #isRunning = false
  #cancelTick: Cancel = () => {}
  #cancelSettle: Cancel = () => {}

  constructor(options: BridgeOptions) {
    const { node, settings, clock = systemClock, log, latestDevices = [] } = options
    this.#options = options
    this.#clock = clock
    this.#socket = new SipSocket({
      listen: settings.sipListen,
      peer: settings.asterisk,
      clock,
      log,
      heard: () => this.#heard(),
      serve: (request) => this.#serve(request),
    })
    this.#journal = new Journal(options.journalFile, ({ message }) =>
      this.#setProblem('journal', `After a crash of this node, lamps may stay on in Asterisk: ${message}.`),
    )
    // When Asterisk refuses a state, it is stopping, or its configuration was removed.
    const publisher = (event: EventPackage): Publisher =>
      new Publisher({ ...this.#publication(event), refused: () => this.#askLater(event, probeMs) })
    this.#publishers = { 'asterisk-devicestate': publisher('asterisk-devicestate'), 'asterisk-mwi': publisher('asterisk-mwi') }
    const shared = { node, settings, clock, log }
    this.#devices = new Devices({
      ...shared,
      journal: this.#journal,
      isLatest: matcher(...latestDevices),
      publisher: this.#publishers['asterisk-devicestate'],
      nightSwitches: new NightSwitches({ socket: this.#socket, settings, log }),
    })
    this.#mailboxes = new Mailboxes({ ...shared, publisher: this.#publishers['asterisk-mwi'] })
  }

  /**
   * Publishes what Asterisk reported before a planned restart, and asks it for its states. Call it in `prepare` of the node's start, so that
   * others hear of the node and of its states at the same time.
   */
  async prepare(): Promise<void> {
    await this.#journal.load()
    if (this.#ownFile !== undefined) await this.#devices.restore(this.#ownFile)
    await this.#socket.open()
    this.#heardMs = this.#tickedMs = this.#clock.now()
    this.#cancelTick = every(this.#clock, tickMs, () => void this.#tick())
    this.#askAll()
  }

  /** Begins to tell Asterisk the states of other servers. Call it when the node runs. */
  start(): void {
    this.#isRunning = true
    this.#devices.start()
    this.#mailboxes.start()
    this.#tellDue()
    this.#cancelSettle = this.#clock.after(settleMs, () => {
      this.#isSettled = true
      this.#tellDue()
      this.#devices.settle()
      this.#mailboxes.settle()
    })
  }

  /**
   * Withdraws from Asterisk what it was told, so that no lamp stays on. Before a planned restart, with `returns`, it leaves everything as it
   * is: the next start withdraws what is not true any more.
   */
  async stop({ returns = false }: { readonly returns?: boolean } = {}): Promise<void> {
    if (!returns) await this.#devices.withdrawAll()
    this.#devices.stop()
    this.#mailboxes.stop()
    this.#closePublishers()
    this.#cancelTick()
    this.#cancelSettle()
    for (const cancel of this.#asks.values()) cancel()
    this.#socket.close()
    if (returns && this.#ownFile !== undefined && this.#options.node.status === 'running') await this.#devices.save(this.#ownFile)
    await this.#journal.close()
  }

  status(): BridgeStatus {
    const { mode, sipListen } = this.#options.settings
    return {
      mode,
      asterisk: this.#place,
      sipListen: addressText(sipListen),
      connected: this.#isConnected,
      entity: this.#entity ?? null,
      devices: this.#devices.count,
      devicesTold: this.#journal.size,
      waiting: Object.values(this.#publishers).reduce((sum, { pending }) => sum + pending, 0),
      problems: [...this.#problems.values()],
    }
  }

  /** Numbers for metrics, by name. */
  counts(): Readonly<Record<string, number>> {
    return {
      asterisk_problems: this.#problems.size,
      asterisk_received: this.#devices.received + this.#mailboxes.received,
      asterisk_published: Object.values(this.#publishers).reduce((sum, { published }) => sum + published, 0),
      asterisk_malformed: this.#socket.malformed,
      asterisk_refused: this.#socket.refused,
    }
  }

  /** The address of Asterisk. */
  get #place(): string {
    return addressText(this.#socket.peer)
  }

  get #ownFile(): string | undefined {
    return this.#options.journalFile === undefined ? undefined : `${this.#options.journalFile}.own`
  }

  // Whether Asterisk answers

  #heard(): void {
    this.#heardMs = this.#clock.now()
    if (this.#isConnected) return
    this.#isConnected = true
    this.#setProblem('silent', undefined)
    this.#options.log.info(`asterisk: connected with the Asterisk at ${this.#place}`)
  }

  async #tick(): Promise<void> {
    const now = this.#clock.now()
    if (now - this.#tickedMs > stoodStillMs) this.#heardMs = now
    this.#tickedMs = now
    if (now > this.#dueMs) {
      this.#dueMs = Number.POSITIVE_INFINITY
      this.#askAll()
    }
    this.#devices.tick()
    const silentMs = now - this.#heardMs
    if (silentMs < probeMs) return
    // An Asterisk without the configuration logs each request, so it gets no more than the repeated question.
    const isRefused = this.#problems.has('refused')
    if (this.#socket.pending === 0 && !isRefused) this.#probe()
    if (this.#problems.has('silent') || silentMs < (isRefused ? goneMs + retryMs : goneMs)) return
    const heardMs = this.#heardMs
    const isOver = !this.#isConnected || silentMs >= hungMs || (await isPortClosed(this.#socket.peer))
    if (isOver && heardMs === this.#heardMs && !this.#problems.has('silent')) this.#gone()
  }

  /** An Asterisk that was restarted with another configuration can still answer, and refuse states. */
  #probe(): void {
    this.#question?.request(undefined, ({ status }) => {
      if (status >= 300) this.#askAll()
    })
  }

  #gone(): void {
    this.#isConnected = this.#wasRefused = false
    this.#setProblem('refused', undefined)
    this.#setProblem(
      'silent',
      `Asterisk does not answer at ${this.#place}. If it runs, its pjsip transport has another address: ` +
        `run "lampfield asterisk setup", which asks Asterisk for it.`,
    )
    this.#devices.gone()
    this.#closePublishers()
    this.#askAll()
  }

  // Questions to Asterisk

  /** Asks for the mailboxes first. The answer shows whether Asterisk has just started: then it reports its devices without being asked. */
  #askAll(): void {
    this.#asks.set('asterisk-devicestate', () => {})
    this.#ask('asterisk-mwi')
  }

  /** Asks Asterisk for all its states. When it accepts, it is told all states of others. */
  #ask(event: EventPackage): void {
    this.#asks.get(event)?.()
    const publication = new Publication(this.#publication(event))
    if (event === 'asterisk-mwi') {
      this.#question?.cancel()
      this.#question = publication
    }
    this.#asks.set(event, () => publication.cancel())
    this.#statesOf(event).expectDump(false)
    publication.request({ type: 'refresh', eid: this.#options.node.entity }, (response) => {
      if (response.status >= 300) {
        this.#devices.gone()
        return this.#refused(event, response)
      }
      this.#setProblem('refused', undefined)
      if (event === 'asterisk-devicestate') this.#wasRefused = false
      this.#answered(event)
      this.#tellAll(event)
      if (event === 'asterisk-devicestate' || !this.#asks.has('asterisk-devicestate')) return
      this.#askLater('asterisk-devicestate', headerOf(response, 'sip-etag') === firstTag ? repeatMaxMs : 0)
    })
  }

  #askLater(event: EventPackage, delayMs: number): void {
    this.#asks.get(event)?.()
    const cancel = this.#clock.after(delayMs, () => this.#ask(event))
    this.#asks.set(event, cancel)
  }

  #answered(event: EventPackage): void {
    this.#asks.get(event)?.()
    this.#asks.delete(event)
  }

  #refused(event: EventPackage, { status, reason }: SipResponse): void {
    const { node, settings } = this.#options
    const { credentials } = settings
    const load = 'run "lampfield asterisk setup"'
    const remedy =
      status === 489
        ? 'load its module res_pjsip_publish_asterisk.so. If Asterisk refuses to load it, there is no entity ID: ' +
          `set "entityid = ${node.entity}" in [options] of asterisk.conf, and restart Asterisk`
        : status === 401 && credentials !== undefined
          ? `compare username and password in [asterisk] of lampfield.conf with its auth section, or ${load}`
          : status === 403
            ? `${load}. If this does not help, another "identify" section of pjsip.conf matches ${settings.sipListen.host}. Asterisk takes the ` +
              'one whose name comes first, so rename that section'
            : load
    this.#setProblem('refused', `Asterisk at ${this.#place} refuses this node (${status} ${reason}): ${remedy}.`)
    this.#wasRefused = true
    this.#askLater(event, retryMs)
  }

  /** Tells Asterisk all states of others, with new publications. */
  #tellAll(event: EventPackage): void {
    // In a container, only the first report shows which entity ID Asterisk takes for its own.
    const awaitsEntity = this.#entity === undefined && this.#sharedEntities.length > 0 && !this.#isSettled
    if (!this.#isRunning || awaitsEntity) return void this.#due.add(event)
    this.#due.delete(event)
    if (this.#problems.has('entity')) return
    this.#publishers[event].open()
    this.#statesOf(event).tellAll()
  }

  #tellDue(): void {
    for (const event of this.#due) this.#tellAll(event)
  }

  #statesOf(event: EventPackage): Devices | Mailboxes {
    return event === 'asterisk-mwi' ? this.#mailboxes : this.#devices
  }

  #closePublishers(): void {
    for (const publisher of Object.values(this.#publishers)) publisher.close()
  }

  #publication(event: EventPackage): PublicationOptions {
    const { name, asterisk, credentials } = this.#options.settings
    return { socket: this.#socket, event, uri: `sip:${name}@${addressText(asterisk)}`, credentials }
  }

  // Requests of Asterisk

  /** Each request is answered with 200, because Asterisk discards a state that is refused. Each state is complete, so any tag is right. */
  #serve(request: SipRequest): { readonly status: number; readonly headers: SipHeaders } {
    if (request.method !== 'PUBLISH') return { status: request.method === 'OPTIONS' ? 200 : 405, headers: [['allow', 'PUBLISH, OPTIONS']] }
    const lifetimeS = Number(headerOf(request, 'expires')) || 3600
    this.#dueMs = this.#clock.now() + lifetimesMax * 1000 * lifetimeS
    const event = eventPackages.find((name) => name === headerOf(request, 'event'))
    if (event === undefined) return { status: 489, headers: [['allow-events', eventPackages.join(', ')]] }
    if (request.body !== '') this.#take(event, parseStateMessage(request.body), headerOf(request, 'sip-if-match') === undefined)
    return {
      status: 200,
      headers: [
        ['sip-etag', 'lampfield'],
        ['expires', headerOf(request, 'expires') ?? '3600'],
      ],
    }
  }

  /**
   * `begins`: the first message of a publication. Asterisk has just started, has forgotten what it was told, and reports all its devices
   * without being asked.
   */
  #take(event: EventPackage, message: StateMessage, begins: boolean): void {
    if (!this.#isEntity(message.eid)) return
    this.#tellDue()
    if (begins) {
      this.#statesOf(event).expectDump(true)
      if (event === 'asterisk-devicestate') {
        this.#tellAll(event)
        this.#hasBegun = true
        // If `refresh` does not follow, Asterisk gave up its first messages before this node was there.
        if (this.#asks.has(event)) this.#askLater(event, dumpMaxMs)
      }
    }
    if (message.type === 'refresh') {
      // It can still refuse what it is told. The question about mailboxes, which are few, shows this.
      if (event === 'asterisk-mwi' || this.#wasRefused) return this.#ask(event)
      this.#answered(event)
      if (!this.#hasBegun) this.#tellAll(event)
      this.#hasBegun = false
    } else if (message.type === 'mailboxstate') {
      const { uniqueid, old: oldMessages, new: newMessages } = message
      this.#mailboxes.reported(uniqueid, { newMessages, oldMessages })
    } else if (isKept(message)) this.#devices.reported(message.device, message.state)
  }

  /** Whether Asterisk and this node are the same server. A node without a chosen entity ID takes that of Asterisk. */
  #isEntity(entity: EntityId): boolean {
    const { node, entityFixed = false, log } = this.#options
    this.#entity = this.#devices.asteriskEntity = entity
    if (entity === node.entity || this.#sharedEntities.includes(entity)) {
      this.#setProblem('entity', undefined)
      return true
    }
    if (!entityFixed) {
      log.info(`asterisk: this node takes the entity ID of its Asterisk, ${entity}`)
      void node.useEntity(entity)
      return true
    }
    this.#setProblem(
      'entity',
      `Asterisk has the entity ID ${entity} and this node has ${node.entity}, so they exchange nothing: remove entity_id from ` +
        `lampfield.conf, or set "entityid = ${node.entity}" in asterisk.conf and restart Asterisk.`,
    )
    this.#closePublishers()
    return false
  }

  /** Logs a problem when it begins. */
  #setProblem(problem: Problem, sentence: string | undefined): void {
    if (this.#problems.get(problem) === sentence) return
    if (sentence === undefined) this.#problems.delete(problem)
    else {
      this.#problems.set(problem, sentence)
      this.#options.log.warn(`asterisk: ${sentence}`)
    }
  }
}

/** Whether a state counts until the next one. Asterisk says so for all phones but analogue ones, by mistake. */
const isKept = ({ cachable, device }: { readonly cachable: 0 | 1; readonly device: string }): boolean =>
  cachable === 1 || /^DAHDI\/\d+$/i.test(device)
