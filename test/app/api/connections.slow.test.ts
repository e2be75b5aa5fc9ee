import { describe, expect, test } from 'vitest'
import {
  createConnectionsMetadata,
  connectedPeersOf,
} from '../../../src/app/api/inspection/connections.ts'
import { FaithfulCluster } from '../../support/virtual-cluster.ts'

describe('the map of connections', () => {
  test('is complete on every server, even if one server does not publish its connections', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    for (const branch of ['server3', 'server4']) cluster.hub.line([branch], { nat: true })
    const servers = await cluster.add(4, { peers: ['server1'] })
    for (const { node } of servers.slice(0, 3)) {
      node.introduce(() => createConnectionsMetadata(node.members()))
    }
    await cluster.pass(30_000)
    const connectedPairsOn = (index: number): string[] => {
      const members = servers[index]!.node.members()
      const nameOf = (peer: string): string => members.find((member) => member.peer === peer)!.name
      const pairs = members.flatMap((member) =>
        connectedPeersOf(member, members).map((peer) => [member.name, nameOf(peer)] as const),
      )
      return pairs.flatMap(([from, to]) => (from < to ? `${from.at(-1)}-${to.at(-1)}` : [])).sort()
    }
    for (const index of servers.keys()) {
      expect(connectedPairsOn(index)).toEqual(['1-2', '1-3', '1-4', '2-3', '2-4'])
    }
    servers[1].kill({ power: true })
    await cluster.pass(30_000)
    for (const index of [0, 2, 3]) expect(connectedPairsOn(index)).toEqual(['1-3', '1-4'])
  })
})
