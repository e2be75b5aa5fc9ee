/**
 * The dialler dials every member without a connection, and every seed without a live member, with
 * growing pauses and for ever.
 */
import { Timer, type Clock } from '../../environment.ts'
import type { EventSink } from '../../event-queue.ts'
import { elsewhereFirst } from '../../network/address.ts'
import type { Network } from '../../network/network.ts'
import type { Telemetry } from '../../telemetry.ts'
import type { MembershipEvent } from '../events.ts'
import { isLive } from '../liveness/health.ts'
import type { Member } from '../member.ts'
import type { Memberlist } from '../memberlist.ts'
import { Dials, pauseMs, responseMsOf, type Dial } from './dials.ts'
import { Seeds, type Seed } from './seeds.ts'

/**
 * The time from an event to the dials that follow from it. Meanwhile the other side can connect,
 * and more addresses can arrive.
 */
const tickMs = 100

/** The side with the larger peer ID waits this long, so that both do not dial at once. */
const secondDialMs = 400

/** Discovery finds a node that is isolated at least every 10 s, unless a packet gets lost. */
const sightingGapMs = 25_000

/** While a server starts or a network returns, attempts can fail for this long. */
const unreachableMs = 3000

const addressesMax = 8

/**
 * Up to the largest stated size, all nodes connect with each other, since forwarding would cost
 * each of them more. Beyond it, each has about 20 connections.
 */
const mesh = { fullMax: 200, connections: 20 }

type DiallerNetwork = Pick<Network, 'dial' | 'isArriving' | 'lookUp' | 'isRefused'>

export class Dialler {
  readonly seeds: Seeds
  readonly #dials: Dials
  readonly #timer: Timer

  constructor(
    private readonly memberlist: Memberlist,
    private readonly network: DiallerNetwork,
    private readonly clock: Clock,
    private readonly events: EventSink<MembershipEvent>,
    telemetry: Telemetry,
  ) {
    this.#dials = new Dials(network, clock, telemetry)
    this.seeds = new Seeds(network, this.#dials, clock, telemetry)
    this.#timer = new Timer(clock, () => this.#tick())
  }

  start(): void {
    this.#timer.start()
    this.wake()
  }

  stop(): void {
    this.#timer.stop()
  }

  /** The members that discovery has been finding for some time, and that accept no connection. */
  unreachable(): Member[] {
    const now = this.clock.now()
    return this.memberlist.others().filter((member) => {
      const { status, contact } = member
      const isSilent = status === 'unheard' || status === 'dead'
      const hasFailed = contact.attempts.failures > 0 && contact.lostAt < now - unreachableMs
      return isSilent && hasFailed && isInSight(member, now)
    })
  }

  // Inputs

  /** Call it when a member can have new addresses. */
  wake(): void {
    this.#timer.wakeBy(this.clock.now() + tickMs)
  }

  setSeeds(configured: readonly string[], remembered: readonly string[]): void {
    this.seeds.replace(configured, remembered)
    this.wake()
  }

  onDiscover(member: Member, addresses: readonly string[]): void {
    const now = this.clock.now()
    const { sightings } = member.contact
    const firstAt = sightings !== undefined && isInSight(member, now) ? sightings.firstAt : now
    member.contact.noteSightings({ firstAt, lastAt: now })

    this.#addAddresses(member, addresses)
    if (!member.isConnected) this.wake()
  }

  onConnect({ contact }: Member): void {
    contact.connectionsWithoutSync += 1
  }

  /** A connection has closed before it carried a message. */
  onUnused({ contact }: Member): void {
    contact.connectionsWithoutSync += 1
    contact.noteClose(this.clock.now())
  }

  onSynced({ contact }: Member): void {
    contact.connectionsWithoutSync = 0
  }

  /** `host` is the address from which the member was connected. */
  onDisconnect(member: Member, host: string): void {
    member.contact.host = host
    member.contact.noteClose(this.clock.now())

    void this.#probePort(member, host)
    this.wake()
  }

  async #probePort({ peer, description, contact }: Member, host: string): Promise<void> {
    const addresses = [...(description?.addresses ?? []), ...contact.addresses]
    const address = addresses.find((each) => each.startsWith(`${host}/`))
    if (address === undefined) return

    if (await this.network.isRefused(address)) this.events.emit({ type: 'port-refused', peer })
  }

