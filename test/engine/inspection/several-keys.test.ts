import type { VirtualServer } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { addServers, startVirtualCluster } from '../../support/virtual-cluster.ts'

const [newKey, oldKey] = ['1'.repeat(64), '2'.repeat(64)] as const

const keyConditionsOf = ({ node }: VirtualServer): string[] =>
  node
    .conditions()
    .filter(({ kind }) => kind === 'several-keys')
    .map(({ severity, message }) => `${severity}: ${message}`)

describe('a server that still accepts the old cluster key', () => {
  test('is named on every server, until the key is removed', async () => {
    const [cluster] = await startVirtualCluster(1, { clusterKey: newKey })
    await cluster.add(1, { clusterKey: [newKey, newKey] })
    const [forgotten] = await addServers(cluster, 1, { clusterKey: [newKey, oldKey] })
    await cluster.pass(5000)

    for (const server of cluster.servers) {
      expect(keyConditionsOf(server)).toEqual([
        'maintenance: server3 accepts more than one cluster key.',
      ])
    }

    await forgotten.stop({ returnMs: 15_000 })
    Object.assign(forgotten.options, { clusterKey: newKey })
    await forgotten.start()
    await cluster.pass(5000)
    expect(cluster.servers.flatMap(keyConditionsOf)).toEqual([])
  })
})
