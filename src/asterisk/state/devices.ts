/**
 * Exchanges device states between Asterisk and the cluster. Asterisk has a state of each device for
 * each server, and combines them as the cluster does. Its own states become entries of this node,
 * and it is told the entries of all others under their entity IDs.
 *
 * The node steers two kinds of own states: what a program has set on this node, and switches, whose
 * newest entry of all servers counts.
 */
import { pause, type Clock, type Log } from '../../cluster/environment.ts'
import type { Node } from '../../cluster/node.ts'
import type { DeviceState } from '../../model/device-state.ts'
import type { EntityId } from '../../model/entity-id.ts'
import { ClusterChannel } from '../reconciler/cluster-channel.ts'
import type { Journal } from '../storage/journal.ts'
import type { Exchange, Link } from '../link/link.ts'
import { Mirror } from '../reconciler/ledger.ts'
import { judge, timeOf, type Report } from '../reconciler/report.ts'
import type { AsteriskSettings } from '../settings.ts'
import type { Switches } from '../astdb/user-keys.ts'

/** For how long a stop withdraws states. */
const withdrawMaxMs = 10_000

/**
 * A state that has no effect: Asterisk asks the device itself, as if it had never been told of it.
 * INVALID would be kept.
 */
const none = 'UNKNOWN'

/**
 * From 20.21, 22.11 and 23.5 on, a hint takes UNKNOWN for idle and does not ask the device. So the
 * phone of another server is withdrawn as INVALID, which its driver would answer too. Any state
 * that this Asterisk has for the same name outranks it.
 */
const phone = /^(PJSIP|SIP|IAX2)\//i

/**
 * Asterisk makes such a device for each call and never withdraws it. When the call is over, no
 * phone can show the device any more.
 */
const ofOneCall = /^(AudioSocket|MulticastRTP|UnicastRTP)\//i

export interface DevicesOptions {
  readonly node: Node
  readonly settings: AsteriskSettings
  readonly clock: Clock
  readonly log: Log
  readonly link: Link
  /** What Asterisk was told and must be withdrawn some day: entity ID, a space and the device. */
  readonly told: Journal
  /** Keeps what Asterisk has of the states that the node steers. */
  readonly steered: Journal
  /** Whether the newest entry of a device counts in the cluster. */
  readonly isLatest: (device: string) => boolean
  /**
   * The entity ID of Asterisk, which differs from that of the node only in a container. Undefined
   * while it can be that of any node.
   */
  readonly entity: () => EntityId | undefined
  readonly switches: Switches
}

export class Devices implements Exchange {
  readonly #options: DevicesOptions
  readonly #cluster: ClusterChannel<'device_state'>
  /** The own states of Asterisk. */
  readonly #mirror: Mirror
  /** The entries of this node that came from Asterisk, and end with it. */
  readonly #published = new Map<string, DeviceState>()
  /** Devices that Asterisk has reported since it was last told them. */
  readonly #answered = new Set<string>()
  readonly #listening = new AbortController()
  #isSettled = false

  constructor(options: DevicesOptions) {
    this.#options = options
    this.#cluster = new ClusterChannel(options.node, 'device_state', options.log)
    this.#mirror = new Mirror(options.steered, (device) => this.#isSteered(device))
  }

  /** Own states of Asterisk. */
  get count(): number {
    return this.#mirror.keys().filter((device) => this.#mirror.get(device).held !== undefined)
      .length
  }

  /** The states that came from Asterisk. */
  get published(): ReadonlyMap<string, DeviceState> {
    return this.#published
  }

