/** One call of `Node.lead`. It stands for election, and runs its task while this node is the leader. */
import type { Symptom } from '../../model/condition.ts'
import { messageOf } from '../../model/error.ts'
import { throwIfAborted, withCombinedSignal } from '../../basics/waiting.ts'
import type { InspectedNode } from '../../inspection/inspected.ts'
import { findLeader } from '../../inspection/members.ts'
import type { Member } from '../../membership/member.ts'
import type { Candidacy } from './candidacy.ts'
import { LeaderConfirmation } from './leader-confirmation.ts'
import { electionSymptomOf, lingeringTaskSymptomOf } from './leader-symptoms.ts'

export interface LeadRequest<Result> {
  readonly channel: string
  /** The option `servers`. */
  readonly serverCount: number | undefined
  readonly task: (leading: AbortSignal) => Result | Promise<Result>
}

export interface LeaderTaskDependencies {
  readonly node: InspectedNode
  readonly candidacy: Candidacy
  /** Resolves once `condition` is true, or `signal` is aborted. */
  readonly until: (condition: () => boolean, signal: AbortSignal) => Promise<void>
}

/** How a run of the task has ended. Undefined if the leadership ended first. */
type Outcome<Result> = PromiseSettledResult<Result> | undefined

export class LeaderTask<Result> {
  /** The signal of the task, while the task runs. */
  #leading: AbortSignal | undefined

  constructor(
    private readonly deps: LeaderTaskDependencies,
    private readonly request: LeadRequest<Result>,
  ) {}

  /** What is wrong with this call at the moment, however briefly. */
  get symptom(): Symptom | undefined {
    const { channel, serverCount } = this.request
    if (this.#leading?.aborted === true) return lingeringTaskSymptomOf(channel)
    return electionSymptomOf(this.deps.node, channel, serverCount)
  }

  get channel(): string {
    return this.request.channel
  }

  /** Whether the task is running, and has received this very signal. */
  isRunningWith(signal: AbortSignal): boolean {
    return signal === this.#leading
  }

  /**
   * Runs the task at each leadership, until one run ends before its leadership does. Rejects with
   * `aborted` once `signal` is aborted and the task has ended.
   */
  async run(signal: AbortSignal): Promise<Result> {
    const { candidacy, until } = this.deps
    let outcome: Outcome<Result>
    try {
      for (;;) {
        await until(() => this.#mayStand && !candidacy.isEnding, signal)
        throwIfAborted(signal)

        outcome = await withCombinedSignal([signal, candidacy.enter(this)], (standing) =>
          this.#runWhenElected(standing),
        )
        if (outcome?.status === 'fulfilled') return outcome.value
        if (outcome?.status === 'rejected') throw outcome.reason
        throwIfAborted(signal)
        candidacy.exit(this, 'interrupted')
      }
    } finally {
      candidacy.exit(this, outcome?.status === 'fulfilled' ? 'succeeded' : 'gave-up')
    }
  }

  get #leader(): Member | undefined {
    return findLeader(this.deps.node, this.request.channel, this.request.serverCount ?? 1)
  }

  get #isLeader(): boolean {
    return this.#leader === this.deps.node.memberlist.self
  }

  /**
   * A node that is joining, lacks a majority or is a standby cannot run the task. If it were a
   * candidate, the others could wait for it in vain.
   */
  get #mayStand(): boolean {
    return this.#leader !== undefined && this.deps.node.memberlist.self.feed.isActive
  }

  async #runWhenElected(standing: AbortSignal): Promise<Outcome<Result>> {
    const { node, until } = this.deps
    const stoodAt = node.settings.clock.now()
    do {
      await until(() => this.#isLeader || !this.#mayStand, standing)
      const confirmation = new LeaderConfirmation(node, this.request.channel, stoodAt)
      await confirmation.wait(() => this.#isLeader, standing)
      if (standing.aborted || !this.#mayStand) return undefined
    } while (!this.#isLeader)

    const deposed = new AbortController()
    return withCombinedSignal([standing, deposed.signal], (leading) => {
      const watch = until(() => !this.#isLeader, leading).finally(() => deposed.abort())
      node.telemetry.runInBackground('the watch on a leadership', watch)
      return this.#runTask(leading)
    })
  }

  async #runTask(leading: AbortSignal): Promise<Outcome<Result>> {
    const { node, candidacy } = this.deps
    const { channel, serverCount = 1, task } = this.request

    this.#leading = leading
    const run = candidacy.runTask(() => task(leading), { hasMajority: serverCount > 1 })
    const [outcome] = await Promise.allSettled([run])
    this.#leading = undefined
    if (!leading.aborted && this.#isLeader) return outcome

    if (outcome.status === 'rejected') {
      node.telemetry.debug(
        `the aborted task of ${channel} ended with: ${messageOf(outcome.reason)}`,
      )
    }
    return undefined
  }
}
