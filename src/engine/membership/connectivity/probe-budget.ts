/**
 * Shares the budget of probes among the seeds, so that the cost of an outage does not depend on its
 * size. One answer is enough to heal a partition, so the seeds that are most likely to answer must
 * not wait behind old or unreachable ones. Groups of seeds therefore take turns.
 */
import { nextStepOf, probeIntervalMs, type Seed, type SeedContext, type Step } from './seed.ts'

/** Connections that close within this time of each other were probably lost in the same outage. */
const sameOutageMs = 20_000

export interface Candidate {
  readonly seed: Seed
  readonly context: SeedContext
}

/**
 * Each function selects a group from the seeds that may be in an outage. Permanent servers have a
 * turn of their own, so that the later crash of a temporary node does not displace them.
 */
const groups: readonly ((candidates: readonly Candidate[]) => readonly Candidate[])[] = [
  lostLast,
  (candidates) => candidates.filter(({ context }) => context.isConfigured),
  (candidates) => lostLast(candidates.filter(({ context }) => !context.isTemporary)),
  (candidates) => candidates,
]

const stepOf = ({ seed, context }: Candidate): Step => nextStepOf(seed, context)

export class ProbeBudget {
  nextTurnAt = Number.NEGATIVE_INFINITY
  #turn = 0

  /** Returns the seed to probe now, if there is one. A group without a due seed is skipped. */
  takeTurn(candidates: readonly Candidate[], now: number): Seed | undefined {
    if (now < this.nextTurnAt) return undefined

    const inOutage = candidates.filter((each) => stepOf(each).action === 'probe')
    const slow = candidates.filter((each) => stepOf(each).action === 'slow-probe')
    const turns = [...groups.map((select) => select(inOutage)), slow]

    for (const _ of turns) {
      const due = turns[this.#turn]!.filter((each) => now >= stepOf(each).at).map(
        ({ seed }) => seed,
      )
      this.#turn = (this.#turn + 1) % turns.length
      if (due.length === 0) continue

      this.nextTurnAt = now + probeIntervalMs
      return due.reduce((oldest, seed) => (seed.attemptedAt < oldest.attemptedAt ? seed : oldest))
    }
    return undefined
  }
}

/** Returns the seeds that were lost in the most recent outage, or are being lost now. */
function lostLast(candidates: readonly Candidate[]): readonly Candidate[] {
  const lossTimeOf = ({ seed, context }: Candidate): number | undefined =>
    context.presence === 'silent' ? Number.POSITIVE_INFINITY : seed.lostAt
  const lost = candidates.filter((each) => lossTimeOf(each) !== undefined)
  const outageAt = Math.max(...lost.map((each) => lossTimeOf(each)!)) - sameOutageMs
  return lost.filter((each) => lossTimeOf(each)! >= outageAt)
}
