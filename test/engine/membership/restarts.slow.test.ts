/**
 * Restarts a node as the daemon does: it starts as a standby, and becomes active once its Asterisk
 * has reported the current calls.
 */
import type { VirtualServer } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { isFullLevel } from '../../support/level.ts'
import { addServers, FaithfulCluster } from '../../support/virtual-cluster.ts'

interface Network {
  /** The names of the servers behind a WAN link. */
  readonly branch: readonly string[]
  readonly restarting: string
  /** The branch cannot connect to the restarting server. */
  readonly isRelayed?: boolean
}

const networks: Record<string, Network> = {
  'a LAN': { branch: [], restarting: 'server1' },
  'an office beside a branch': { branch: ['server3'], restarting: 'server1' },
  'an office with a relayed branch': {
    branch: ['server3'],
    restarting: 'server1',
    isRelayed: true,
  },
  'a branch': { branch: ['server3'], restarting: 'server3' },
}

const ends: Record<string, (server: VirtualServer) => Promise<void> | void> = {
  'a stop': (server) => server.stop(),
  'a planned restart': (server) => server.stop({ returnMs: 15_000 }),
  'a crash': (server) => server.kill(),
  'a power loss': (server) => server.kill({ power: true }),
}

/** The gate takes each gap and each time as a standby once, and the full level all combinations. */
const timings = [300, 4000, 20_000].flatMap((gapMs, gapIndex) =>
  [25_000, 0, 2000]
    .filter((_, index) => isFullLevel || index === gapIndex)
    .map((standbyMs) => ({ gapMs, standbyMs })),
)

/** By then, even a far server has given up on the old incarnation. */
const observedMs = 55_000

async function startServers({ branch, restarting, isRelayed = false }: Network) {
  const cluster = new FaithfulCluster({ seed: 1 })
  const { hub } = cluster
  hub.line(branch, { nat: isRelayed })
  if (isRelayed) hub.firewall('server3', 'server1')
  await addServers(cluster, 2)
  await addServers(cluster, 1, { peers: ['server1', 'server2'] })

  const server = cluster.servers.find(({ name }) => name === restarting)!
  const others = cluster.servers.filter((other) => other !== server)
  await server.node.set('device_state', 'PJSIP/ended', 'INUSE')
  await server.node.set('device_state', 'PJSIP/ongoing', 'INUSE')
  for (const { node, name } of others) await node.set('device_state', `PJSIP/${name}`, 'INUSE')
  await cluster.pass(6000)
  for (const { node } of others) expect(node.list('device_state')).toHaveLength(4)
  return { cluster, server, others }
}

/** Returns a function that lists the states that a device has had on a server since this call. */
function recordChanges({ node }: VirtualServer): (key: string) => unknown[] {
  const changes: { key: string; after: unknown }[] = []
  node.addEventListener('change', ({ detail }) => changes.push(detail))
  return (key) => changes.filter((change) => change.key === key).map(({ after }) => after)
}

async function startAsStandby(server: VirtualServer, standbyMs: number): Promise<void> {
  await server.start(undefined, (node) => node.standBy(true))
  await server.cluster.pass(standbyMs)
  await server.node.set('device_state', 'PJSIP/ongoing', 'INUSE')
  server.node.standBy(false)
}

describe.for(Object.entries(networks))('a restart in %s', ([, network]) => {
  describe.for(Object.entries(ends))('after %s', ([, end]) => {
    test.for(timings)(
      'flashes no lamp with a gap of $gapMs ms and $standbyMs ms as a standby',
      async ({ gapMs, standbyMs }) => {
        const { cluster, server, others } = await startServers(network)
        const records = others.map(recordChanges)

        await end(server)
        await cluster.pass(gapMs)
        await startAsStandby(server, standbyMs)
        await cluster.pass(observedMs - gapMs - standbyMs)

        for (const statesOf of records) {
          expect(statesOf('PJSIP/ended')).toEqual([undefined])
          expect([[], [undefined, 'INUSE']]).toContainEqual(statesOf('PJSIP/ongoing'))
          expect(others.flatMap(({ name }) => statesOf(`PJSIP/${name}`))).toEqual([])
        }
      },
    )
  })
})

describe('a server that stops while it is cut off from a branch, and returns as a standby', () => {
  test('is not brought back by the branch that missed its goodbye', async () => {
    const { cluster, server, others } = await startServers(networks['an office beside a branch']!)
    const [neighbour] = others
    const statesOf = recordChanges(neighbour!)

    cluster.hub.cut(server.name, 'server3')
    await server.stop()
    await startAsStandby(server, 25_000)

    expect(statesOf('PJSIP/ended')).toEqual([undefined])
  })
})

// A node declines only the feed of the last incarnation that it has seen replaced.
describe('a server beside a branch that returns as a standby twice', () => {
  test.for([
    ['a planned restart', { returnMs: 3000 }, 4000],
    ['a stop', {}, 600],
  ] as const)('flashes no lamp after %s', async ([, stopOptions, firstStandbyMs]) => {
    const { cluster, server, others } = await startServers(networks['an office beside a branch']!)
    const statesOf = recordChanges(others[0]!)

    cluster.hub.cut(server.name, 'server3')
    await server.stop(stopOptions)
    await server.start(undefined, (node) => node.standBy(true))
    await cluster.pass(firstStandbyMs)
    await server.stop()
    await startAsStandby(server, 25_000)

    expect(statesOf('PJSIP/ended')).toEqual([undefined])
  })
})

describe('a server that has returned as a standby', () => {
  test.for(Object.entries(ends))('is listed once and raises no alarm after %s', async ([, end]) => {
    const { cluster, server } = await startServers(networks['a LAN']!)

    await end(server)
    await server.start(undefined, (node) => node.standBy(true))
    await cluster.pass(100_000)

    for (const { node } of cluster.servers) {
      expect(node.members().map(({ status }) => status)).toEqual(['self', 'alive', 'alive'])
      expect(node.conditions()).toEqual([])
    }
  })
})
