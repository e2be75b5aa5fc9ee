/**
 * The dialler dials every member without a connection, and every seed without a live member, with
 * growing pauses and for ever.
 */
import { DeadlineTimer, type Clock } from '../../environment.ts'
import type { EventSink } from '../../event-queue.ts'
import { sortRemoteFirst } from '../../network/address.ts'
import type { Network } from '../../network/network.ts'
import type { Telemetry } from '../../telemetry.ts'
import type { MembershipEvent } from '../events.ts'
import { isLive } from '../liveness/health.ts'
import type { Member } from '../member.ts'
import type { Memberlist } from '../memberlist.ts'
import { PendingDials, retryDelayMs, responseTimeoutMsOf, type Dial } from './pending-dials.ts'
import { Seeds, type Seed } from './seeds.ts'

/**
 * The time from an event to the dials that follow from it. Meanwhile the other side can connect,
 * and more addresses can arrive.
 */
const dialDelayMs = 100

/** The side with the larger peer ID waits this long, so that both do not dial at once. */
const secondDiallerDelayMs = 400

/** Discovery finds a node that is isolated at least every 10 s, unless a packet gets lost. */
const discoveryExpiryMs = 25_000

/** While a server starts or a network returns, attempts can fail for this long. */
const unreachableAfterMs = 3000

const maxAddressesPerMember = 8

/**
 * Up to the largest stated size, all nodes connect with each other, since forwarding would cost
 * each of them more. Beyond it, each has about 20 connections.
 */
const meshLimits = { maxFullMeshNodes: 200, partialMeshConnections: 20 }

type DiallerNetwork = Pick<Network, 'dial' | 'isArriving' | 'lookUp' | 'isRefused'>

export class Dialler {
  readonly seeds: Seeds
  readonly #dials: PendingDials
  readonly #timer: DeadlineTimer

  constructor(
    private readonly memberlist: Memberlist,
    private readonly network: DiallerNetwork,
    private readonly clock: Clock,
    private readonly events: EventSink<MembershipEvent>,
    telemetry: Telemetry,
  ) {
    this.#dials = new PendingDials(network, clock, telemetry)
    this.seeds = new Seeds(network, this.#dials, clock, telemetry)
    this.#timer = new DeadlineTimer(clock, () => this.#tick())
  }

  start(): void {
    this.#timer.start()
    this.scheduleTick()
  }

  stop(): void {
    this.#timer.stop()
  }

  /** The members that discovery has been finding for some time, and that accept no connection. */
  unreachableMembers(): Member[] {
    const now = this.clock.now()
    return this.memberlist.others().filter((member) => {
      const { status, contact } = member
      const isSilent = status === 'unheard' || status === 'dead'
      const hasFailed = contact.attempts.failures > 0 && contact.lostAt < now - unreachableAfterMs
      return isSilent && hasFailed && isRecentlyDiscovered(member, now)
    })
  }

  // Inputs

  /** Call it when a member can have new addresses. */
  scheduleTick(): void {
    this.#timer.wakeBy(this.clock.now() + dialDelayMs)
  }

  setSeeds(configured: readonly string[], remembered: readonly string[]): void {
    this.seeds.replace(configured, remembered)
    this.scheduleTick()
  }

  onDiscover(member: Member, addresses: readonly string[]): void {
    const now = this.clock.now()
    const { discoveryPeriod } = member.contact
    const firstAt =
      discoveryPeriod !== undefined && isRecentlyDiscovered(member, now)
        ? discoveryPeriod.firstAt
        : now
    member.contact.recordDiscovery({ firstAt, lastAt: now })

    this.#addAddresses(member, addresses)
    if (!member.isConnected) this.scheduleTick()
  }

  onConnect({ contact }: Member): void {
    contact.connectionsWithoutSync += 1
  }

  /** A connection has closed before it carried a message. */
  onUnused({ contact }: Member): void {
    contact.connectionsWithoutSync += 1
    contact.recordDisconnect(this.clock.now())
  }

  onSynced({ contact }: Member): void {
    contact.connectionsWithoutSync = 0
  }

  /** `host` is the address from which the member was connected. */
  onDisconnect(member: Member, host: string): void {
    member.contact.host = host
    member.contact.recordDisconnect(this.clock.now())

    void this.#probePort(member, host)
    this.scheduleTick()
  }

  async #probePort({ peer, description, contact }: Member, host: string): Promise<void> {
    const addresses = [...(description?.addresses ?? []), ...contact.addresses]
    const address = addresses.find((candidate) => candidate.startsWith(`${host}/`))
    if (address === undefined) return

    if (await this.network.isRefused(address)) this.events.emit({ type: 'port-refused', peer })
  }

