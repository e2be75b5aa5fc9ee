/** Runs the network contract on the virtual network. `engine/libp2p/contract.system.test.ts` has libp2p. */
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { Libp2pNetwork } from '../../src/engine/libp2p/libp2p-network.ts'
import { VirtualNetwork } from '../../src/testing/virtual-network.ts'
import { scenarios } from '../support/network-contract/scenarios.ts'
import { runInVirtualTime } from '../support/network-contract/virtual-world.ts'

const methodsOf = (prototype: object): string[] =>
  Object.getOwnPropertyNames(prototype).filter((name) => name !== 'constructor')
const realMethods = methodsOf(Libp2pNetwork.prototype)

describe('the virtual network', () => {
  for (const scenario of scenarios) {
    test(scenario.name, () => runInVirtualTime(scenario, 1))
  }

  test('has every method of the real network', () => {
    expect(realMethods).toContain('dial')
    expect(methodsOf(VirtualNetwork.prototype)).toEqual(expect.arrayContaining(realMethods))
  })
})

describe('the network contract', () => {
  test('calls every method of the real network', async () => {
    const spies = realMethods.map((name) => vi.spyOn(VirtualNetwork.prototype, name as 'dial'))
    onTestFinished(() => spies.forEach((spy) => spy.mockRestore()))

    for (const scenario of scenarios) await runInVirtualTime(scenario, 2)

    expect(realMethods.filter((_, index) => spies[index]!.mock.calls.length === 0)).toEqual([])
  })
})