  #addAddresses({ contact }: Member, addresses: readonly string[]): void {
    const own = this.memberlist.self.description?.addresses ?? []
    const all = [...new Set([...addresses, ...contact.addresses])]
    contact.addresses = elsewhereFirst(all, own).slice(0, addressesMax)
    contact.foundAt = this.clock.now()
  }

  // Attempts

  #tick(): void {
    const now = this.clock.now()
    const unconnected = this.memberlist.others().filter(({ isConnected }) => !isConnected)
    const isAlone = unconnected.length === this.memberlist.others().length

    for (const lookUp of this.seeds.lookUpDue(now, isAlone)) void lookUp.then(() => this.wake())

    for (const member of unconnected) {
      const isDue = now >= this.#nextAttemptAt(member)
      if (isDue && this.#dials.hasRoomFor('member')) void this.#dialMember(member, now)
    }

    const dueSeeds = this.seeds.all.filter(({ nextAt }) => now >= nextAt)
    for (const seed of dueSeeds.sort((a, b) => a.nextAt - b.nextAt)) {
      if (this.#dials.hasRoomFor(seed.kind)) void this.#dialSeed(seed, now)
    }

    // An attempt that is due and has not begun waits for the end of another dial.
    const attemptsAt = [
      ...unconnected.map((member) => this.#nextAttemptAt(member)),
      ...this.seeds.all.map(({ nextAt }) => nextAt),
    ]
    const nextAt = Math.min(
      ...attemptsAt.filter((at) => at > now),
      this.seeds.nextLookUpAt(isAlone),
    )
    this.#timer.wakeBy(Math.max(now + tickMs, nextAt))
  }

  #nextAttemptAt({ peer, contact, health }: Member): number {
    if (contact.attempts.nextAt !== undefined) return contact.attempts.nextAt

    const wasConnected = health.link !== undefined
    const restedAt = contact.disconnectedAt + (wasConnected ? pauseMs.min / 2 : 0)
    const isSecond = this.memberlist.self.peer > peer
    return Math.max(contact.lostAt, restedAt) + (isSecond ? secondDialMs : 0)
  }

  async #dialMember(member: Member, now: number): Promise<void> {
    const { attempts, lostAt } = member.contact
    attempts.nextAt = now + Math.min(pauseMs.max, Math.max(pauseMs.min, (now - lostAt) / 10))
    if (member.status === 'left' || !this.#isInMesh(member)) return

    const dial: Dial = {
      kind: 'member',
      addresses: this.#addressesOf(member, now),
      peer: member.peer,
      responseMs: responseMsOf(member.health.link, attempts),
    }
    if (dial.addresses.length === 0 || this.#dials.isUnderWay(dial)) return
    if (this.#dials.isArriving(dial)) {
      attempts.nextAt = now + secondDialMs
      return
    }

    const connected = await this.#dials.run(dial, now)
    attempts.failures = connected === undefined ? attempts.failures + 1 : 0
    this.wake()
  }

  #addressesOf(member: Member, now: number): string[] {
    // Another network can have the same addresses. So those where the member was found come first.
    const all = new Set([...member.contact.addresses, ...(member.description?.addresses ?? [])])
    if (isInSight(member, now)) return [...all]

    // A seed also finds the next run, which has another peer ID. This dial would hold it back.
    for (const { kind, peer, address } of this.seeds.all) {
      if (kind === 'configured' && peer === member.peer) all.delete(address)
    }
    return [...all]
  }

  async #dialSeed(seed: Seed, now: number): Promise<void> {
    const { self } = this.memberlist
    const { address, kind } = seed
    const owners = this.memberlist
      .all()
      .filter(
        ({ peer, description }) => peer === seed.peer || description?.addresses.includes(address),
      )
    const responseMs = responseMsOf(owners[0]?.health.link, seed)
    const dial: Dial = { kind, addresses: [address], peer: undefined, responseMs }
    if (this.#dials.isUnderWay(dial)) return

    // A member is dialled by its peer ID. Its address is still tried now and then, where its next
    // run can answer.
    const isOfMember = kind === 'remembered' && owners.length > 0
    const backOffMs = isOfMember ? pauseMs.max : pauseMs.min * 1.2 ** seed.failures
    seed.nextAt = now + Math.min(pauseMs.max, backOffMs)
    if (isOfMember && owners.some(isLive)) return

    const isThere = (owner: Member): boolean =>
      owner.isConnected || (owner === self && seed.peer === self.peer)
    const connected = owners.find(isThere)
    if (connected !== undefined) {
      this.#noteAnswer(seed, connected.peer, now)
      return
    }
    if (this.#dials.isArriving(dial)) {
      seed.nextAt = now + secondDialMs
      return
    }

    const peer = await this.#dials.run(dial, now)
    this.wake()
    if (peer === undefined) {
      seed.failures += 1
      return
    }
    this.#noteAnswer(seed, peer, now)
    if (peer !== self.peer) this.#addAddresses(this.memberlist.getOrAdd(peer), [address])
  }

  #noteAnswer(seed: Seed, peer: string, dialledAt: number): void {
    // A dial covers the first third of the round trips until the first sync.
    if (peer !== seed.peer) seed.opensUntil = dialledAt + 3 * (this.clock.now() - dialledAt)
    seed.peer = peer
    seed.failures = 0
  }

  /**
   * Beyond the full mesh each node connects with a random part of the others. Both sides compute
   * the same answer.
   */
  #isInMesh({ digest }: Member): boolean {
    const count = this.memberlist.live().length
    if (count <= mesh.fullMax) return true

    const lot = (Math.imul(this.memberlist.self.digest | 1, digest | 1) >>> 0) / 2 ** 32
    return lot < mesh.connections / count
  }
}

/** Whether discovery still finds the member, and has done so in its present status. */
function isInSight({ contact: { sightings }, health }: Member, now: number): boolean {
  return (
    sightings !== undefined && sightings.lastAt >= Math.max(health.statusAt, now - sightingGapMs)
  )
}