  /** `published` is from before a planned restart. Asterisk corrects it soon. */
  async load(published: Iterable<readonly [device: string, state: DeviceState]>): Promise<void> {
    await Promise.all([this.#options.told.load(), this.#mirror.load()])
    for (const [device, state] of published) {
      if (!this.#isTaken(device) || this.#options.isLatest(device)) continue
      this.#mirror.update(device, { held: state })
      this.#publish(device, state)
    }
  }

  /** The node runs. */
  start(): void {
    const { node, isLatest } = this.#options
    const { signal } = this.#listening
    node.addEventListener(
      'entry',
      ({ detail: { channel, entity, key, value } }) => {
        if (channel !== 'device_state') return
        if (isLatest(key)) this.#steer(key)
        else if (entity === node.entity) this.#ownEntryChanged(key)
        else if (this.#isTold(key)) {
          this.#tell(entity, key, (value as DeviceState | undefined) ?? none)
        }
      },
      { signal },
    )
    node.addEventListener(
      'change',
      ({ detail: { channel, key } }) =>
        channel === 'device_state' && isLatest(key) && this.#steer(key),
      {
        signal,
      },
    )
  }

  /** The node has had time to find the others, so what no server reports now is over. */
  settle(): void {
    this.#isSettled = true
    this.#withdrawOld()
    for (const device of this.#mirror.keys().filter(this.#options.isLatest)) this.#steer(device)
  }

  /**
   * Withdraws what Asterisk was told, as far as it accepts this in time. A switch of the whole
   * cluster stays.
   */
  async withdrawAll(): Promise<void> {
    const { node, clock, told, link } = this.#options
    this.stop()
    for (const [entity, device] of told.names().map(partsOf)) {
      if (entity === node.entity) this.#mirror.tell(device, none)
      this.#tell(entity, device, none)
    }
    for (
      const endMs = clock.now() + withdrawMaxMs;
      link.publisher.pending > 0 && clock.now() < endMs;
    ) {
      await pause(clock, 10)
    }
  }

  stop(): void {
    this.#listening.abort()
  }

  // From Asterisk

  /**
   * Asterisk stores a `Custom:` state only when it sets the state itself. So it starts with any old
   * one, whatever it had before.
   */
  restarted(): void {
    this.#options.switches.restarted()
    for (const device of this.#mirror.keys()) {
      this.#options.told.delete(this.#ownName(device))
      this.#mirror.update(device, { held: undefined })
    }
  }

  accepted(): void {
    const { node, isLatest } = this.#options
    for (const { entity, key, value, counted } of this.#cluster.entries()) {
      if (counted && entity !== node.entity && !isLatest(key) && this.#isTold(key)) {
        this.#tell(entity, key, value)
      }
    }
    this.#withdrawOld()
  }

  reported(device: string, report: Report): void {
    this.#options.switches.reported(device, report)
    if (!this.#isTaken(device) && !(this.#isTold(device) && this.#isSteered(device))) return
    const { told, isLatest } = this.#options
    const state =
      report.value === 'NOT_INUSE' && ofOneCall.test(device) ? none : (report.value as DeviceState)
    const known = this.#mirror.get(device)
    const verdict = judge(report, known)
    if (known.told.length > 0) this.#answered.add(device)
    this.#mirror.update(device, { held: state === none ? undefined : state })
    if (!this.#isTaken(device)) return
    if (isLatest(device)) {
      if (verdict === 'change' && state !== none) {
        this.#cluster.publish(device, state, { time: timeOf(report, known) })
      }
    } else if (verdict === 'change' || (verdict === 'repetition' && !this.#isSteered(device))) {
      told.delete(this.#ownName(device))
      this.#publish(device, state)
      // What Asterisk was told a moment ago can still replace this state.
      if (known.told.length > 0 && report.link === 'in step') this.#tellOwn(device, state)
    }
    this.#steer(device)
  }

  /** Devices that Asterisk has left out do not exist any more. */
  caughtUp(devices: ReadonlySet<string>): void {
    const { node, told, isLatest } = this.#options
    this.#answered.clear()
    this.#options.switches.caughtUp()
    // Without any report, the entity ID of Asterisk was not known until now.
    if (devices.size === 0) this.accepted()
    for (const device of this.#mirror.keys()) {
      this.#mirror.update(
        device,
        devices.has(device) ? { told: [] } : { told: [], held: undefined },
      )
    }
    for (const device of this.#published.keys()) {
      if (!devices.has(device)) this.#publish(device, none)
    }
    const steered = new Set(this.#mirror.keys().filter(isLatest))
    for (const [entity, device] of told.names().map(partsOf)) {
      if (entity === node.entity) steered.add(device)
    }
    for (const { entity, key } of this.#cluster.entries()) {
      if (entity === node.entity || isLatest(key)) steered.add(key)
    }
    for (const device of steered) this.#steer(device)
  }

  /** The states of phones end with their Asterisk. What programs have set stays. */
  lost(): void {
    for (const device of this.#published.keys()) this.#publish(device, none)
    for (const device of this.#mirror.keys()) {
      if (!this.#isSteered(device)) this.#mirror.update(device, { held: undefined })
    }
  }

  /** Asterisk reports its own states again after a restart, so they are not written to disk. */
  #publish(device: string, state: DeviceState): void {
    const value = state === none ? undefined : state
    const isSaid = this.#published.get(device) === value && this.#cluster.own(device) === value
    if (value === undefined) this.#published.delete(device)
    else this.#published.set(device, value)
    if (!isSaid) this.#cluster.publish(device, value, { kept: false })
  }

  // Own states that the node steers

  #isSteered(device: string): boolean {
    const { told, isLatest } = this.#options
    const own = this.#cluster.own(device)
    return (
      isLatest(device) ||
      told.has(this.#ownName(device)) ||
      (own !== undefined && !this.#published.has(device))
    )
  }

  #ownEntryChanged(device: string): void {
    // A program can replace or withdraw a state that came from Asterisk.
    const isReplaced =
      this.#cluster.own(device) !== this.#published.get(device) && this.#published.delete(device)
    if (isReplaced && this.#isTold(device)) this.#options.told.set(this.#ownName(device))
    this.#steer(device)
  }

  /**
   * Gives Asterisk the own state that it must have. Before the link is in step, Asterisk may have a
   * newer one.
   */
  #steer(device: string): void {
    const { link, told, isLatest } = this.#options
    if (link.state !== 'in step' || this.#listening.signal.aborted || !this.#isSteered(device)) {
      return
    }
    if (isLatest(device)) return this.#steerSwitch(device)
    if (!this.#isTold(device)) return
    const state = this.#cluster.own(device) ?? none
    if (state !== none) told.set(this.#ownName(device))
    else if (
      this.#mirror.get(device).held === undefined &&
      this.#mirror.get(device).told.length === 0
    ) {
      told.delete(this.#ownName(device))
    }
    this.#tellOwn(device, state)
  }

  #steerSwitch(device: string): void {
    const { held, told } = this.#mirror.get(device)
    const state = this.#cluster.get(device) ?? (this.#cluster.isUnset(device) ? none : undefined)
    if (state === undefined) {
      // No server has set it yet. Any change must count more than this state, whose age is not
      // known.
      const isFirst =
        this.#isSettled &&
        held !== undefined &&
        this.#isTaken(device) &&
        this.#cluster.own(device) === undefined
      return isFirst ? this.#cluster.publish(device, held as DeviceState, { time: 0 }) : undefined
    }
    if (state === held && told.length === 0) {
      this.#mirror.update(device, { time: this.#cluster.timeOf(device) })
    }
    if (!this.#isTold(device)) return
    this.#options.switches.steer(device, state)
    this.#tellOwn(device, state)
  }

  #tellOwn(device: string, state: DeviceState): void {
    const { node, link } = this.#options
    if ((this.#mirror.expected(device) ?? none) === state) return
    this.#mirror.tell(device, state)
    this.#answered.delete(device)
    const { told } = this.#mirror.get(device)
    this.#send(node.entity, device, state, () =>
      link.afterReports(() => {
        if (this.#mirror.get(device).told !== told) return
        this.#mirror.update(device, { told: [] })
        // An Asterisk that ignores the device would be told it for ever.
        if (this.#answered.delete(device)) this.#steer(device)
      }),
    )
  }

  /** The name of an own state that a program has set. */
  #ownName(device: string): string {
    return `${this.#options.node.entity} ${device}`
  }

  // States of other servers

  /** Tells Asterisk the state of one server. */
  #tell(entity: EntityId, device: string, state: DeviceState): void {
    const { node, told, link } = this.#options
    if (!link.publisher.isOpen || this.#options.entity() === undefined) return
    const name = `${entity} ${device}`
    if (state !== none) told.set(name)
    if (state !== none) return this.#send(entity, device, state)
    this.#send(
      entity,
      device,
      phone.test(device) && entity !== node.entity ? 'INVALID' : none,
      () => told.delete(name),
    )
  }

  #send(entity: EntityId, device: string, state: DeviceState, delivered?: () => void): void {
    const { node, link } = this.#options
    // The IDs of the node and of Asterisk change places, because another node can have that of
    // Asterisk.
    const own = this.#options.entity() ?? node.entity
    const eid = entity === node.entity ? own : entity === own ? node.entity : entity
    link.publisher.publish(
      `${entity} ${device}`,
      { type: 'devicestate', device, state, cachable: 1, eid },
      delivered,
    )
  }

  /**
   * Withdraws what Asterisk was told before, by an earlier run too, and what no live server reports
   * now.
   */
  #withdrawOld(): void {
    if (!this.#isSettled) return
    const { node, told, isLatest } = this.#options
    const old = new Set(told.names())
    for (const { entity, key, counted } of this.#cluster.entries()) {
      if (counted && !isLatest(key) && this.#isTold(key)) old.delete(`${entity} ${key}`)
    }
    for (const [entity, device] of [...old].map(partsOf)) {
      if (entity !== node.entity) this.#tell(entity, device, none)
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
    // Every Asterisk makes these devices itself: from the mailboxes that it knows, and for the
    // endpoint of this node.
    if (/^mwi:/i.test(device) || device === `PJSIP/${settings.name}`) return false
    return isLatest(device) || settings.devicesLocal?.test(device) !== true
  }
}

/** Divides a name of the journal. */
const partsOf = (name: string): readonly [entity: EntityId, device: string] => [
  name.slice(0, name.indexOf(' ')),
  name.slice(name.indexOf(' ') + 1),
]
