/**
 * Opens this node's connections to the rest of the cluster. Dials each member that is not connected
 * and has not left the cluster (above 200 nodes, only a subset of them). Also dials each seed at
 * which no member is connected.
 *
 * Failed dials of a live member are retried with backoff. A server that is not live is left to the
 * `OutageProber` after the first failures, and is dialled again as soon as its port answers.
 */
import { DeadlineTimer, sleep, type Clock } from '../../environment.ts'
import type { EventSink } from '../../event-queue.ts'
import { sortRemoteFirst } from '../../network/address.ts'
import { limits } from '../../network/limits.ts'
import type { Network } from '../../network/network.ts'
import type { Telemetry } from '../../telemetry.ts'
import type { MembershipEvent } from '../events.ts'
import { isLive, type HealthStatus } from '../liveness/health.ts'
import type { Member } from '../member.ts'
import type { Memberlist } from '../memberlist.ts'
import { dialAddressesOf, lastAddressOf } from './addresses.ts'
import { OutageProber, type ProbeAnswer, type ProbeTarget } from './outage-prober.ts'
import {
  longTimeoutEveryNthAttempt,
  PendingDials,
  responseTimeoutMsOf,
  retryDelayMs,
  retryDelayMsAfter,
  type Dial,
} from './pending-dials.ts'
import { listProbeTargets, type SilenceDetector } from './probe-targets.ts'
import { membersAt, Seeds, type Seed, type SeedAddresses } from './seeds.ts'

/**
 * Delay before dialling after an event such as a discovery or a disconnect. The delay gives the
 * other node a chance to connect first, and lets more of its addresses arrive.
 */
const dialDelayMs = 100

/**
 * Extra delay for the node with the larger peer ID, so that two nodes do not dial each other
 * simultaneously.
 */
const secondDiallerDelayMs = 400

/**
 * How long a member still counts as discovered after mDNS last found it. A node without connections
 * announces itself every 5 s, so this tolerates a few lost packets.
 */
const discoveryExpiryMs = 25_000

/**
 * How long dials must fail before a member is reported as unreachable. Brief failures are normal
 * while a server starts or a network recovers.
 */
const unreachableAfterMs = 3000

/**
 * How long a new configured seed is dialled, and not only probed. Servers often start together, and
 * with a long list of them, each would get a probe only every few seconds.
 */
const jointStartMs = 10_000

const maxAddressesPerMember = 8

/**
 * In a cluster of up to 200 nodes, the largest supported size, every node connects to every other,
 * because that is cheaper than forwarding messages. In a larger cluster, each node has about 20
 * connections.
 */
const meshLimits = { maxFullMeshNodes: 200, partialMeshConnections: 20 }

type DiallerNetwork = Pick<Network, 'dial' | 'isArriving' | 'isListening' | 'lookUp' | 'isRefused'>

export class Dialler {
  readonly seeds: Seeds
  readonly #pendingDials: PendingDials
  readonly #prober: OutageProber
  readonly #timer: DeadlineTimer
  readonly #stopping = new AbortController()

