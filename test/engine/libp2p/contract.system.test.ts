/**
 * Runs the network contract on libp2p. `testing/network-contract.test.ts` has the virtual
 * network.
 */
import { describe, test, vi } from 'vitest'
import { isFullLevel } from '../../support/level.ts'
import { hasPrerequisites } from '../../support/machine.ts'
import { runOnLibp2p } from '../../support/network-contract/real-world.ts'
import { scenarios } from '../../support/network-contract/scenarios.ts'

const sample = scenarios.filter(({ isLong }) => isFullLevel || isLong !== true)

// The scenarios mostly wait for timeouts.
vi.setConfig({ maxConcurrency: scenarios.length })

describe.runIf(hasPrerequisites('root', 'ip', 'nft', 'perl')).concurrent('libp2p', () => {
  // Scenarios start in turn, and the later ones wait longest.
  for (const scenario of sample.toReversed()) test(scenario.name, (t) => runOnLibp2p(scenario, t))
})
