import { readFile, rm, writeFile } from 'node:fs/promises'
import { pause, type Clock, type Log } from '../cluster/environment.ts'
import type { Node, SetOptions } from '../cluster/node.ts'
import type { EntryView } from '../cluster/views.ts'
import type { ChannelRole } from '../model/channel.ts'
import type { DeviceState } from '../model/device-state.ts'
import type { EntityId } from '../model/entity-id.ts'
import { LampfieldError } from '../model/error.ts'
import { Dump } from './dump.ts'
import type { Journal } from './journal.ts'
import type { NightSwitches } from './night-switches.ts'
import type { Publisher } from './publisher.ts'
import type { AsteriskSettings } from './settings.ts'

/** After this time the other servers have dropped the states of a node that announced a restart. */
const savedMaxMs = 60_000

/** For how long a stop withdraws states. */
const withdrawMaxMs = 10_000

/** Asterisk repeats an own state that it was told within this time. */
const echoMaxMs = 5000

/** A state that has no effect: Asterisk asks the device itself, as if it had never been told of it. INVALID would be kept. */
const none = 'UNKNOWN'

/** Asterisk makes such a device for each call and never withdraws it. When the call is over, no phone can show the device any more. */
const ofOneCall = /^(AudioSocket|MulticastRTP|UnicastRTP)\//i

interface Echo {
  readonly state: DeviceState
  readonly untilMs: number
}

export interface DevicesOptions {
  readonly node: Node
  readonly settings: AsteriskSettings
  readonly clock: Clock
  readonly log: Log
  /** What Asterisk was told and must be withdrawn some day: entity ID, a space and the device. */
  readonly journal: Journal
  /** Whether the newest entry of a device counts in the cluster. */
  readonly isLatest: (device: string) => boolean
  readonly publisher: Publisher
  readonly nightSwitches: NightSwitches
}

/**
 * Exchanges device states between Asterisk and the cluster. Asterisk has a state of each device for each server, and combines them as the
 * cluster does. Its own states become entries of this node, and it is told the entries of all others under their entity IDs.
 *
 * Its own state of a device and the entry of this node are always the same. So what a program sets here becomes Asterisk's own state, and
 * where the newest entry counts, the newest entry of all servers does.
 */
export class Devices {
  readonly #options: DevicesOptions
  readonly #dump: Dump
  /** The own states of Asterisk, as far as they have an effect. */
  readonly #own = new Map<string, DeviceState>()
  /** Own states that Asterisk was told and will report, oldest first. */
  readonly #echoes = new Map<string, Echo[]>()
  readonly #listening = new AbortController()
  #roles: readonly ChannelRole[] | undefined
  #isSettled = false
  /** Known from its first report. It differs from that of the node only in a container. */
  asteriskEntity: EntityId | undefined
  received = 0

  constructor(options: DevicesOptions) {
    this.#options = options
    this.#dump = new Dump(options.clock)
  }

  /** Own states of Asterisk. */
  get count(): number {
    return this.#own.size
  }

  // From Asterisk

