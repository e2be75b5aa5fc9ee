import { defineChannel, isFiniteNumber } from 'lampfield'
import { describe, expect, test } from 'vitest'
import { FaithfulCluster } from '../../support/virtual-cluster.ts'

describe('a lasting channel that is no longer persistent', () => {
  test('does not bring back a value that was saved earlier, and deleted since', async () => {
    const saved = defineChannel({ name: 'limits', value: isFiniteNumber, lasting: true })
    const channels = [saved]
    const cluster = new FaithfulCluster({ seed: 1 })
    const servers = await cluster.add(2, { channels })
    const [writer, other] = [servers[0], servers[1]]
    await writer.node.set(saved, 'calls', 1)
    await cluster.waitFor(() => other.node.get(saved, 'calls') === 1)

    channels[0] = defineChannel({ ...saved, persistent: false })
    for (const server of servers) {
      await server.stop()
      await server.start()
      await cluster.waitFor(() => server.node.isReady())
      expect(server.node.get(saved, 'calls')).toBe(1)
    }
    await writer.node.unset(saved, 'calls')
    await cluster.waitFor(() => other.node.get(saved, 'calls') === undefined)

    for (const server of servers) await server.stop()
    for (const server of servers) {
      await server.start()
      expect(server.node.get(saved, 'calls')).toBeUndefined()
    }
  })
})
