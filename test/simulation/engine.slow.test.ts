import { describe, expect, test } from 'vitest'
import { simulateJoins } from './generators/joins.ts'
import { simulateLasting } from './generators/lasting-values.ts'
import { simulateLeaders } from './generators/leaders.ts'
import { simulateOneNetwork } from './generators/one-network.ts'
import { simulateRareScenarios } from './generators/rare-scenarios.ts'
import type { HistoryOptions } from './generators/settings.ts'
import { simulateSites } from './generators/sites.ts'
import { simulateTopology } from './generators/topologies/history.ts'
import { simulateTransfers } from './generators/transfers.ts'
import { seedsOf, withRepeatCommand, type Seeds } from './seeds.ts'
import { fullDescribe } from '../support/full-level.ts'

interface Suite extends Seeds {
  /** The flags with which `npm run simulate` runs the same histories. */
  readonly flags: string
  readonly simulate: (seed: number, options: HistoryOptions) => Promise<void>
  readonly options?: HistoryOptions
}

const mixed = { isMixed: true }

// Clusters of two and three servers are the most common, and have no spare servers that could mask
// a bug.
// prettier-ignore
const suites: Suite[] = [
  { flags: '--servers 8', simulate: simulateOneNetwork, gate: 1, full: 30, regressions: [33, 57, 122, 557, 968, 1_030_014, 9_910_005] },
  { flags: '--servers 2', simulate: simulateOneNetwork, options: { size: 2 }, gate: 4, full: 10 },
  { flags: '--servers 3', simulate: simulateOneNetwork, options: { size: 3 }, gate: 2, full: 15, regressions: [32, 48, 220, 290, 730_178] },
  { flags: '--servers 30', simulate: simulateOneNetwork, options: { size: 30 }, gate: 0, full: 2 },
  { flags: '--sites', simulate: simulateSites, gate: 1, full: 6, regressions: [19] },
  { flags: '--topologies', simulate: simulateTopology, gate: 0, full: 30, regressions: [34, 47, 179, 797] },
  { flags: '--topologies --mixed', simulate: simulateTopology, options: mixed, gate: 1, full: 11, regressions: [14] },
  { flags: '--lasting', simulate: simulateLasting, gate: 3, full: 45, regressions: [119, 800] },
  { flags: '--lasting --mixed', simulate: simulateLasting, options: mixed, gate: 1, full: 8 },
  { flags: '--joins', simulate: simulateJoins, gate: 3, full: 32 },
  { flags: '--joins --mixed', simulate: simulateJoins, options: mixed, gate: 1, full: 12 },
  { flags: '--transfers', simulate: simulateTransfers, gate: 3, full: 20, regressions: [8_300_003, 8_500_004, 9_500_022, 9_500_026] },
  { flags: '--leaders', simulate: simulateLeaders, gate: 4, full: 60 },
  { flags: '--scenes', simulate: simulateRareScenarios, gate: 1, full: 5 },
]

const suitesAtLevel = suites.filter((suite) => seedsOf(suite).length > 0)

describe.each(suitesAtLevel)('random histories of the engine with $flags', (suite) => {
  const { flags, simulate, options = {} } = suite

  test.each(seedsOf(suite))('the invariants hold with seed %i', async (seed) => {
    await withRepeatCommand(simulate(seed, options), `npm run simulate -- 1 ${seed} ${flags}`)
  })
})

fullDescribe('the oracle of a LAN', () => {
  // The long bound outlasts the random steps, so it cannot fail during them.
  test('sees a quarter of the random faults reach a shorter bound than the long one', async () => {
    const deadlines: unknown[] = []
    const options: HistoryOptions = {
      size: 3,
      onFault: (deadline, origin) => void (origin === 'random' && deadlines.push(deadline)),
    }
    for (let seed = 101; seed <= 140; seed += 1) {
      const command = `npm run simulate -- 1 ${seed} --servers 3`
      await withRepeatCommand(simulateOneNetwork(seed, options), command)
    }

    const timed = deadlines.filter((kind) => kind === 'single' || kind === 'overlapping')
    expect(timed.length / deadlines.length).toBeGreaterThanOrEqual(0.25)
    expect(deadlines).toContain('single')
  })
})