  constructor(
    private readonly memberlist: Memberlist,
    private readonly detector: SilenceDetector,
    private readonly network: DiallerNetwork,
    private readonly clock: Clock,
    private readonly events: EventSink<MembershipEvent>,
    telemetry: Telemetry,
  ) {
    this.#pendingDials = new PendingDials(network, clock, telemetry)
    this.seeds = new Seeds(network, this.#pendingDials, clock, telemetry)
    this.#prober = new OutageProber({
      network,
      pendingDials: this.#pendingDials,
      clock,
      telemetry,
      onAnswer: (target, answer) => void this.#onProbeAnswer(target, answer),
    })
    this.#timer = new DeadlineTimer(clock, () => this.#tick())
  }

  start(): void {
    this.#timer.start()
    this.#prober.start()
    this.scheduleTick()
  }

  stop(): void {
    this.#stopping.abort()
    this.#timer.stop()
    this.#prober.stop()
  }

  /**
   * Returns the members that keep announcing themselves by mDNS, but that this node cannot connect
   * to. That usually points to a firewall.
   */
  unreachableMembers(): Member[] {
    const now = this.clock.now()
    return this.memberlist.others().filter((member) => {
      const { status, contact } = member
      const isSilent = status === 'unheard' || status === 'dead'
      const hasFailed =
        contact.attempts.failures > 0 && contact.backoffStartedAt < now - unreachableAfterMs
      return isSilent && hasFailed && isRecentlyDiscovered(member, now)
    })
  }

  /**
   * Schedules a pass that starts the dials that are due. Call this whenever a member may have new
   * addresses.
   */
  scheduleTick(): void {
    this.#timer.wakeBy(this.clock.now() + dialDelayMs)
  }

  setSeeds(addresses: SeedAddresses): void {
    this.seeds.replace(addresses)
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

  onConnect({ contact }: Member, host: string | undefined): void {
    contact.connectionsWithoutSync += 1
    contact.lastRemoteHost = host ?? contact.lastRemoteHost
    this.scheduleTick()
  }

  /**
   * Dials a former neighbour at once when a third node reports that it is alive again. A member
   * that was never connected keeps its backoff, because it probably still needs a relay.
   */
  onStatusChanged(member: Member, previousStatus: HealthStatus): void {
    if (member.isConnected) return

    const hasReturned = previousStatus === 'dead' && isLive(member)
    if (hasReturned && member.health.link !== undefined) {
      member.contact.recordReturn(this.clock.now())
    }
    this.scheduleTick()
  }

  /** Records a connection with the member that closed before it carried any message. */
  onUnused({ contact }: Member): void {
    contact.connectionsWithoutSync += 1
    contact.recordDisconnect(this.clock.now())
  }

  onSynced({ contact }: Member): void {
    contact.connectionsWithoutSync = 0
  }

  /**
   * Records a closed connection and schedules a redial. Also probes the member's port at `host`,
   * the connection's remote address, to detect a crash quickly.
   */
  onDisconnect(member: Member, host: string): void {
    const now = this.clock.now()
    member.contact.lastRemoteHost = host
    member.contact.recordDisconnect(now)

    // The seed outlives the member, which is soon removed if it is a temporary node.
    const seed = this.#findSeed(lastAddressOf(member))
    if (seed !== undefined) {
      seed.wasNeighbour = true
      seed.lastReachedAt = now
    }

    void this.#probePort(member, host)
    this.scheduleTick()
  }

  /**
   * Never probes an observed address. That may be a router, which refuses the port although the
   * node behind it is running.
   */
  async #probePort({ peer, description, contact }: Member, host: string): Promise<void> {
    const addresses = [...(description?.addresses ?? []), ...contact.addresses]
    const address = addresses.find((candidate) => candidate.startsWith(`${host}/`))
    if (address === undefined) return

    if (await this.network.isRefused(address)) this.events.emit({ type: 'port-refused', peer })
  }

  #findSeed(address: string | undefined): Seed | undefined {
    return this.seeds.all.find((seed) => seed.address === address)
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

  #tick(): void {
    const now = this.clock.now()
    const unconnected = this.memberlist.others().filter(({ isConnected }) => !isConnected)
    const isAlone = unconnected.length === this.memberlist.others().length

    for (const lookup of this.seeds.startDueLookups(now, isAlone)) {
      void lookup.then(() => this.scheduleTick())
    }

    const targets = listProbeTargets(this.memberlist, this.seeds.all, this.detector, now)
    this.#prober.setTargets(targets)
    // No event reports that a silent link carries data again, so look again soon.
    if (targets.some(({ member }) => member?.isConnected)) {
      this.#timer.wakeBy(now + retryDelayMs.min)
    }

    for (const member of unconnected) {
      const isDue = now >= this.#nextAttemptAt(member)
      if (isDue && this.#pendingDials.hasRoomFor(dialKindOf(member))) {
        void this.#dialMember(member, now)
      }
    }

    const dueSeeds = this.seeds.all.filter(({ nextAt }) => now >= nextAt)
    for (const seed of dueSeeds.sort((a, b) => a.nextAt - b.nextAt)) {
      if (this.#pendingDials.hasRoomFor(seed.kind)) void this.#dialSeed(seed, now)
    }

    // Set the timer for the next dial or DNS lookup that is due in the future. An overdue dial
    // needs no timer: it is waiting for a running dial, and this method runs again when that dial
    // finishes.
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
    const isLeftToProber =
      this.#prober.isSupported && !isLive(health) && contact.attempts.failures > 0
    if (isLeftToProber) return Number.POSITIVE_INFINITY
    if (contact.attempts.nextAt !== undefined) return contact.attempts.nextAt

    const wasConnected = health.link !== undefined
    const cooldownEndsAt = contact.disconnectedAt + (wasConnected ? retryDelayMs.min / 2 : 0)
    const dialsSecond = this.memberlist.self.peer > peer
    return (
      Math.max(contact.backoffStartedAt, cooldownEndsAt) + (dialsSecond ? secondDiallerDelayMs : 0)
    )
  }

  async #dialMember(member: Member, now: number): Promise<void> {
    const { attempts, backoffStartedAt } = member.contact
    attempts.nextAt =
      now + Math.min(retryDelayMs.max, Math.max(retryDelayMs.min, (now - backoffStartedAt) / 10))
    if (member.status === 'left' || !this.#shouldConnectTo(member)) return

    const dial: Dial = {
      kind: dialKindOf(member),
      addresses: this.#addressesOf(member, now),
      peer: member.peer,
      responseTimeoutMs: responseTimeoutMsOf(member.health.link, attempts),
    }
    if (dial.addresses.length === 0 || this.#pendingDials.isInProgress(dial)) return
    if (this.#pendingDials.hasInboundDial(dial)) {
      attempts.nextAt = now + secondDiallerDelayMs
      return
    }

    await this.#runMemberDial(member, dial, now)
  }

  async #runMemberDial({ peer, contact }: Member, dial: Dial, now: number): Promise<void> {
    const { attempts } = contact
    const result = await this.#pendingDials.run(dial, now)
    this.scheduleTick()
    if (result.kind === 'aborted') return

    const isReached = result.kind === 'connected' && result.peer === peer
    attempts.failures = isReached ? 0 : attempts.failures + 1
  }

  #addressesOf(member: Member, now: number): string[] {
    const addresses = dialAddressesOf(member)
    if (isRecentlyDiscovered(member, now)) return addresses

    const lastAddress = lastAddressOf(member)
    const uniqueAddresses = new Set(
      lastAddress === undefined ? addresses : [lastAddress, ...addresses],
    )

    // A server gets a new peer ID when it restarts, so a dial that expects this member's peer ID
    // may fail. Configured seeds are also dialled by `#dialSeed`, which accepts any peer ID. Leave
    // out those at which this member has responded, so that a failing dial does not delay the dial
    // that can succeed.
    for (const { kind, peer, address } of this.seeds.all) {
      if (kind === 'configured' && peer === member.peer) uniqueAddresses.delete(address)
    }
    return [...uniqueAddresses]
  }

  async #dialSeed(seed: Seed, now: number): Promise<void> {
    const { self } = this.memberlist
    const { address, kind } = seed
    const membersAtAddress = membersAt(seed, this.memberlist)
    const responseTimeoutMs = responseTimeoutMsOf(membersAtAddress[0]?.health.link, seed)
    const dial: Dial = { kind, addresses: [address], peer: undefined, responseTimeoutMs }
    if (this.#pendingDials.isInProgress(dial)) return

    // A seed that is not configured may belong to a member, which `#dialMember` already dials by
    // peer ID. If that member is not live, the address must also be tried without a peer ID, in
    // case the server has restarted with a new one.
    const belongsToMember = kind !== 'configured' && membersAtAddress.length > 0
    const hasLiveMember = membersAtAddress.some(isLive)
    seed.nextAt = now + (belongsToMember ? retryDelayMs.max : retryDelayMsAfter(seed.failures))
    if (hasLiveMember) seed.lastReachedAt = now
    if (belongsToMember && hasLiveMember) {
      if (membersAtAddress.some(({ isConnected }) => isConnected)) seed.wasNeighbour = false
      return
    }

    const isReached = (owner: Member): boolean =>
      owner.isConnected || (owner === self && seed.peer === self.peer)
    const connectedMember = membersAtAddress.find(isReached)
    if (connectedMember !== undefined) {
      this.#recordSeedResponse(seed, connectedMember.peer, now)
      return
    }

    const isLost = !hasLiveMember && (belongsToMember || hasBeenTried(seed, now))
    if (this.#prober.isSupported && isLost) {
      seed.nextAt = now + retryDelayMs.max
      return
    }
    if (this.#pendingDials.hasInboundDial(dial)) {
      seed.nextAt = now + secondDiallerDelayMs
      return
    }

    await this.#runSeedDial(seed, dial, now)
  }

  async #runSeedDial(seed: Seed, dial: Dial, now: number): Promise<void> {
    const result = await this.#pendingDials.run(dial, now)
    this.scheduleTick()
    if (result.kind === 'failed') seed.failures += 1
    if (result.kind !== 'connected') return

    const { peer } = result
    this.#recordSeedResponse(seed, peer, now)
    if (peer === this.memberlist.self.peer) return

    const member = this.memberlist.getOrAdd(peer)
    if (seed.kind !== 'observed') this.#addAddresses(member, [seed.address])
  }

  #recordSeedResponse(seed: Seed, peer: string, dialledAt: number): void {
    // If the peer is new at this seed, estimate when this node will have received the peer's state,
    // so that startup can wait until then. Connecting and fetching the state takes about three
    // times as long as the dial alone.
    if (peer !== seed.peer) seed.connectingUntil = dialledAt + 3 * (this.clock.now() - dialledAt)
    seed.peer = peer
    seed.failures = 0
    seed.wasNeighbour = false
    seed.nextAt = Math.min(seed.nextAt, this.clock.now() + retryDelayMs.min)
  }

  /** Reconnects to an address whose port has answered after an outage. */
  async #onProbeAnswer({ address, member }: ProbeTarget, answer: ProbeAnswer): Promise<void> {
    const probedAt = this.clock.now() - answer.elapsedMs
    const { signal } = this.#stopping

    // TCP doubles its retransmission delay during an outage, so a connection can stay silent for
    // seconds after the link has returned. A frozen process answers every probe, and keeps its
    // connection.
    if (member?.isConnected === true) {
      const { link } = member.health
      if (!answer.wasDown || link === undefined || !this.detector.isSilent(link)) return
      this.events.emit({ type: 'connection-dead', peer: member.peer, cause: 'outage' })
    }

    // Both sides can notice the end of an outage at the same moment, and only one should dial.
    const dialsSecond = member !== undefined && this.memberlist.self.peer > member.peer
    await sleep(this.clock, dialsSecond ? dialDelayMs : 0, signal)
    const giveUpAt = this.clock.now() + 2 * retryDelayMs.min
    while (this.network.isArriving?.(address) === true) {
      if (signal.aborted || this.clock.now() >= giveUpAt) return
      await sleep(this.clock, secondDiallerDelayMs, signal)
    }

    // Accept any peer where possible, because the server may have restarted during the outage.
    const seed = this.#findSeed(address)
    const isVacant = seed !== undefined && !membersAt(seed, this.memberlist).some(isLive)
    const dial: Dial = {
      kind: isVacant ? seed.kind : 'member',
      addresses: [address],
      peer: isVacant ? undefined : member?.peer,
      responseTimeoutMs: limits.responseTimeoutMs(answer.elapsedMs),
    }
    await this.#pendingDials.abortUnanswered(dial, probedAt)

    const isRedundant = this.#pendingDials.isInProgress(dial) || member?.isConnected === true
    if (signal.aborted || isRedundant) return

    if (isVacant) await this.#runSeedDial(seed, dial, this.clock.now())
    else if (member !== undefined) await this.#runMemberDial(member, dial, this.clock.now())
  }

  /**
   * Returns whether this node should connect to a member. Normally every node connects to every
   * other, but in a very large cluster each connects to a pseudo-random subset. The choice depends
   * only on the pair of peer IDs, so both nodes agree on it.
   */
  #shouldConnectTo({ peerHash }: Member): boolean {
    const count = this.memberlist.live().length
    if (count <= meshLimits.maxFullMeshNodes) return true

    const pairFraction =
      (Math.imul(this.memberlist.self.peerHash | 1, peerHash | 1) >>> 0) / 2 ** 32
    return pairFraction < meshLimits.partialMeshConnections / count
  }
}

/**
 * Returns whether a seed has had its initial dials. One of them must allow for the slowest
 * supported link, because startup and the diagnosis wait for that result.
 */
function hasBeenTried({ kind, failures, addedAt }: Seed, now: number): boolean {
  const mayBeStarting = kind === 'configured' && now < addedAt + jointStartMs
  return failures >= longTimeoutEveryNthAttempt.unknown && !mayBeStarting
}

const dialKindOf = ({ contact }: Member): Dial['kind'] =>
  contact.attempts.failures === 0 ? 'member' : 'member-retry'

/**
 * Returns whether mDNS discovery has found the member recently. A discovery from before the
 * member's last status change, such as being declared dead, does not count.
 */
function isRecentlyDiscovered(
  { contact: { discoveryPeriod }, health }: Member,
  now: number,
): boolean {
  return (
    discoveryPeriod !== undefined &&
    discoveryPeriod.lastAt >= Math.max(health.statusChangedAt, now - discoveryExpiryMs)
  )
}
