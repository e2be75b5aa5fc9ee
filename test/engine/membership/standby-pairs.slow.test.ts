/**
 * Tests standby pairs (two servers with one entity ID). The standby is monitored like any other
 * member, and the pair has a single vote in leader elections.
 */
import { entityIdOf, type VirtualCluster, type VirtualServer } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { addServers, FaithfulCluster } from '../../support/virtual-cluster.ts'

const startAsStandby = (server: VirtualServer): Promise<void> =>
  server.start({ prepare: async () => server.node.standBy(true) })

/** Starts two ordinary servers (`x` and `y`) and a standby pair. */
async function startPair(prepare?: (cluster: VirtualCluster) => void, peers: string[] = []) {
  const cluster = new FaithfulCluster({ seed: 1 })
  prepare?.(cluster)
  const [x] = await addServers(cluster, 1)
  const [y] = await addServers(cluster, 1, { peers })
  const [active, standby] = await addServers(cluster, 2, { entityId: entityIdOf(3), peers })
  standby.node.standBy(true)
  await cluster.pass(20_000)
  return { cluster, x, y, active, standby }
}

const describeMembers = ({ node }: VirtualServer): string[] =>
  node.members().map(({ name, status, standby }) => `${name} ${status}${standby ? ' standby' : ''}`)

describe('a standby pair', () => {
  test('behind NAT does not keep another branch from joining (invariant 14)', async () => {
    const addWanLinks = ({ hub }: VirtualCluster): void => {
      for (const site of [['server2'], ['server3', 'server4']]) hub.line(site, { nat: true })
    }
    const { cluster, y } = await startPair(addWanLinks, ['server1'])
    await y.stop()
    await y.start()
    expect(await cluster.letRun(y.node.settled())).toMatchObject({ agreed: true })
    expect(describeMembers(y)).toEqual([
      'server2 self',
      'server1 alive',
      'server3 alive',
      'server4 alive standby',
    ])
  })

  test.for(['stands by', 'takes over', 'takes over after a restart of its side'])(
    'leaves one leader when a partition splits it and the standby %s',
    async (scenario) => {
      const { cluster, x, y, active, standby } = await startPair()
      cluster.hub.partition([x.name, active.name], [y.name, standby.name])
      for (const server of scenario.includes('restart') ? [y, standby] : []) {
        server.kill()
        await server.start()
      }
      standby.node.standBy(scenario === 'stands by')
      await cluster.pass(10_000)
      const leaders = cluster.servers.map(
        ({ node }) => node.leader('device_state', { servers: 3 })?.name,
      )
      expect(leaders).toEqual([x.name, undefined, x.name, undefined])
    },
  )

  test('shows the states of its older server as soon as the newer one becomes the standby', async () => {
    const { cluster, x, active: earlier, standby: later } = await startPair()
    void earlier.node.set('device_state', 'PJSIP/alice', 'INUSE')
    void later.node.set('device_state', 'PJSIP/alice', 'RINGING')
    // Repeat several times, so that a well-timed heartbeat from the earlier server cannot make the
    // test pass by luck.
    for (let round = 0; round < 5; round += 1) {
      later.node.standBy(false)
      await cluster.pass(1300)
      expect(x.node.get('device_state', 'PJSIP/alice')).toBe('RINGING')
      later.node.standBy(true)
      await cluster.pass(50)
      expect(x.node.get('device_state', 'PJSIP/alice')).toBe('INUSE')
    }
  })

  test('keeps its vote when either of its servers is down', async () => {
    for (const down of ['active', 'standby'] as const) {
      const { cluster, x, y, ...pair } = await startPair()
      await y.stop()
      pair[down].kill({ power: true })
      await cluster.pass(5000)
      expect(x.node.leader('device_state', { servers: 2 })?.name).toBe(x.name)
    }
  })
})

describe('a standby', () => {
  test('is reported as dead from a power loss until it returns', async () => {
    const { cluster, x, y, active, standby } = await startPair()
    const events = [x, active].map(({ node }) => {
      const serverEvents: string[] = []
      node.addEventListener(
        'member',
        ({ detail }) =>
          void (detail.to === 'suspect' || serverEvents.push(`${detail.name} ${detail.to}`)),
      )
      node.addEventListener('alarm', ({ detail }) =>
        serverEvents.push(`${detail.kind} ${detail.phase}`),
      )
      return serverEvents
    })
    standby.kill({ power: true })
    await cluster.pass(10_000)
    for (const serverEvents of events) {
      expect(serverEvents.splice(0)).toEqual(['server4 dead', 'partner-missing begun'])
    }
    expect(describeMembers(x)).toContain('server4 dead standby')
    // Restart `y`: a process that has never been connected to the standby must report it as missing
    // too.
    await y.stop()
    await y.start()
    await cluster.pass(5000)
    expect(await cluster.letRun(y.node.check())).toMatchObject({
      agreed: false,
      alarms: [
        expect.stringMatching(/^server4, the other server of the standby pair with server3/),
      ],
    })
    for (const serverEvents of events) serverEvents.length = 0
    await startAsStandby(standby)
    await cluster.pass(10_000)
    for (const serverEvents of events) {
      expect(serverEvents).toEqual(['server4 alive', 'partner-missing over'])
    }
    expect(describeMembers(x)).toEqual([
      'server1 self',
      'server2 alive',
      'server3 alive',
      'server4 alive standby',
    ])
  })

  test('raises no alarm once it is stopped or forgotten', async () => {
    const { cluster, x, y, active, standby } = await startPair()
    await active.node.set('mwi', '100@default', { newMessages: 1, oldMessages: 0 })
    await standby.stop()
    await cluster.pass(5000)
    expect(describeMembers(x)).toContain('server4 left standby')
    expect(await cluster.letRun(x.node.check())).toMatchObject({ agreed: true, alarms: [] })

    await startAsStandby(standby)
    await cluster.pass(5000)
    standby.kill({ power: true })
    await cluster.pass(5000)
    await y.stop()
    await y.start()
    await cluster.pass(5000)
    expect(await y.node.forget('server4')).toBe(true)
    await cluster.pass(5000)
    for (const server of [x, y, active]) {
      expect(await cluster.letRun(server.node.check())).toMatchObject({ agreed: true, alarms: [] })
      expect([describeMembers(server).length, server.node.list('mwi').length]).toEqual([3, 1])
    }
  })
})