  #addAddresses({ contact }: Member, addresses: readonly string[]): void {
    const ownAddresses = this.memberlist.self.description?.addresses ?? []
    const uniqueAddresses = [...new Set([...addresses, ...contact.addresses])]
    contact.addresses = sortRemoteFirst(uniqueAddresses, ownAddresses).slice(
      0,
      maxAddressesPerMember,
    )
    contact.lastFoundAt = this.clock.now()
  }

  // Attempts

  #tick(): void {
    const now = this.clock.now()
    const unconnected = this.memberlist.others().filter(({ isConnected }) => !isConnected)
    const isAlone = unconnected.length === this.memberlist.others().length

    for (const lookup of this.seeds.startDueLookups(now, isAlone)) {
      void lookup.then(() => this.scheduleTick())
    }

    for (const member of unconnected) {
      const isDue = now >= this.#nextAttemptAt(member)
      if (isDue && this.#dials.hasRoomFor('member')) void this.#dialMember(member, now)
    }

    const dueSeeds = this.seeds.all.filter(({ nextAt }) => now >= nextAt)
    for (const seed of dueSeeds.sort((a, b) => a.nextAt - b.nextAt)) {
      if (this.#dials.hasRoomFor(seed.kind)) void this.#dialSeed(seed, now)
    }

    // An attempt that is due and has not begun waits for the end of another dial.
    const attemptTimes = [
      ...unconnected.map((member) => this.#nextAttemptAt(member)),
      ...this.seeds.all.map(({ nextAt }) => nextAt),
    ]
    const nextAt = Math.min(
      ...attemptTimes.filter((at) => at > now),
      this.seeds.nextLookupAt(isAlone),
    )
    this.#timer.wakeBy(Math.max(now + dialDelayMs, nextAt))
  }

  #nextAttemptAt({ peer, contact, health }: Member): number {
    if (contact.attempts.nextAt !== undefined) return contact.attempts.nextAt

    const wasConnected = health.link !== undefined
    const cooldownEndsAt = contact.disconnectedAt + (wasConnected ? retryDelayMs.min / 2 : 0)
    const dialsSecond = this.memberlist.self.peer > peer
    return Math.max(contact.lostAt, cooldownEndsAt) + (dialsSecond ? secondDiallerDelayMs : 0)
  }

  async #dialMember(member: Member, now: number): Promise<void> {
    const { attempts, lostAt } = member.contact
    attempts.nextAt =
      now + Math.min(retryDelayMs.max, Math.max(retryDelayMs.min, (now - lostAt) / 10))
    if (member.status === 'left' || !this.#isInMesh(member)) return

    const dial: Dial = {
      kind: 'member',
      addresses: this.#addressesOf(member, now),
      peer: member.peer,
      responseTimeoutMs: responseTimeoutMsOf(member.health.link, attempts),
    }
    if (dial.addresses.length === 0 || this.#dials.isInProgress(dial)) return
    if (this.#dials.hasInboundDial(dial)) {
      attempts.nextAt = now + secondDiallerDelayMs
      return
    }

    const connectedPeer = await this.#dials.run(dial, now)
    attempts.failures = connectedPeer === undefined ? attempts.failures + 1 : 0
    this.scheduleTick()
  }

  #addressesOf(member: Member, now: number): string[] {
    // Another network can have the same addresses. So those where the member was found come first.
    const uniqueAddresses = new Set([
      ...member.contact.addresses,
      ...(member.description?.addresses ?? []),
    ])
    if (isRecentlyDiscovered(member, now)) return [...uniqueAddresses]

    // A seed also finds the next run, which has another peer ID. This dial would hold it back.
    for (const { kind, peer, address } of this.seeds.all) {
      if (kind === 'configured' && peer === member.peer) uniqueAddresses.delete(address)
    }
    return [...uniqueAddresses]
  }

  async #dialSeed(seed: Seed, now: number): Promise<void> {
    const { self } = this.memberlist
    const { address, kind } = seed
    const owners = this.memberlist
      .all()
      .filter(
        ({ peer, description }) => peer === seed.peer || description?.addresses.includes(address),
      )
    const responseTimeoutMs = responseTimeoutMsOf(owners[0]?.health.link, seed)
    const dial: Dial = { kind, addresses: [address], peer: undefined, responseTimeoutMs }
    if (this.#dials.isInProgress(dial)) return

    // A member is dialled by its peer ID. Its address is still tried now and then, where its next
    // run can answer.
    const belongsToMember = kind === 'remembered' && owners.length > 0
    const backoffMs = belongsToMember ? retryDelayMs.max : retryDelayMs.min * 1.2 ** seed.failures
    seed.nextAt = now + Math.min(retryDelayMs.max, backoffMs)
    if (belongsToMember && owners.some(isLive)) return

    const isReached = (owner: Member): boolean =>
      owner.isConnected || (owner === self && seed.peer === self.peer)
    const connectedOwner = owners.find(isReached)
    if (connectedOwner !== undefined) {
      this.#recordSeedResponse(seed, connectedOwner.peer, now)
      return
    }
    if (this.#dials.hasInboundDial(dial)) {
      seed.nextAt = now + secondDiallerDelayMs
      return
    }

    const peer = await this.#dials.run(dial, now)
    this.scheduleTick()
    if (peer === undefined) {
      seed.failures += 1
      return
    }
    this.#recordSeedResponse(seed, peer, now)
    if (peer !== self.peer) this.#addAddresses(this.memberlist.getOrAdd(peer), [address])
  }

  #recordSeedResponse(seed: Seed, peer: string, dialledAt: number): void {
    // A dial covers the first third of the round trips until the first sync.
    if (peer !== seed.peer) seed.connectingUntil = dialledAt + 3 * (this.clock.now() - dialledAt)
    seed.peer = peer
    seed.failures = 0
  }

  /**
   * Beyond the full mesh each node connects with a random part of the others. Both sides compute
   * the same answer.
   */
  #isInMesh({ peerHash }: Member): boolean {
    const count = this.memberlist.live().length
    if (count <= meshLimits.maxFullMeshNodes) return true

    const pairFraction =
      (Math.imul(this.memberlist.self.peerHash | 1, peerHash | 1) >>> 0) / 2 ** 32
    return pairFraction < meshLimits.partialMeshConnections / count
  }
}

/** Whether discovery still finds the member, and has done so in its present status. */
function isRecentlyDiscovered(
  { contact: { discoveryPeriod }, health }: Member,
  now: number,
): boolean {
  return (
    discoveryPeriod !== undefined &&
    discoveryPeriod.lastAt >= Math.max(health.statusChangedAt, now - discoveryExpiryMs)
  )
}