  /** Asterisk begins to report all its own states. Devices that it leaves out do not exist any more. */
  expectDump(isOld: boolean): void {
    this.#dump.begin(isOld)
    if (!isOld) return
    // It has forgotten what it was told.
    this.#echoes.clear()
    for (const device of this.#own.keys()) if (!this.#isFromPhones(device)) this.#own.delete(device)
  }

  reported(device: string, reported: DeviceState): void {
    this.received++
    const state = reported === 'NOT_INUSE' && ofOneCall.test(device) ? none : reported
    const { journal, isLatest } = this.#options
    const dumped = this.#dump.add(device)
    if (!this.#isTaken(device)) return
    const echo = this.#takeEcho(device, state)
    if (echo === 'more follow') return
    const isNews = echo === undefined && this.#own.get(device) !== known(state)
    const isFirst = !this.#own.has(device)
    this.#note(device, state)
    const own = this.#entry(device)
    if (isLatest(device)) {
      // What Asterisk only repeats must keep its time, and a first report must be older than any other. Otherwise a server that restarts
      // would overrule the others.
      const isOlder = dumped !== undefined && own !== undefined && (own === state || dumped.isOld || (isFirst && this.#isOverruled(device)))
      if (isNews && !isOlder && state !== none) this.#publish(device, state, dumped !== undefined && own === undefined ? { time: 0 } : {})
      return this.#tellOwn(device, this.#latest(device) ?? state)
    }
    // The state in Asterisk's database is older than what a program has set since then.
    const isOlder = dumped !== undefined && journal.has(this.#ownName(device)) && (dumped.isOld || own === state)
    if (!isNews || isOlder) return this.#tellOwn(device, own ?? state)
    journal.delete(this.#ownName(device))
    this.#publish(device, state)
  }

  /** Call it once a second. */
  tick(): void {
    const reported = this.#dump.take()
    if (reported === undefined) return
    this.#withdraw((device) => !reported.has(device))
    this.#tellAllOwn()
  }

  /** Asterisk is gone, and its own states with it. What programs have set stays. */
  gone(): void {
    this.#withdraw(() => true)
    this.#own.clear()
    this.#echoes.clear()
  }

  /** Keeps the own states for a planned restart: Asterisk can take some seconds to report them again. */
  async save(path: string): Promise<void> {
    const { clock, log } = this.#options
    const devices = [...this.#own].filter(([device]) => this.#isFromPhones(device))
    const saved = JSON.stringify({ time: clock.wallMs(), devices })
    await writeFile(path, saved, { mode: 0o600 }).catch(({ message }: Error) => log.warn(`asterisk: ${message}`))
  }

  /** Publishes what was saved. Asterisk corrects it soon. */
  async restore(path: string): Promise<void> {
    const { clock, log } = this.#options
    try {
      const { time, devices } = JSON.parse(await readFile(path, 'utf8')) as { time: number; devices: [string, DeviceState][] }
      await rm(path)
      if (clock.wallMs() - time > savedMaxMs) return
      for (const [device, state] of devices) {
        if (!this.#isTaken(device)) continue
        this.#own.set(device, state)
        this.#publish(device, state)
      }
    } catch (error) {
      log.debug(`asterisk: no states of a planned restart: ${(error as Error).message}`)
    }
  }

  // To Asterisk

  /** The node runs. */
  start(): void {
    const { node, isLatest } = this.#options
    const { signal } = this.#listening
    const isDevice = ({ channel, key }: { readonly channel: string; readonly key: string }, latest: boolean): boolean =>
      channel === 'device_state' && isLatest(key) === latest
    node.addEventListener(
      'entry',
      ({ detail }) => {
        if (!isDevice(detail, false)) return
        const { entity, key, value } = detail
        if (entity === node.entity) this.#tellOwn(key, value as DeviceState | undefined)
        else this.#tellOther(`${entity} ${key}`, value as DeviceState | undefined)
      },
      { signal },
    )
    node.addEventListener('change', ({ detail }) => isDevice(detail, true) && this.#tellOwn(detail.key, this.#latest(detail.key)), {
      signal,
    })
  }

  /** Tells Asterisk everything, because it may have forgotten it. */
  tellAll(): void {
    for (const [name, state] of this.#others()) this.#tell(name, state)
    if (!this.#dump.canBringNews) this.#tellAllOwn()
    if (this.#isSettled) this.#withdrawOld()
  }

  /** The node has had time to find the others, so what no server reports now is over. */
  settle(): void {
    this.#isSettled = true
    this.#withdrawOld()
  }

  /** Withdraws what Asterisk was told, as far as it accepts this in time. */
  async withdrawAll(): Promise<void> {
    const { clock, journal, publisher } = this.#options
    this.#listening.abort()
    for (const name of journal.names()) this.#tell(name, none)
    for (const endMs = clock.now() + withdrawMaxMs; publisher.pending > 0 && clock.now() < endMs;) await pause(clock, 10)
  }

  stop(): void {
    this.#listening.abort()
  }

  /** Makes a state the own state of Asterisk, if it has another one. */
  #tellOwn(device: string, state: DeviceState = none): void {
    const { clock, isLatest, publisher, nightSwitches } = this.#options
    if (!this.#isTold(device) || !publisher.isOpen) return
    if (isLatest(device)) nightSwitches.tell(device, state)
    if (this.#own.get(device) === known(state)) return
    this.#note(device, state)
    this.#echoes.set(device, [...(this.#echoes.get(device) ?? []), { state, untilMs: clock.now() + echoMaxMs }])
    // A state of the whole cluster stays when this node ends.
    if (isLatest(device)) this.#send(device, device, state)
    else this.#tell(this.#ownName(device), state)
  }

  /** After the dump, because until then Asterisk may have newer states. */
  #tellAllOwn(): void {
    const { node, isLatest } = this.#options
    for (const { key, entity, value } of this.#entries()) {
      if (isLatest(key)) this.#tellOwn(key, this.#latest(key))
      else if (entity === node.entity) this.#tellOwn(key, value)
    }
  }

  #tellOther(name: string, state: DeviceState = none): void {
    if (this.#isTold(name.slice(name.indexOf(' ') + 1))) this.#tell(name, state)
  }

  /** Tells Asterisk the state of one server. The name is that of the journal. */
  #tell(name: string, state: DeviceState): void {
    const { journal, publisher } = this.#options
    if (!publisher.isOpen) return
    if (state !== none) journal.add(name)
    this.#send(name, name.slice(name.indexOf(' ') + 1), state, state === none ? () => journal.delete(name) : undefined)
  }

  #send(name: string, device: string, state: DeviceState, delivered?: () => void): void {
    const { node, publisher } = this.#options
    const entity = name === device ? node.entity : name.slice(0, name.indexOf(' '))
    // The IDs of the node and of Asterisk change places, because another node can have that of Asterisk.
    const own = this.asteriskEntity ?? node.entity
    const eid = entity === node.entity ? own : entity === own ? node.entity : entity
    publisher.publish(name, { type: 'devicestate', device, state, cachable: 1, eid }, delivered)
  }

  /** Withdraws what Asterisk was told before, by an earlier run too, and what no live server reports now. */
  #withdrawOld(): void {
    const { node, journal } = this.#options
    const old = new Set(journal.names())
    for (const [name] of this.#others()) old.delete(name)
    for (const name of old) {
      const [entity, device] = [name.slice(0, name.indexOf(' ')), name.slice(name.indexOf(' ') + 1)]
      if (entity !== node.entity || this.#entry(device) === undefined) this.#tell(name, none)
    }
  }

  /** The entries of other servers that Asterisk must know. */
  *#others(): Generator<readonly [name: string, state: DeviceState]> {
    const { node, isLatest } = this.#options
    for (const { entity, key, value, counted } of this.#entries()) {
      if (counted && entity !== node.entity && !isLatest(key) && this.#isTold(key)) yield [`${entity} ${key}`, value]
    }
  }

  // Which devices

  #isTaken(device: string): boolean {
    return this.#isShared(device) && this.#options.settings.devicesIn?.test(device) !== false
  }

  #isTold(device: string): boolean {
    const { mode, devicesOut } = this.#options.settings
    return mode === 'bridge' && this.#isShared(device) && devicesOut?.test(device) !== false
  }

  #isShared(device: string): boolean {
    const { settings, isLatest } = this.#options
    // Every Asterisk makes these devices itself: from the mailboxes that it knows, and for the endpoint of this node.
    if (/^mwi:/i.test(device) || device === `PJSIP/${settings.name}`) return false
    return isLatest(device) || settings.devicesLocal?.test(device) !== true
  }

  // Own states

  /** The name of an own state that a program has set. */
  #ownName(device: string): string {
    return `${this.#options.node.entity} ${device}`
  }

  /** What this node publishes for a device. */
  #entry(device: string): DeviceState | undefined {
    return this.#role?.publish === true ? this.#options.node.own('device_state', device) : undefined
  }

  /** The newest entry of all servers. */
  #latest(device: string): DeviceState | undefined {
    return this.#role?.subscribe === true ? this.#options.node.get('device_state', device) : undefined
  }

  /** Whether another server set a device after this one. Asterisk then has the state that an earlier run of this node told it. */
  #isOverruled(device: string): boolean {
    const { node } = this.#options
    return this.#role?.subscribe === true && node.explain('device_state', device).setBy !== node.entity
  }

  #entries(): Iterable<EntryView<DeviceState>> {
    return this.#role?.subscribe === true ? this.#options.node.entries('device_state') : []
  }

  get #role(): ChannelRole | undefined {
    this.#roles ??= this.#options.node.channels()
    return this.#roles.find(({ channel }) => channel === 'device_state')
  }

