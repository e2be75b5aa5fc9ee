/**
 * Tests which values a node shows while it joins a cluster, and when it reports that it is ready.
 */
import { createNode, defineChannel } from 'lampfield'
import type { VirtualCluster, VirtualServer } from 'lampfield/testing'
import { describe, expect, test, vi } from 'vitest'
import { cases, runCase } from '../../../simulation/everyday/comparison.ts'
import { addServers, FaithfulCluster } from '../../../support/virtual-cluster.ts'
import { atFullLevel } from '../../../support/level.ts'
import { interruptSync } from '../../../support/sync-faults.ts'

const db = 'shared_db'
const channels = [db]

/**
 * Starts a cluster in which server1's feed still holds the outdated value `night`. server2 has
 * replaced it with `day`, written `moreValues` other values, and left.
 */
async function startOffice(moreValues = 0): Promise<VirtualCluster> {
  const cluster = new FaithfulCluster({ seed: 1 })
  const [a, b] = await cluster.add(2, { channels })
  await a.node.set(db, 'site/mode', 'night')
  await cluster.pass(2000)
  await b.node.set(db, 'site/mode', 'day')
  for (let number = 0; number < moreValues; number += 1) {
    await b.node.set(db, `cidname/${number}`, `Customer ${number}`)
  }
  await cluster.pass(2000)
  await b.stop()
  await cluster.pass(2000)
  return cluster
}

function recordModes({ node }: VirtualServer): unknown[] {
  const modes: unknown[] = []
  node.addEventListener('change', ({ detail: { key, after } }) => {
    if (key === 'site/mode') modes.push(after)
  })
  return modes
}

describe('invariant 12: a replaced value is never shown', () => {
  test('by two empty servers that join together across a WAN link', async () => {
    const cluster = await startOffice(2000)
    cluster.hub.line(['server3', 'server4'], { roundTripMs: 250, kbitPerSecond: 512, nat: true })
    const branch = [
      ...(await cluster.add(1, { channels, peers: ['server1'] })),
      ...(await cluster.add(1, { channels })),
    ]
    const modes = branch.map(recordModes)

    await cluster.pass(30_000)
    expect(modes).toEqual([['day'], ['day']])
  })

  test('if it was deleted while its server restarts, and the tombstone is gone', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const options = { channels, deletionsMax: 0 }
    const [a, b] = await cluster.add(2, options)
    await b.node.set(db, 'site/mode', 'night')
    await cluster.pass(2000)
    // During a planned restart, the other servers keep the feed with the value.
    await b.stop({ returnMs: 60_000 })
    await a.node.unset(db, 'site/mode')
    await cluster.pass(5000)

    cluster.hub.line(['server3'], { roundTripMs: 250 })
    const [branch] = await cluster.add(1, { ...options, peers: ['server1'] })
    const modes = recordModes(branch)
    await cluster.pass(20_000)
    expect(branch.node.members()).toHaveLength(3)
    expect(modes).toEqual([])
  })

  test.for([1, 2, 3, 4])(
    'when an outage interrupts the first sync after %i parts',
    async (parts) => {
      const cluster = await startOffice(10)
      const wanLink = cluster.hub.line(['server3'])
      const [branch] = await cluster.add(1, { channels, peers: ['server1'] })
      const modes = recordModes(branch)
      interruptSync(branch, parts, () => void (wanLink.isOut = true))

      await cluster.waitFor(() => wanLink.isOut)
      await cluster.pass(20_000)
      wanLink.isOut = false
      await cluster.pass(30_000)
      expect(modes).toEqual(['day'])
    },
  )
})

describe('invariant 19: a restarted server is ready only with the value that it has missed', () => {
  test('if its first sync breaks, and the next handshake is slow', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [source, author, late] = await cluster.add(3, { channels })
    await cluster.pass(10_000)
    await late.stop()
    await author.node.set(db, 'site/mode', 'night')
    await cluster.pass(1000)
    await author.stop()

    await late.start()
    const { node, network } = late
    let isBroken = false
    interruptSync(late, 3, () => {
      network.disconnect(source.node.peer)
      cluster.hub.partition([late.name])
      isBroken = true
    })
    await cluster.waitFor(() => isBroken)
    await cluster.pass(100)

    // These are the first bytes of the handshake.
    network.handlers!.onData(source.node.peer)
    await cluster.pass(200)
    expect(node.isReady()).toBe(false)

    cluster.hub.heal()
    await cluster.waitFor(() => node.isReady())
    expect(node.get(db, 'site/mode')).toBe('night')
  })
})

