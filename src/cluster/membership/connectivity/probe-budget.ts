/**
 * Shares the budget of probes among the seeds, so that the cost of an outage does not depend on its
 * size. One answer is enough to heal a partition, so the seeds that are most likely to answer must
 * not wait behind old or unreachable ones. Groups of seeds therefore take turns.
 */
import { nextStepOf, probeIntervalMs, type Seed } from './seed.ts'

/** Connections that close within this time of each other were probably lost in the same outage. */
const sameOutageMs = 20_000

/**
 * Each function selects a group from the seeds that may be in an outage. Permanent servers have a
 * turn of their own, so that the later crash of a temporary node does not displace them.
 */
const groups: readonly ((seeds: readonly Seed[]) => readonly Seed[])[] = [
  lostLast,
  (seeds) => seeds.filter(({ isConfigured }) => isConfigured),
  (seeds) => lostLast(seeds.filter(({ isTemporary }) => !isTemporary)),
  (seeds) => seeds,
]

export class ProbeBudget {
  nextTurnAt = Number.NEGATIVE_INFINITY
  #turn = 0

  /** Returns the seed to probe now, if there is one. A group without a due seed is skipped. */
  takeTurn(seeds: readonly Seed[], now: number): Seed | undefined {
    if (now < this.nextTurnAt) return undefined

    const inOutage = seeds.filter((seed) => nextStepOf(seed).action === 'probe')
    const slow = seeds.filter((seed) => nextStepOf(seed).action === 'slow-probe')
    const turns = [...groups.map((select) => select(inOutage)), slow]

    for (const _ of turns) {
      const due = turns[this.#turn]!.filter((seed) => now >= nextStepOf(seed).at)
      this.#turn = (this.#turn + 1) % turns.length
      if (due.length === 0) continue

      this.nextTurnAt = now + probeIntervalMs
      return due.reduce((oldest, seed) => (seed.attemptedAt < oldest.attemptedAt ? seed : oldest))
    }
    return undefined
  }
}

/** Returns the seeds that were lost in the most recent outage, or are being lost now. */
function lostLast(seeds: readonly Seed[]): readonly Seed[] {
  const lossTimeOf = ({ presence, lostAt }: Seed): number =>
    presence === 'silent' ? Number.POSITIVE_INFINITY : lostAt!
  const lost = seeds.filter(({ presence, lostAt }) => presence === 'silent' || lostAt !== undefined)
  const outageAt = Math.max(...lost.map(lossTimeOf)) - sameOutageMs
  return lost.filter((seed) => lossTimeOf(seed) >= outageAt)
}
