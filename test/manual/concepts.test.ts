/** Checks that the rules and tables in the manual's concepts page match what the product does. */
import { defineChannel, deviceStates, isFiniteNumber, type DeviceState } from 'lampfield'
import { VirtualCluster } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { combineDeviceStates } from '../../src/pbx/states/device-state.ts'
import { read, readTable } from '../support/manual-pages.ts'
import { waitUntilAllAlive } from '../support/virtual-wait.ts'

const page = 'src/manual/concepts.md'

describe('the concepts in the manual', () => {
  test('give the result of every combination of device states', () => {
    const order = readTable(page, 'Device states').map(([state]) => state as DeviceState)
    const [ringing, ...inUse] = /^1\. .*/m.exec(read(page))![0].match(/[A-Z]{2,}/g) as DeviceState[]
    const combinedState = inUse.pop()
    expect(order.toSorted()).toEqual(deviceStates.toSorted())

    for (let mask = 1; mask < 2 ** order.length; mask += 1) {
      const reported = order.filter((_, index) => (mask >> index) & 1)
      const isRingingAndInUse =
        reported.includes(ringing!) && inUse.some((inUseState) => reported.includes(inUseState))
      expect(combineDeviceStates(reported), reported.join()).toBe(
        isRingingAndInUse ? combinedState : reported[0],
      )
    }
  })

  test('agree with the example in README', () => {
    const states = readTable('README.md', 'How it works').map(([, , state]) => state as DeviceState)
    expect(combineDeviceStates(states.slice(0, -1))).toBe(states.at(-1))
  })

  test.for([
    { persistent: false, lasting: false, kept: true },
    { persistent: true, lasting: false, kept: true },
    { persistent: true, lasting: false, kept: false },
    { persistent: false, lasting: true, kept: true },
    { persistent: true, lasting: true, kept: true },
  ])(
    'say what a value survives with persistent: $persistent, lasting: $lasting, kept: $kept',
    async ({ persistent, lasting, kept }) => {
      const channel = defineChannel({ name: 'values', value: isFiniteNumber, persistent, lasting })
      const cluster = new VirtualCluster({ seed: 1 })
      const servers = await cluster.add(2, { channels: [channel] })
      const [writer, reader] = [servers[0], servers[1]]
      const write = async (): Promise<void> => {
        await waitUntilAllAlive(cluster)
        await writer.node.set(channel, 'key', 1, { kept })
        await cluster.pass(2000)
      }
      const isVisible = async (): Promise<boolean> => {
        await cluster.pass(5000)
        return reader.node.get(channel, 'key') === 1
      }
      const isSaved = persistent && kept

      await write()
      await cluster.letRun(writer.node.stop({ returnMs: 15_000 }))
      expect(await isVisible(), 'during a planned restart').toBe(true)
      await writer.start()

      await write()
      writer.kill()
      expect(await isVisible(), 'while its server is dead').toBe(lasting)
      await writer.start()
      expect(await isVisible(), 'after its node restarts').toBe(isSaved || lasting)

      await write()
      for (const server of servers) server.kill()
      for (const server of servers) await server.start()
      expect(await isVisible(), 'after all nodes restart').toBe(isSaved)
    },
  )
})
