/** Tests when one incarnation of a server replaces another, as seen from other nodes and sites. */
import type { NodeOptions } from 'lampfield'
import { entityIdOf, type VirtualCluster } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import type { DeviceState } from '../../../src/pbx/states/device-state.ts'
import { VirtualServer } from '../../../src/testing/virtual-cluster.ts'
import { fullTest } from '../../support/full-level.ts'
import { atFullLevel, roundsAtLevel } from '../../support/level.ts'
import { lastRelease, libraryOf } from '../../support/releases.ts'
import { addServers, FaithfulCluster } from '../../support/virtual-cluster.ts'
import { waitUntil } from '../../support/virtual-wait.ts'

const device = 'PJSIP/alice'
const entityId = entityIdOf(100)
const seeds = Array.from({ length: roundsAtLevel(10) }, (_, index) => index + 1)

const lampOn = ({ node }: VirtualServer) => node.get('device_state', device)
const setLamp = ({ node }: VirtualServer, state: DeviceState) =>
  node.set('device_state', device, state)

/** Returns a live list of the changes that these servers show from now on. */
function recordChanges(servers: readonly VirtualServer[]): string[] {
  const changes: string[] = []
  for (const { node, name } of servers) {
    node.addEventListener('change', ({ detail }) => {
      changes.push(`${name}: ${String(detail.after)}`)
    })
  }
  return changes
}

function createCluster(seed: number): VirtualCluster {
  const cluster = new FaithfulCluster({ seed })
  return cluster
}

/** Starts a server, and waits so that the heartbeats of the next one are out of step with it. */
async function startServer(
  cluster: VirtualCluster,
  name: string,
  { isEarlierRelease = false, ...options }: NodeOptions & { isEarlierRelease?: boolean } = {},
) {
  const defaults = { entityId: entityIdOf(cluster.servers.length + 1) }
  const server = new VirtualServer(cluster, name, { ...defaults, ...options })
  if (isEarlierRelease) server.release = await libraryOf(lastRelease)
  cluster.servers.push(server)
  await server.start()
  await cluster.pass(1 + 1000 * cluster.random())
  return server
}

/** Starts a pair whose active server started last, and a branch behind a WAN link. */
async function startPairAndBranch(cluster: VirtualCluster, earlier: readonly string[] = []) {
  const start = (name: string, options: NodeOptions) =>
    startServer(cluster, name, { ...options, isEarlierRelease: earlier.includes(name) })
  const wanLink = cluster.hub.line(['branch'], { nat: true })

  const standby = await start('standby', { entityId })
  standby.node.standBy(true)
  const active = await start('active', { entityId })
  await setLamp(active, 'INUSE')
  const branch = await start('branch', { peers: ['active', 'standby'] })
  await cluster.pass(15_000)
  expect(lampOn(branch)).toBe('INUSE')
  return { wanLink, standby, active, branch }
}

test('a standby that wins halfway through a message shows the rest of it', async () => {
  const cluster = createCluster(1)
  const standby = await startServer(cluster, 'standby', { entityId })
  standby.node.standBy(true)
  const active = await startServer(cluster, 'active', { entityId })
  const viewer = await startServer(cluster, 'viewer')
  await cluster.pass(5000)

  // The viewer reads the goodbye while it pauses between the two values of the lamp.
  cluster.hub.pause('viewer')
  for (let index = 0; index < 900; index += 1) {
    void standby.node.set('device_state', `PJSIP/${index}`, 'INUSE')
  }
  void setLamp(standby, 'RINGING')
  void setLamp(standby, 'INUSE')
  await cluster.pass(20)
  const stopped = active.stop()
  await cluster.pass(100)
  cluster.hub.resume('viewer')
  await stopped

  await cluster.pass(5000)
  expect(lampOn(viewer)).toBe('INUSE')
})