describe('invariant 19: a new server of a branch is ready only with all 10,000 values', () => {
  test.for([
    { roundTripMs: 60, peers: ['server1'] },
    { roundTripMs: 600, peers: [] },
    ...atFullLevel(...[600, 900].map((roundTripMs) => ({ roundTripMs, peers: ['server1'] }))),
  ])(
    'at $roundTripMs ms, if the second one has the seeds $peers',
    async ({ roundTripMs, peers }) => {
      const cluster = await startOffice(9999)
      cluster.hub.line(['server3', 'server4'], { roundTripMs, kbitPerSecond: 512, nat: true })
      const branch = [
        ...(await cluster.add(1, { channels, peers: ['server1'] })),
        ...(await cluster.add(1, { channels, peers })),
      ]

      const sizes = branch.map(({ node }) =>
        node.until(() => node.hasJoined() && node.snapshot(db).size),
      )
      await cluster.waitFor(() => branch.every(({ node }) => node.hasJoined()), 60_000)
      expect(await cluster.letRun(Promise.all(sizes))).toEqual([10_000, 10_000])
    },
  )
})

describe('invariant 19: servers that were killed during their first sync', () => {
  test('still wait for the values of the cluster at their next start', async () => {
    const cluster = await startOffice(4999)
    cluster.hub.line(['server3', 'server4'], { roundTripMs: 250, kbitPerSecond: 128, nat: true })
    const branch = await cluster.add(2, { channels, peers: ['server1'] })
    await cluster.waitFor(() => branch.every(({ node }) => node.snapshot(db).size > 500), 60_000)

    for (const server of branch) server.kill()
    for (const server of branch) await server.start()
    await cluster.waitFor(() => branch[0].node.hasJoined(), 120_000)
    expect(branch[0].node.snapshot(db).size).toBe(5000)
  })
})

describe('invariant 19: servers of a branch that restart with their disks', () => {
  test.for(['an outage', 'normal operation'])(
    'are neither ready nor readable without newer values, after %s',
    async (before) => {
      const cluster = await startOffice(1)
      const wanLink = cluster.hub.line(['server3', 'server4'], { roundTripMs: 200, nat: true })
      const branch = await cluster.add(2, { channels, peers: ['server1'] })
      await cluster.pass(15_000)
      wanLink.isOut = before === 'an outage'
      await cluster.pass(60_000)
      for (const server of branch) await server.stop()

      wanLink.isOut = false
      await cluster.servers[0]!.node.set(db, 'desk/new', 'Ann')
      for (const server of branch) await server.start()
      await cluster.waitFor(() => branch[0].node.internals.readiness.isReadable)
      expect(branch[0].node.get(db, 'desk/new')).toBe('Ann')
    },
  )
})

describe('invariant 19: a server that restarts with its disk', () => {
  async function stopBranch() {
    const cluster = await startOffice()
    const wanLink = cluster.hub.line(['server3'], { roundTripMs: 80, nat: true })
    const [branch] = await cluster.add(1, { channels, peers: ['server1'] })
    await cluster.pass(5000)
    // Stay disconnected until the branch no longer has a far (WAN) member to wait for after its
    // restart. Only the configured peer can then make it wait.
    wanLink.isOut = true
    await cluster.pass(60_000)
    await branch.stop()
    await cluster.servers[0]!.node.set(db, 'site/mode', 'holiday')
    return { cluster, wanLink, branch: branch }
  }

  test('waits for a network that comes up 4 s later', async () => {
    const { cluster, wanLink, branch } = await stopBranch()
    cluster.clock.after(4000, () => (wanLink.isOut = false))
    await branch.start()
    await cluster.waitFor(() => branch.node.internals.readiness.isReadable)
    expect(branch.node.get(db, 'site/mode')).toBe('holiday')
  })

  test('waits for a switch port that comes up 4 s later, without configured peers', async () => {
    const cluster = await startOffice()
    const [server] = await cluster.add(1, { channels })
    await cluster.pass(5000)
    await server.stop()
    await cluster.servers[0]!.node.set(db, 'site/mode', 'holiday')

    cluster.hub.partition([server.name])
    cluster.clock.after(4000, () => cluster.hub.heal())
    await server.start()
    await cluster.waitFor(() => server.node.internals.readiness.isReadable)
    expect(server.node.get(db, 'site/mode')).toBe('holiday')
  })

  test('waits for a handshake on a WAN link that is delayed by 2 s', async () => {
    const { cluster, wanLink, branch } = await stopBranch()
    wanLink.isOut = false
    wanLink.delayMs = 2000
    await branch.start()
    await cluster.waitFor(() => branch.node.internals.readiness.isReadable, 60_000)
    expect(branch.node.get(db, 'site/mode')).toBe('holiday')
  })

  test('is ready within 6 s if its peer stays unreachable', async () => {
    const { cluster, branch } = await stopBranch()
    await branch.start()
    await cluster.waitFor(() => branch.node.hasJoined(), 6000)
    expect(branch.node.get(db, 'site/mode')).toBe('day')
  })
})

