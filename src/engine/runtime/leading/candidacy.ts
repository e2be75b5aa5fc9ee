/** This node's candidacy for leading one channel. All calls of `Node.lead` for the channel share it. */
import type { Clock } from '../../basics/clock.ts'
import type { DescribedCandidacy } from '../../membership/description.ts'
import { candidacyOf, leaderOf } from '../../membership/election/leader.ts'
import type { Member } from '../../membership/member.ts'
import type { Memberlist } from '../../membership/memberlist.ts'

/**
 * Why a call no longer holds the candidacy:
 *
 * - `succeeded`: its task has returned while this node was the leader.
 * - `gave-up`: its task has failed, or the call was aborted.
 * - `interrupted`: this node has lost its leadership or its majority. The call will stand again.
 */
type ExitReason = 'succeeded' | 'gave-up' | 'interrupted'

export interface CandidacyDependencies {
  readonly memberlist: Memberlist
  readonly clock: Clock
  /** Publishes this node's description immediately. */
  readonly publish: () => void
}

export class Candidacy {
  /** The calls that wait for their turn, or run their tasks. */
  readonly #calls = new Set<object>()
  #timestamps: Pick<DescribedCandidacy, 'since' | 'term'> | undefined
  #runningTaskCount = 0
  #hasRunTask = false
  /** Set once a task has succeeded. If the candidacy ended then, the next server would run it too. */
  #isKept = false
  /** Aborted while the candidacy is ending, which lasts until all its tasks have ended. */
  #withdrawal = new AbortController()

  constructor(
    private readonly deps: CandidacyDependencies,
    readonly channel: string,
  ) {}

  /** Undefined while this node is no candidate. */
  get description(): DescribedCandidacy | undefined {
    if (this.#timestamps === undefined) return undefined
    const isRunning = this.#runningTaskCount > 0
    return { channel: this.channel, ...this.#timestamps, ...(isRunning && { isRunning }) }
  }

  get isEnding(): boolean {
    return this.#withdrawal.signal.aborted
  }

  /** Returns the first of the other candidates, if this node has run a task whose writes it needs. */
  findSuccessor(): Member | undefined {
    if (!this.#hasRunTask) return undefined

    const { memberlist } = this.deps
    const candidates = memberlist
      .servers()
      .filter((member) => member !== memberlist.self && candidacyOf(member, this.channel))
    return leaderOf(candidates, this.channel, 1, () => true)
  }

  /** Makes this node a candidate, unless it is one. The returned signal tells the call to exit. */
  enter(call: object): AbortSignal {
    this.#calls.add(call)
    this.#timestamps ??= { since: this.#nextTimestamp('since') }
    this.deps.publish()
    return this.#withdrawal.signal
  }

  /**
   * Begins a new term, and runs a task in it. If the call asks for no majority, the term is 0.
   * Otherwise any node that was cut off would return with the latest term, and depose the leader.
   */
  async runTask<Result>(
    task: () => Result | Promise<Result>,
    { hasMajority }: { readonly hasMajority: boolean },
  ): Promise<Result> {
    const term = hasMajority ? this.#nextTimestamp('term') : 0
    this.#timestamps = { ...this.#timestamps!, term }
    this.#runningTaskCount += 1
    this.#hasRunTask = true
    this.deps.publish()
    try {
      return await task()
    } finally {
      this.#runningTaskCount -= 1
    }
  }

  exit(call: object, reason: ExitReason): void {
    this.#calls.delete(call)
    this.#isKept ||= reason === 'succeeded'
    if (this.#mustEndFor(reason)) this.#withdrawal.abort()

    if (this.isEnding && this.#calls.size === 0) {
      this.#timestamps = undefined
      this.#isKept = false
      this.#withdrawal = new AbortController()
    }
    this.deps.publish()
  }

  #mustEndFor(reason: ExitReason): boolean {
    if (reason !== 'gave-up') return !this.#isKept

    // The job of this call can move only together with the other jobs of the channel. If no server
    // could take them, there is no reason to interrupt those.
    const { memberlist } = this.deps
    const hasSuccessor = memberlist
      .live()
      .some((member) => member !== memberlist.self && candidacyOf(member, this.channel))
    return this.#calls.size === 0 || hasSuccessor
  }

  /** A hybrid logical clock, so that a slow wall clock does not change the order. */
  #nextTimestamp(field: 'since' | 'term'): number {
    const { memberlist, clock } = this.deps
    const seen = memberlist.all().map((member) => candidacyOf(member, this.channel)?.[field] ?? 0)
    return Math.max(clock.wallMs(), Math.max(...seen) + 1)
  }
}