describe.for(seeds)('another site (seed %i)', (seed) => {
  test('follows a standby that takes over after a power loss', async () => {
    const cluster = createCluster(seed)
    const { standby, active, branch } = await startPairAndBranch(cluster)
    const changes = recordChanges([branch])

    active.kill({ power: true })
    await cluster.pass(3000)
    await setLamp(standby, 'RINGING')
    standby.node.standBy(false)

    await waitUntil(cluster, () => lampOn(branch) === 'RINGING', 3000)
    await cluster.pass(30_000)
    expect(changes).toEqual(['branch: RINGING'])
  })

  test('shows the same lamps as its own standby after a takeover', async () => {
    const cluster = createCluster(seed)
    cluster.hub.line(['active'])
    const viewer = await startServer(cluster, 'viewer')
    const standby = await startServer(cluster, 'standby', { entityId })
    standby.node.standBy(true)
    const active = await startServer(cluster, 'active', { entityId, peers: ['viewer'] })
    await setLamp(active, 'INUSE')
    await cluster.pass(15_000)

    active.kill({ power: true })
    await setLamp(standby, 'RINGING')
    standby.node.standBy(false)

    // Each decides by itself, when it hears the other 2.5 heartbeats after the failed server.
    await waitUntil(cluster, () => [viewer, standby].every((at) => lampOn(at) === 'RINGING'), 4000)
  })

  test('sees a snapshot from before a reboot, through a relay', async () => {
    const cluster = createCluster(seed)
    for (const name of ['north', 'south']) cluster.hub.line([name], { nat: true })
    await startServer(cluster, 'office')
    const south = await startServer(cluster, 'south', { peers: ['office'] })
    const north = await startServer(cluster, 'north', { entityId, peers: ['office'] })
    await cluster.pass(60_000)
    await north.stop()

    // Like the daemon, the rebooted node stands by until its Asterisk answers.
    const rebooted = new VirtualServer(cluster, north.name, north.options)
    await rebooted.start({ prepare: async () => rebooted.node.standBy(true) })
    await cluster.pass(4000)
    rebooted.node.standBy(false)
    await setLamp(rebooted, 'ONHOLD')
    await waitUntil(cluster, () => lampOn(south) === 'ONHOLD', 3000)
    await rebooted.stop()

    north.isSetBack = true
    await north.start()
    await setLamp(north, 'RINGING')
    await waitUntil(cluster, () => lampOn(south) === 'RINGING', 3000)
  })

  test('follows a planned restart with a lost disk and a clock that was set back', async () => {
    const cluster = createCluster(seed)
    cluster.hub.line(['branch'], { nat: true })
    const office = await startServer(cluster, 'office')
    const branch = await startServer(cluster, 'branch', { peers: ['office'] })
    await setLamp(branch, 'INUSE')
    await cluster.pass(15_000)
    const changes = recordChanges([office])

    await branch.stop({ returnMs: 15_000 })
    branch.disk.clear()
    branch.clockOffsetMs = -86_400_000
    await branch.start({ prepare: () => setLamp(branch, 'RINGING') })

    await waitUntil(cluster, () => [office, branch].every((at) => lampOn(at) === 'RINGING'), 5000)
    await cluster.pass(60_000)
    expect(changes).toEqual(['office: RINGING'])
  })
})

describe.for([
  ['no server', []],
  ['the branch', ['branch']],
  ['the pair', ['active', 'standby']],
] as const)('with the last release on %s, no lamp of a pair changes', ([, earlier]) => {
  test.for(seeds)('in a planned restart (seed %i)', async (seed) => {
    const cluster = createCluster(seed)
    const { standby, active, branch } = await startPairAndBranch(cluster, earlier)
    const changes = recordChanges([standby, branch])

    await active.stop({ returnMs: 15_000 })
    await cluster.pass(5000)
    await active.start({ prepare: async () => active.node.standBy(true) })
    await cluster.pass(5000)
    await setLamp(active, 'INUSE')
    active.node.standBy(false)
    await cluster.pass(60_000)

    expect(changes).toEqual([])
  })

  test.for(seeds)('in an outage of 10 s (seed %i)', async (seed) => {
    const cluster = createCluster(seed)
    const { wanLink } = await startPairAndBranch(cluster, earlier)
    const changes = recordChanges(cluster.servers)

    wanLink.isOut = true
    await cluster.pass(10_000)
    wanLink.isOut = false
    await cluster.pass(30_000)

    expect(changes).toEqual([])
  })
})

describe.for(['two clones', 'a pair without a standby'])('%s', (kind) => {
  async function expectSteadyWinner(older: VirtualServer, newer: VirtualServer) {
    const { cluster } = older
    older.node.standBy(kind !== 'two clones')
    await setLamp(older, 'RINGING')
    await setLamp(newer, 'INUSE')
    await cluster.pass(15_000)
    const changes = recordChanges(cluster.servers)

    // The loser is busy and the winner idle, which gives the winner the largest possible lag.
    older.node.standBy(false)
    for (let change = 0; change < 150; change += 1) {
      await setLamp(older, change % 2 === 0 ? 'BUSY' : 'RINGING')
      await cluster.pass(400 * cluster.random())
    }

    expect(changes).toEqual([])
    expect(new Set(cluster.servers.map(lampOn))).toEqual(new Set(['INUSE']))
  }

  test.for([['forward gossip', true], ...atFullLevel(['only sync', false])] as const)(
    'has one winner through five relays that %s',
    async ([, isForwarding]) => {
      const cluster = createCluster(1)
      cluster.hub.isForwarding = isForwarding
      const chain = ['older', 'relay1', 'relay2', 'relay3', 'relay4', 'relay5', 'newer']
      for (const [index, name] of chain.entries()) {
        for (const distant of chain.slice(index + 2)) cluster.hub.cut(name, distant)
      }
      const older = await startServer(cluster, 'older', { entityId })
      for (const name of chain.slice(1, -1)) await startServer(cluster, name)

      await expectSteadyWinner(older, await startServer(cluster, 'newer', { entityId }))
    },
  )

  fullTest('has one winner among 20 nodes', async () => {
    const cluster = createCluster(1)
    await addServers(cluster, 18)
    const older = await startServer(cluster, 'older', { entityId })

    await expectSteadyWinner(older, await startServer(cluster, 'newer', { entityId }))
  })

  test.for([
    [250, 5000],
    [5000, 250],
  ])('has one winner with heartbeats of %i and %i ms', async ([olderMs, newerMs]) => {
    const cluster = createCluster(1)
    for (const name of ['newer', 'branch']) cluster.hub.line([name], { nat: true })
    const peers = ['office']
    await startServer(cluster, 'office')
    await startServer(cluster, 'branch', { peers })
    const older = await startServer(cluster, 'older', { entityId, heartbeatMs: olderMs })
    const newer = await startServer(cluster, 'newer', { entityId, heartbeatMs: newerMs, peers })

    await expectSteadyWinner(older, newer)
  })
})