describe("a new branch that ignores the head office's feed because it is too large", () => {
  test('is ready only with the lasting values of the head office', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [office] = await cluster.add(1, { channels })
    for (let number = 0; number < 1000; number += 1) {
      await office.node.set(db, `cidname/${number}`, `Customer ${number}`)
    }
    await cluster.pass(5000)

    cluster.hub.line(['server2', 'server3'], { roundTripMs: 600, kbitPerSecond: 128, nat: true })
    const joining = new Set(await cluster.add(2, { channels, peers: ['server1'], entriesMax: 100 }))
    const sizes: number[] = []
    await cluster.waitFor(() => {
      for (const server of joining) {
        if (!server.node.hasJoined()) continue
        joining.delete(server)
        sizes.push(server.node.snapshot(db).size)
      }
      return joining.size === 0
    }, 60_000)
    expect(sizes).toEqual([1000, 1000])
  })
})

describe('all servers start at once', () => {
  test.for([
    ['start-new lan idle peer-frozen', 6000],
    ['restart-all lan idle peer-frozen', 6000],
    ['start-new mesh-80ms idle complete', 4000],
    ['restart-all mesh-80ms idle complete', 4500],
    ...atFullLevel(['start-new mesh-300ms busy complete', 25_000]),
  ] as const)('in the case "%s" they are ready within %i ms', async ([name, limitMs]) => {
    const { readyMs } = await runCase(
      cases.find((joinCase) => joinCase.name === name)!,
      createNode,
    )
    expect(readyMs).toBeLessThan(limitMs)
  })
})

describe('a seed that never responds', () => {
  test.for([
    ['a running cluster', 1, 1000],
    ['another new server', 0, 2500],
  ] as const)('delays a node that meets %s only briefly', async ([, runningCount, limitMs]) => {
    const cluster = new FaithfulCluster({ seed: 1 })
    cluster.hub.line(['gone']).isOut = true
    await cluster.add(runningCount)
    await cluster.pass(5000)

    const added = await cluster.add(2 - runningCount, { peers: ['gone'] })
    await cluster.waitFor(() => added.every(({ node }) => node.hasJoined()), limitMs)
  })
})

describe('servers that start together', () => {
  test('are ready within a second', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const servers = await cluster.add(10)

    await cluster.waitFor(() => servers.every(({ node }) => node.hasJoined()), 1000)
  })

  test('wait only briefly for a name server that is silent', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const servers = await cluster.add(2, { peers: ['pbx.example.com'] })
    const silentDns = { lookUp: () => new Promise(() => {}) }
    for (const server of servers) await server.stop()
    for (const server of servers) {
      await server.start({}, () => Object.assign(server.network, silentDns))
    }

    await cluster.waitFor(() => servers.every(({ node }) => node.hasJoined()), 2500)
  })
})

describe('a peer that is configured by name', () => {
  test('is dialled at its last address while the name server fails', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    cluster.hub.hasMulticast = false
    const [office] = await addServers(cluster, 1)
    await office.stop()
    const [branch] = await addServers(cluster, 1, { peers: ['server1'] })
    await cluster.pass(5000)

    const lookUp = vi.spyOn(branch.network, 'lookUp').mockRejectedValue(new Error('EAI_AGAIN'))
    await cluster.pass(60_000)
    await office.start()
    await office.node.set('device_state', 'PJSIP/100', 'INUSE')
    await cluster.pass(60_000)

    expect(lookUp).toHaveBeenCalled()
    expect(branch.node.get('device_state', 'PJSIP/100')).toBe('INUSE')
  })
})

describe('settled()', () => {
  test('resolves when a new version accepts one more value, and reports the difference', async () => {
    const channelAccepting = (...colours: string[]) =>
      defineChannel({
        name: 'colours',
        value: (value): value is string => colours.includes(value as string),
      })
    const cluster = new FaithfulCluster({ seed: 1 })
    await cluster.add(1, { channels: [channelAccepting('red')] })
    const [upgraded] = await cluster.add(1, { channels: [channelAccepting('red', 'blue')] })
    await upgraded.node.set('colours', 'door', 'blue')

    const { members } = await cluster.letRun(upgraded.node.settled())
    expect(members).toMatchObject([{ verdict: 'differs' }])
  })
})
