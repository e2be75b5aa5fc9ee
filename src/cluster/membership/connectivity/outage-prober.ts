/**
 * Finds out when an outage has ended, by probing the ports of the servers that this node has lost.
 *
 * A port probe is a bare TCP connection attempt. It costs far less than a dial, it can overlap with
 * other attempts, and it does not depend on the peer ID, which changes if the server restarts. The
 * addresses being probed are the targets. They share one budget, so the cost of an outage does not
 * depend on its size, and the time to notice its end does not depend on its length.
 */
import { DeadlineTimer, type Clock } from '../../environment.ts'
import { limits } from '../../network/limits.ts'
import type { Network } from '../../network/network.ts'
import type { Telemetry } from '../../telemetry.ts'
import type { Member } from '../member.ts'
import {
  longTimeoutEveryNthAttempt,
  retryDelayMs,
  retryDelayMsAfter,
  type PendingDials,
} from './pending-dials.ts'

const probeIntervalMs = 1000 / 3

/** One address gets at most half of the budget. */
const minAddressIntervalMs = 2 * probeIntervalMs

/** A server that has been gone for this long is probed only once per `retryDelayMs.max`. */
const longAbsenceMs = 86_400_000

/** Connections that close within this time of each other were probably lost in the same outage. */
const sameOutageMs = 20_000

/**
 * The longest round trip at which a silent connection is worth replacing. On a slower link, a new
 * handshake takes longer than TCP's next retransmission does.
 */
export const maxReplacementRoundTripMs = 150

/**
 * The order in which the targets take turns, by group. `latest` has the neighbours lost in the most
 * recent outage, `earlier` those lost before, and the other targets are grouped by their `kind`. A
 * group without a due target is skipped.
 *
 * One answer is enough to heal a partition, so the targets that are most likely to answer must not
 * wait behind old or unreachable ones.
 */
const groupRotation = ['latest', 'configured', 'latest', 'earlier', 'latest', 'other'] as const
type Group = (typeof groupRotation)[number]

export interface ProbeTarget {
  readonly address: string
  /**
   * Why the address is expected to answer: a `neighbour` was connected at this host until the
   * outage, or the address is `configured` in the `peers` option.
   */
  readonly kind: 'neighbour' | 'configured' | 'other'
  /** When the server was lost, or when this node started to look for it. */
  readonly lostAt: number
  /** The member that is expected at the address. It is still connected if its link is silent. */
  readonly member: Member | undefined
}

export interface ProbeAnswer {
  /** How long the answer took. This exceeds the round-trip time if TCP had to retransmit. */
  readonly elapsedMs: number
  /** Whether an earlier probe went unanswered, which shows that there was an outage. */
  readonly wasDown: boolean
}

interface ProbeHistory {
  lastProbeAt: number
  /** Number of probes since the last answer, including those that are still waiting. */
  unanswered: number
  /**
   * Number of probes in a row that were answered. The address is still a target, so those answers
   * led to no connection, for example because the cluster keys differ.
   */
  answered: number
}

export interface OutageProberDependencies {
  readonly network: Pick<Network, 'isListening'>
  readonly pendingDials: Pick<PendingDials, 'hasResponseFrom'>
  readonly clock: Clock
  readonly telemetry: Telemetry
  readonly onAnswer: (target: ProbeTarget, answer: ProbeAnswer) => void
}

export class OutageProber {
  readonly #timer: DeadlineTimer
  #targets: readonly ProbeTarget[] = []
  /** Invariant: has a record for the address of each target, and for no other address. */
  #histories = new Map<string, ProbeHistory>()
  #nextProbeAt = 0
  #rotationIndex = 0

  constructor(private readonly deps: OutageProberDependencies) {
    this.#timer = new DeadlineTimer(deps.clock, () => this.#probeNextTarget())
  }

  /** False for a custom `Network` that cannot probe. Its node retries by dialling instead. */
  get isSupported(): boolean {
    return this.deps.network.isListening !== undefined
  }

  start(): void {
    if (this.isSupported) this.#timer.start()
  }

  stop(): void {
    this.#timer.stop()
    this.setTargets([])
  }

