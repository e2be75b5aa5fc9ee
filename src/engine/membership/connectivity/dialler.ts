/**
 * Opens this node's connections, by carrying out the steps that `nextStepOf` chooses for each seed.
 * It keeps the probes within their budget, and avoids dials that would duplicate a connection.
 */
import { DeadlineTimer } from '../../basics/clock.ts'
import type { EventSink } from '../../basics/event-queue.ts'
import type { Network } from '../../network/network.ts'
import type { Telemetry } from '../../basics/telemetry.ts'
import type { MembershipEvent } from '../events.ts'
import type { FailureDetector } from '../liveness/failure-detector.ts'
import { isLive, type HealthStatus } from '../liveness/health.ts'
import { isDescribed, isSynced, type Member } from '../member.ts'
import { ProbeBudget } from './probe-budget.ts'
import { nextStepOf, type Seed } from './seed.ts'
import {
  hasStalledAt,
  lastAddressOf,
  ownAddressesOf,
  Seeds,
  type SeedsDependencies,
} from './seeds.ts'

/**
 * Delay before dialling after an event such as a discovery. The delay gives the other node a chance
 * to connect first, and lets more of its addresses arrive.
 */
const tickDelayMs = 100

/** While only probes are sent, the list of seeds is rebuilt this often, to save CPU time. */
const updateIntervalMs = 2000

/** How often to look again while a dial waits for a connection that the other node is opening. */
const arrivalPollMs = 400

/** The response to a dial is late after two round trips, but a busy host gets at least this long. */
const minLateResponseMs = 100

/**
 * The longest round trip at which a silent connection is worth replacing. On a slower link, a new
 * handshake takes longer than TCP's next retransmission does.
 */
const maxReplacementRoundTripMs = 150

/**
 * The timeout for probing a silent neighbour's other addresses, whose round trip is unknown. It
 * allows for a loaded mobile link. On a slower backup, the handshake alone would outlast most gaps
 * of the main line.
 */
const backupProbeTimeoutMs = 400

/**
 * The most dials of new seeds at once. More handshakes would only slow each other down. Configured
 * seeds, members and known servers have a limit each, so that none waits behind another kind.
 */
const maxConcurrentDials = 4

export interface DiallerDependencies extends SeedsDependencies {
  readonly network: Pick<
    Network,
    'dial' | 'redial' | 'isArriving' | 'isListening' | 'isServing' | 'lookUp' | 'isRefused'
  >
  readonly detector: Pick<FailureDetector, 'isSilent' | 'hasTimedOut'>
  readonly events: EventSink<MembershipEvent>
  readonly telemetry: Telemetry
}

interface RunningDial {
  /** The limit against which the dial counts. A dial that follows an answer has none. */
  readonly kind: 'configured' | 'member' | 'known' | undefined
  readonly abortController: AbortController
}

export class Dialler {
  readonly seeds: Seeds
  readonly #budget = new ProbeBudget()
  readonly #dials = new Map<Seed, RunningDial>()
  readonly #timer: DeadlineTimer
  #updateDueAt = 0

  constructor(private readonly deps: DiallerDependencies) {
    this.seeds = new Seeds(deps)
    this.#timer = new DeadlineTimer(deps.clock, () => this.#tick())
  }

  start(): void {
    this.#timer.start()
    this.scheduleTick()
  }

  stop(): void {
    this.#timer.stop()
  }

  /** Call this whenever the members, the known servers or their addresses may have changed. */
  scheduleTick(delayMs = tickDelayMs): void {
    this.#updateDueAt = 0
    this.#timer.wakeBy(this.deps.clock.now() + delayMs)
  }

  usePeers(peers: readonly string[]): void {
    this.seeds.configure(peers)
    this.scheduleTick()
  }

  onDiscover(member: Member, addresses: readonly string[]): void {
    member.contact.onAnnounced(this.deps.clock.now())
    this.#addAddresses(member, addresses)
    if (!member.isConnected) this.scheduleTick()
  }

  /** Records that bytes have arrived from a member, which proves a completed handshake. */
  onData({ contact }: Member): void {
    // Most calls are repeats, which need no reading of the clock.
    if (contact.firstHandshakeAt === undefined) contact.onHandshake(this.deps.clock.now())
  }

  onConnect(member: Member, host: string | undefined): void {
    this.onData(member)
    member.contact.onConnect(host)
    this.scheduleTick()
  }

  /**
   * Ends the backoff of a former neighbour when a third node reports that it is alive again. A member
   * that was never connected keeps its backoff, because it probably still needs a relay.
   */
  onStatusChanged(member: Member, previousStatus: HealthStatus): void {
    member.contact.onStatusChanged()
    if (member.isConnected) return

    const hasReturned = previousStatus === 'dead' && isLive(member)
    if (hasReturned && member.health.timing !== undefined) {
      member.contact.onReturnedFromDead(this.deps.clock.now())
    }
    this.scheduleTick()
  }