  #note(device: string, state: DeviceState): void {
    if (state === none) this.#own.delete(device)
    else this.#own.set(device, state)
  }

  /** Whether Asterisk only repeats an own state that it was told. It reports them in order, so those before it are over. */
  #takeEcho(device: string, state: DeviceState): 'last' | 'more follow' | undefined {
    const all = this.#echoes.get(device)
    if (all === undefined) return undefined
    const echoes = all.filter(({ untilMs }) => untilMs > this.#options.clock.now())
    const found = echoes.findIndex((echo) => echo.state === state)
    const rest = echoes.slice(found + 1)
    if (rest.length > 0) this.#echoes.set(device, rest)
    else this.#echoes.delete(device)
    if (found < 0) return undefined
    return rest.length > 0 ? 'more follow' : 'last'
  }

  /** Whether the own state of a device is Asterisk's alone, and ends with it. */
  #isFromPhones(device: string): boolean {
    return !this.#options.isLatest(device) && !this.#options.journal.has(this.#ownName(device))
  }

  #withdraw(isOver: (device: string) => boolean): void {
    for (const device of [...this.#own.keys()].filter((each) => isOver(each) && this.#isFromPhones(each))) {
      this.#own.delete(device)
      this.#publish(device, none)
    }
  }

  /**
   * Publishes an own state of Asterisk as the entry of this node. Asterisk reports it again after a restart, but without its time. So it is written to
   * disk only where the newest entry counts.
   */
  #publish(device: string, state: DeviceState, options: SetOptions = {}): void {
    const { node, log, isLatest } = this.#options
    const work: Promise<unknown> =
      state === none ? node.unset('device_state', device) : node.set('device_state', device, state, { kept: isLatest(device), ...options })
    work.catch((error: unknown) => {
      if (!(error instanceof LampfieldError)) throw error
      // The entry counts, and the node itself reports the trouble with its disk.
      if (error.code === 'not-kept') return
      // The next report is a new attempt.
      this.#own.delete(device)
      log.debug(`asterisk: ${error.message}`)
    })
  }
}

/** A device in this state has the same effect as one that Asterisk does not have. */
const known = (state: DeviceState): DeviceState | undefined => (state === none ? undefined : state)