  /** Replaces the targets, which must have distinct addresses. */
  setTargets(targets: readonly ProbeTarget[]): void {
    const historyOf = (address: string): ProbeHistory =>
      this.#histories.get(address) ?? { lastProbeAt: -Infinity, unanswered: 0, answered: 0 }

    this.#targets = targets
    this.#histories = new Map(targets.map(({ address }) => [address, historyOf(address)]))
    this.#schedule()
  }

  #schedule(): void {
    const dueAt = Math.min(...this.#targets.map((target) => this.#dueAt(target)))
    this.#timer.wakeBy(Math.max(dueAt, this.#nextProbeAt, this.deps.clock.now()))
  }

  #dueAt({ address, lostAt }: ProbeTarget): number {
    const { lastProbeAt, answered } = this.#histories.get(address)!
    if (lastProbeAt >= lostAt + longAbsenceMs) return lastProbeAt + retryDelayMs.max
    return lastProbeAt + (answered > 0 ? retryDelayMsAfter(answered - 1) : minAddressIntervalMs)
  }

  #probeNextTarget(): void {
    const now = this.deps.clock.now()
    const target = this.#chooseTarget(now)
    this.#nextProbeAt = now + probeIntervalMs
    if (target !== undefined) void this.#probe(target, now)
    this.#schedule()
  }

  #chooseTarget(now: number): ProbeTarget | undefined {
    const lossTimes = this.#targets.map(({ kind, lostAt }) =>
      kind === 'neighbour' ? lostAt : -Infinity,
    )
    const latestOutageAt = Math.max(...lossTimes) - sameOutageMs
    const groupOf = ({ kind, lostAt }: ProbeTarget): Group => {
      if (kind !== 'neighbour') return kind
      return lostAt >= latestOutageAt ? 'latest' : 'earlier'
    }

    // A host that has responded to a running dial is reachable, so a probe could add nothing.
    const lastProbeAt = ({ address }: ProbeTarget): number =>
      this.#histories.get(address)!.lastProbeAt
    const dueTargets = this.#targets
      .filter((target) => now >= this.#dueAt(target))
      .filter(({ address }) => !this.deps.pendingDials.hasResponseFrom(address))
      .sort((a, b) => lastProbeAt(a) - lastProbeAt(b) || 0)
    if (dueTargets.length === 0) return undefined

    for (;;) {
      const group = groupRotation[this.#rotationIndex]
      this.#rotationIndex = (this.#rotationIndex + 1) % groupRotation.length
      const target = dueTargets.find((candidate) => groupOf(candidate) === group)
      if (target !== undefined) return target
    }
  }

  async #probe(target: ProbeTarget, startedAt: number): Promise<void> {
    const { network, clock, telemetry, onAnswer } = this.deps
    const { address } = target
    const history = this.#histories.get(address)!
    const wasDown = history.unanswered > 0
    history.lastProbeAt = startedAt
    history.unanswered += 1

    const timeoutMs = probeTimeoutMsOf(target, history)
    if ((await network.isListening?.(address, timeoutMs)) !== true) {
      telemetry.onDial('failed')
      history.answered = 0
      return
    }
    history.unanswered = 0
    history.answered += 1

    const currentTarget = this.#targets.find((candidate) => candidate.address === address)
    if (currentTarget !== undefined) {
      onAnswer(currentTarget, { elapsedMs: clock.now() - startedAt, wasDown })
    }
  }
}

/**
 * Returns how long a probe waits for an answer. TCP retransmits for as long as a probe waits, so
 * only a few probes allow for the slowest supported link.
 */
function probeTimeoutMsOf({ member }: ProbeTarget, { unanswered }: ProbeHistory): number {
  if (member?.isConnected === true) return maxReplacementRoundTripMs

  const isLong = unanswered % longTimeoutEveryNthAttempt.near === 0
  const roundTripMs = isLong ? limits.maxRoundTripMs : (member?.health.link?.roundTripMs ?? 0)
  return limits.responseTimeoutMs(Math.min(limits.maxRoundTripMs, roundTripMs))
}