  onUnused({ contact, sync }: Member): void {
    contact.onUnused(this.deps.clock.now())
    contact.onClosedStalled({ mayBeOutage: sync.stage !== undefined })
  }

  onSynced({ contact }: Member): void {
    contact.onSynced()
  }

  onDisconnect(member: Member, host: string): void {
    const { contact, health } = member
    const now = this.deps.clock.now()
    contact.onDisconnect(host, now)

    // Without an address to probe, an outage is ruled out only if no sync has ever worked.
    const isUnprobed = lastAddressOf(member) === undefined && member.sync.stage !== undefined
    const hasTimedOut = this.deps.detector.hasTimedOut(member)
    if (!isSynced(member) && hasTimedOut) {
      contact.onClosedStalled({ mayBeOutage: contact.hasSeenOutage || isUnprobed })
    } else {
      contact.onClosedWithoutStall()
    }

    for (const seed of this.seeds.of(member)) {
      seed.onDisconnect(health.timing?.roundTripMs, { hasTimedOut })
      if (seed.address === lastAddressOf(member)) seed.onLost(now)
    }
    this.scheduleTick()
  }

  /**
   * Finds out whether a member that has just disconnected has crashed, in which case its host
   * refuses its port. Two refusals prove nothing. At an observed address, a router may be what
   * refuses. And a running member closes a connection that has stopped working, while its firewall
   * may always have refused this node.
   */
  async checkForCrash(member: Member, { wasWorking }: { wasWorking: boolean }): Promise<void> {
    const { network, events } = this.deps
    const address = lastAddressOf(member)
    if (address === undefined || !ownAddressesOf(member).includes(address)) return
    if (!wasWorking && this.seeds.at([address])[0]?.hasAccepted !== true) return
    // In a failover, the member has just answered at another address, whatever the failed path says.
    if (this.seeds.of(member).some(({ phase }) => phase === 'answered')) return

    if (await network.isRefused(address)) events.emit({ type: 'port-refused', peer: member.peer })
  }

