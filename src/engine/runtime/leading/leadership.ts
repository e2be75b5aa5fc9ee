/**
 * The calls of `Node.lead` on this node, with their candidacies and conditions. The README of
 * `membership/election` explains the rules.
 */
import type { Symptom } from '../../model/condition.ts'
import { onAbort, type Cancel } from '../../basics/abort.ts'
import { sleep } from '../../basics/clock.ts'
import {
  runUnlessAborted,
  throwIfAborted,
  Waiters,
  withCombinedSignal,
  withStopSignal,
} from '../../basics/waiting.ts'
import type { InspectedNode } from '../../inspection/inspected.ts'
import type { DescribedCandidacy } from '../../membership/description.ts'
import type { Member } from '../../membership/member.ts'
import { Candidacy } from './candidacy.ts'
import { LeaderTask, type LeadRequest } from './leader-task.ts'

/**
 * How long an aborted call, and then `stop`, each wait for a task to end. Together, that is well
 * below the 10 seconds after which Docker kills a stopping container.
 */
const taskEndTimeoutMs = 3000

/** How long a symptom must last to become a condition. A takeover or a replacement is quicker. */
const conditionDelayMs = 10_000

/**
 * How often the calls check the election, in heartbeat intervals. No event marks the end of a silent
 * member's vote, which may come only 0.15 intervals before a successor starts.
 */
const pollIntervalFactor = 0.1

export interface LeadershipDependencies {
  readonly node: InspectedNode
  /** Aborted when the node no longer accepts writes. */
  readonly leaving: AbortSignal
  /** Publishes this node's description immediately, after all earlier writes. */
  readonly publishDescription: () => void
}

export class Leadership {
  readonly #candidacies = new Map<string, Candidacy>()
  /** The calls with their ends. An aborted call stays here until its task has ended. */
  readonly #calls = new Map<LeaderTask<unknown>, Promise<unknown>>()
  /** When each symptom of the last tick was first seen, by the keys of `#findSymptoms`. */
  #symptomsSince = new Map<string, number>()
  readonly #stopController = new AbortController()
  readonly #waiters: Waiters

  constructor(private readonly deps: LeadershipDependencies) {
    const { clock, heartbeatMs } = deps.node.settings
    this.#waiters = new Waiters(clock, undefined, pollIntervalFactor * heartbeatMs)
  }

  get candidacies(): DescribedCandidacy[] {
    return [...this.#candidacies.values()].flatMap(({ description }) => description ?? [])
  }

  /** Returns the channel of the running task that has this signal. */
  channelLedWith(signal: AbortSignal): string | undefined {
    return this.#calls.keys().find((call) => call.isRunningWith(signal))?.channel
  }

  /** Returns the servers that run this node's tasks next. */
  findSuccessors(): Member[] {
    return [...this.#candidacies.values()].flatMap((candidacy) => candidacy.findSuccessor() ?? [])
  }

  async lead<Result>(
    request: LeadRequest<Result>,
    signal: AbortSignal | undefined,
  ): Promise<Result> {
    throwIfAborted(signal)
    const until = this.#until.bind(this)
    const candidacy = this.#candidacyFor(request.channel)
    const call = new LeaderTask({ node: this.deps.node, candidacy, until }, request)

    return withStopSignal(signal, this.#stopController.signal, (aborted) => {
      const end = call.run(aborted).finally(() => this.#calls.delete(call))
      this.#calls.set(call, end)
      return this.#limitWaitAfterAbort(end, aborted)
    })
  }

  /** Call this when a member's status, description or feed may have changed the leader. */
  onMembersChanged(): void {
    if (this.#calls.size > 0) this.#waiters.evaluateSoon()
  }

  tick(): void {
    const now = this.deps.node.settings.clock.now()
    const ids = [...this.#findSymptoms().keys()]
    this.#symptomsSince = new Map(ids.map((id) => [id, this.#symptomsSince.get(id) ?? now]))
  }

  *symptoms(): Generator<Symptom> {
    const now = this.deps.node.settings.clock.now()
    for (const [id, symptom] of this.#findSymptoms()) {
      if (now >= (this.#symptomsSince.get(id) ?? now) + conditionDelayMs) yield symptom
    }
  }

  /** Aborts all calls. If there is any to wait for, returns a promise for their end or the timeout. */
  stop(timeoutMs = taskEndTimeoutMs): Promise<unknown> | undefined {
    this.#stopController.abort()
    if (this.#calls.size === 0 || !(timeoutMs > 0)) return undefined

    const { clock } = this.deps.node.settings
    return withCombinedSignal([], (finished) =>
      Promise.race([Promise.allSettled(this.#calls.values()), sleep(clock, timeoutMs, finished)]),
    )
  }

  /** Returns one symptom for each kind and channel, however many calls have it. */
  #findSymptoms(): Map<string, Symptom> {
    const symptoms = [...this.#calls.keys()].flatMap(({ symptom }) => symptom ?? [])
    return new Map(symptoms.map((symptom) => [`${symptom.kind} ${symptom.subject}`, symptom]))
  }

  #candidacyFor(channel: string): Candidacy {
    const { node, leaving, publishDescription } = this.deps
    const publish = (): void => {
      if (!leaving.aborted) publishDescription()
    }
    const deps = { memberlist: node.memberlist, clock: node.settings.clock, publish }
    return this.#candidacies.getOrInsertComputed(channel, () => new Candidacy(deps, channel))
  }

  /** A task that ignores its signal must not keep the application from reaching its `stop`. */
  async #limitWaitAfterAbort<Result>(end: Promise<Result>, aborted: AbortSignal): Promise<Result> {
    const { node, leaving } = this.deps
    const timeout = new AbortController()
    let cancelTimer: Cancel | undefined
    const stopListening = onAbort(aborted, () => {
      cancelTimer = node.settings.clock.after(taskEndTimeoutMs, () => timeout.abort())
    })

    try {
      return await runUnlessAborted([timeout.signal, leaving], () => end)
    } finally {
      stopListening()
      cancelTimer?.()
    }
  }

  async #until(condition: () => boolean, signal: AbortSignal): Promise<void> {
    try {
      await this.#waiters.until(condition, { signal, leaving: this.deps.leaving })
    } catch (error) {
      if (!signal.aborted) throw error
    }
  }
}