  #addAddresses({ contact }: Member, addresses: readonly string[]): void {
    const { memberlist, clock } = this.deps
    contact.onFoundAt(addresses, memberlist.self.description?.addresses ?? [], clock.now())
  }

  #tick(): void {
    const now = this.deps.clock.now()
    if (now >= this.#updateDueAt) {
      this.#updateDueAt = now + updateIntervalMs
      this.seeds.update()
    }
    this.#startLookups(now)

    // A seed that has answered goes before the other addresses of its member.
    const seeds = this.seeds.all
    const answered = seeds.filter(({ phase }) => phase === 'answered')
    for (const seed of new Set([...answered, ...seeds])) {
      const { action, at } = nextStepOf(seed, this.seeds.contextOf(seed))
      if (now < at) continue
      if (action === 'dial') this.#dialUnlessRedundant(seed, now)
      if (action === 'redial') this.#run(`the dial of ${seed.address}`, this.#redial(seed))
      if (action === 'extra-probe') this.#run(`the probe of ${seed.address}`, this.#probe(seed))
    }
    for (const seed of this.#dials.keys()) this.#probeSiblingsIfLate(seed, now)

    const candidates = seeds.map((seed) => ({ seed, context: this.seeds.contextOf(seed) }))
    const seed = this.#budget.takeTurn(candidates, now)
    if (seed !== undefined) this.#run(`the probe of ${seed.address}`, this.#probe(seed))

    // An overdue dial needs no timer. It waits for another seed, whose dial causes the next tick.
    let nextAt = Number.POSITIVE_INFINITY
    for (const candidate of candidates) {
      const { action, at } = nextStepOf(candidate.seed, candidate.context)
      const isBudgeted = action === 'probe' || action === 'slow-probe'
      const dueAt = isBudgeted ? Math.max(at, this.#budget.nextTurnAt) : at
      if (dueAt > now) nextAt = Math.min(nextAt, dueAt)
    }
    this.#timer.wakeBy(nextAt)
  }

  /** Runs a task in the background, and looks for the next steps when it has ended. */
  #run(action: string, task: Promise<void>): void {
    const { telemetry, clock } = this.deps
    const wake = (): void => this.#timer.wakeBy(clock.now())
    telemetry.runInBackground(action, task.finally(wake))
  }

  #startLookups(now: number): void {
    const { memberlist, telemetry } = this.deps
    const isAlone = !memberlist.others().some(({ isConnected }) => isConnected)

    for (const peer of this.seeds.configuredPeers) {
      const isFailing = this.seeds.at(peer.addresses ?? []).some(({ failures }) => failures > 0)
      const dueAt = peer.nextLookupAt(isAlone || isFailing ? 'fast' : 'normal')
      if (now < dueAt) {
        this.#timer.wakeBy(dueAt)
        continue
      }
      // List the new seeds at once, so that startup sees no gap between the name and its addresses.
      const lookup = peer.lookUp(telemetry).then(() => this.seeds.update())
      this.#run(`the lookup of ${peer.entry}`, lookup)
    }
  }

  #dialUnlessRedundant(seed: Seed, now: number): void {
    const kind = this.#kindOf(seed)
    const running = [...this.#dials.values()].filter((dial) => dial.kind === kind)
    if (kind !== undefined && running.length >= maxConcurrentDials) return

    // Dial one address of a member at a time. An address that has answered need not wait for one
    // that has not: the network ends an aborted dial only if it has had no response.
    const members = this.seeds.membersAt(seed)
    const siblings = this.seeds.siblingsOf(seed)
    const siblingDials = siblings.flatMap((sibling) => this.#dials.get(sibling) ?? [])
    if (seed.phase === 'answered') {
      for (const { abortController } of siblingDials) abortController.abort()
    }
    const isOpening = ({ phase, peer }: Seed): boolean =>
      phase === 'opening' && members.some((each) => each.peer === peer)
    const waitsForSibling = seed.phase !== 'opening' && siblings.some(isOpening)
    if (siblingDials.length > 0 || waitsForSibling) return

    if ([seed, ...siblings].some(({ address }) => this.#isArriving(address))) {
      this.#timer.wakeBy(now + arrivalPollMs)
      return
    }
    this.#run(`the dial of ${seed.address}`, this.#dial(seed, kind))
  }

  /**
   * Probes a member's other addresses, once each, if a dial gets no response in the usual time.
   * Otherwise a path that has just failed would hold up its backup until the dial times out.
   */
  #probeSiblingsIfLate(seed: Seed, now: number): void {
    if (seed.phase !== 'dialling' || seed.roundTripMs === undefined) return

    const lateAt = seed.attemptedAt + Math.max(minLateResponseMs, 2 * seed.roundTripMs)
    for (const sibling of this.seeds.siblingsOf(seed)) {
      if (sibling.phase !== 'new' || sibling.probeCount > 0) continue

      if (now < lateAt) this.#timer.wakeBy(lateAt)
      else this.#run(`the probe of ${sibling.address}`, this.#probe(sibling))
    }
  }

  #kindOf(seed: Seed): RunningDial['kind'] {
    if (seed.phase !== 'new') return undefined
    if (this.seeds.contextOf(seed).isConfigured) return 'configured'
    return this.seeds.membersAt(seed).length > 0 ? 'member' : 'known'
  }

  /** Returns whether a node on this host is connecting, or has connected but is still unknown. */
  #isArriving(address: string): boolean {
    const { network, memberlist } = this.deps
    const isUnknownNeighbour = (member: Member): boolean =>
      member.isConnected &&
      !isDescribed(member) &&
      !isSynced(member) &&
      member.contact.addresses.length === 0 &&
      address.startsWith(`${member.contact.lastRemoteHost}/`)
    return network.isArriving(address) || memberlist.others().some(isUnknownNeighbour)
  }

  async #dial(seed: Seed, kind: RunningDial['kind']): Promise<void> {
    const { network, memberlist, clock, telemetry } = this.deps
    const { address, phase, responseTimeoutMs } = seed
    const members = this.seeds.membersAt(seed)
    const isListed = (server: { addresses: readonly string[] }): boolean =>
      server.addresses.includes(address)
    const isOnlyObserved =
      !this.seeds.contextOf(seed).isConfigured &&
      !members.some((member) => ownAddressesOf(member).includes(address)) &&
      !this.deps.knownServers.servers.some(isListed)

    // Accept any peer, because the server may have restarted. The exception is a connection that is
    // opening, because naming its peer lets the network reuse it.
    const expectedPeer = phase === 'opening' ? seed.peer : undefined

    const abortController = new AbortController()
    this.#dials.set(seed, { kind, abortController })
    seed.onDialStarted(clock.now())
    try {
      const onResponse = (): void => seed.onResponse(clock.now())
      const { signal } = abortController
      const peer = await network.dial(
        [address],
        expectedPeer,
        responseTimeoutMs,
        onResponse,
        signal,
      )
      telemetry.onDial(peer === undefined ? 'failed' : 'connected')
      if (peer === undefined) return

      // Add the member first. A member that is newer than the handshake would restart the seed.
      if (peer !== memberlist.self.peer) {
        const member = memberlist.getOrAdd(peer)
        this.onData(member)
        if (!isOnlyObserved) this.#addAddresses(member, [address])
      }
      seed.onHandshake(peer, clock.now())
    } finally {
      const hasResponded = phase === 'answered' || seed.phase === 'handshaking'
      const failure = hasResponded ? 'unusable' : 'unanswered'
      if (seed.isBeingDialled) seed.onDialFailed(failure, clock.now())
      this.#dials.delete(seed)
      this.scheduleTick(0)
    }
  }

  async #redial(seed: Seed): Promise<void> {
    const { network, memberlist, clock } = this.deps
    seed.onRedialStarted(clock.now())
    const peer = await network.redial(seed.address, seed.responseTimeoutMs)
    const isNew =
      peer !== undefined &&
      peer !== memberlist.self.peer &&
      memberlist.find(peer)?.description === undefined
    if (isNew) seed.onNewNodeFound()
  }

  async #probe(seed: Seed): Promise<void> {
    const { network, clock, telemetry } = this.deps
    const { address, probeCount: unansweredCount } = seed
    const sentAt = clock.now()
    const neighbour = this.seeds.silentNeighbourAt(seed)
    const timeoutMs = probeTimeoutMsOf(seed, neighbour)
    seed.onProbeSent(sentAt)

    let failure: 'unanswered' | 'refused' = 'unanswered'
    const onRefused = (): void => {
      failure = 'refused'
    }
    if (!(await network.isListening(address, timeoutMs, onRefused))) {
      telemetry.onDial('failed')
      seed.onProbeFailed(failure, timeoutMs, this.seeds.contextOf(seed), clock.now())
      // One lost packet is no outage.
      if (neighbour !== undefined && unansweredCount > 0) neighbour.contact.onOutage()
      return
    }

    // The connection has closed during the probe. A path that drops large packets answers every
    // probe, so this answer must not move the address ahead of the others.
    const hasClosed = neighbour?.isConnected === false
    if (hasClosed && unansweredCount === 0 && hasStalledAt(neighbour, seed)) return

    const elapsedMs = clock.now() - sentAt
    const isReplaceable =
      neighbour !== undefined &&
      (await this.#shouldReplaceConnection(neighbour, seed, { unansweredCount, timeoutMs }))
    this.#onAnswer(seed, elapsedMs, isReplaceable ? neighbour : undefined)
  }

  /** Decides whether to replace a silent connection, now that this seed has answered a probe. */
  async #shouldReplaceConnection(
    neighbour: Member,
    seed: Seed,
    { unansweredCount, timeoutMs }: { unansweredCount: number; timeoutMs: number },
  ): Promise<boolean> {
    if (neighbour.health.timing!.idleRoundTripMs >= maxReplacementRoundTripMs) return false
    // A link that drops large packets answers every probe. The diagnosis finds that fault only if
    // the connection is left to time out.
    if (!isSynced(neighbour)) return neighbour.contact.hasSeenOutage

    const hasOutageEnded = unansweredCount > 0 && seed.address === lastAddressOf(neighbour)
    if (hasOutageEnded) return true

    // The port of a frozen process answers too, and its connection will resume. If the process is
    // running, the fault is on the path of the old connection.
    if (!this.seeds.canFailOver(neighbour, seed)) return false
    return this.deps.network.isServing(seed.address, timeoutMs)
  }

  /** Closes the connection with `neighbourToReconnect` if it is still silent. */
  #onAnswer(seed: Seed, elapsedMs: number, neighbourToReconnect: Member | undefined): void {
    const { clock, events } = this.deps
    seed.onProbeAccepted()
    this.seeds.update()
    this.scheduleTick(0)

    const neighbour = this.seeds.silentNeighbourAt(seed)
    if (neighbour === undefined) {
      if (seed.hasFailed || seed.phase === 'new') seed.onAnswer(elapsedMs, clock.now())
      return
    }
    if (neighbour !== neighbourToReconnect) return seed.onReached()

    seed.onAnswer(elapsedMs, clock.now())
    events.emit({ type: 'connection-dead', peer: neighbour.peer, cause: 'outage' })
  }
}

/** The timeout is short for a silent connection, so that no retransmitted SYN hides an outage. */
function probeTimeoutMsOf(seed: Seed, silentNeighbour: Member | undefined): number {
  if (silentNeighbour?.health.timing === undefined) return seed.responseTimeoutMs

  const isBackup = seed.address !== lastAddressOf(silentNeighbour)
  const minTimeoutMs = isBackup ? backupProbeTimeoutMs : maxReplacementRoundTripMs
  return Math.max(minTimeoutMs, 1.5 * silentNeighbour.health.timing.idleRoundTripMs)
}
