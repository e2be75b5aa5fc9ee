/**
 * Tests what a node reports about itself and other members: metadata, reasons for a status, alarms
 * and change events.
 */
import type { MemberView, Node, NodeEventMap } from 'lampfield'
import { entityIdOf, type VirtualServer } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { addServers, FaithfulCluster, startVirtualCluster } from '../../support/virtual-cluster.ts'
import { waitUntilAllAlive } from '../../support/virtual-wait.ts'

function recordEvents<TName extends keyof NodeEventMap>({ node }: VirtualServer, name: TName) {
  const details: NodeEventMap[TName][] = []
  node.addEventListener(name, ({ detail }) => details.push(detail))
  return details
}

describe('the metadata of a server', () => {
  test('reaches a server that joins after a compaction, even if a field is a number', async () => {
    const [cluster, ...servers] = await startVirtualCluster(1)
    const { node } = servers[0]
    node.introduce((() => ({ port: 8080 })) as never)
    for (let round = 0; round < 300; round += 1) {
      void node.set('device_state', 'PJSIP/alice', round % 2 === 0 ? 'RINGING' : 'INUSE')
      await cluster.pass(20)
    }

    const [late] = await cluster.add(1)
    await cluster.pass(5000)
    expect(late.node.get('device_state', 'PJSIP/alice')).toBe('INUSE')
    expect(late.node.members()[1]).toMatchObject({ facts: { port: '8080' } })
  })

  test('stays unchanged while the metadata callback throws', async () => {
    const [cluster, ...servers] = await startVirtualCluster(2)
    let facts: Record<string, string> | undefined = { page: 'http://pbx1' }
    servers[0].node.introduce(() => facts ?? expect.unreachable('no facts'))
    facts = undefined

    await cluster.pass(5000)
    expect(servers[1].node.members()[1]).toMatchObject({
      status: 'alive',
      facts: { page: 'http://pbx1' },
    })
  })
})

describe('the first member event of a server', () => {
  const facts = { page: 'http://pbx2' }
  const expectedView = { facts, standby: true }

  function introduce(node: Node): void {
    node.introduce(() => facts)
    node.standBy(true)
  }

  /**
   * Returns a live list of what `members()` shows for a server at the moment of each `member` event
   * that reports it alive.
   */
  function recordArrivals(node: Node): (MemberView | undefined)[] {
    const views: (MemberView | undefined)[] = []
    node.addEventListener('member', ({ detail }) => {
      if (detail.to === 'alive') views.push(node.members().find(({ name }) => name === detail.name))
    })
    return views
  }

  test.for(['before the start', 'in prepare'])(
    'shows the metadata that the server set %s',
    async (when) => {
      const [cluster, viewer, joiner] = await startVirtualCluster(2)
      await joiner.stop()
      await cluster.pass(1000)
      const arrivals = recordArrivals(viewer.node)

      if (when === 'in prepare') await joiner.start({ prepare: async () => introduce(joiner.node) })
      else await joiner.start({}, introduce)
      await waitUntilAllAlive(cluster)
      expect(arrivals).toMatchObject([expectedView])
    },
  )

  test('shows metadata that changed in prepare, even if the feed arrives in parts', async () => {
    const [cluster, viewer, joiner] = await startVirtualCluster(2)
    await joiner.stop()
    await cluster.pass(1000)
    const arrivals = recordArrivals(viewer.node)

    let page = 'unknown'
    const prepare = async (): Promise<void> => {
      joiner.node.introduce(() => ({ page }))
      for (let number = 0; number < 1000; number += 1) {
        void joiner.node.set('device_state', `Custom:${'x'.repeat(300)}${number}`, 'INUSE')
      }
      page = facts.page
    }
    await joiner.start({ prepare })
    await waitUntilAllAlive(cluster)
    expect(arrivals).toMatchObject([{ facts }])
  })

  test('shows its current metadata to a node that joins later', async () => {
    const [cluster, viewer, other] = await startVirtualCluster(2)
    await viewer.stop()
    introduce(other.node)
    await cluster.pass(1000)

    let arrivals: unknown[] = []
    await viewer.start({}, (node) => void (arrivals = recordArrivals(node)))
    await waitUntilAllAlive(cluster)
    expect(arrivals).toMatchObject([expectedView])
  })
})

describe('a node', () => {
  test('reports a dead server that shares its host name, even after a restart', async () => {
    const [cluster, viewer, , failing] = await startVirtualCluster(3, { name: 'freepbx' })
    await cluster.pass(5000)
    failing.kill({ power: true })
    await cluster.pass(10_000)
    await viewer.stop()
    await viewer.start()
    await cluster.pass(10_000)

    const { agreed, members } = await cluster.letRun(viewer.node.check())
    expect(agreed).toBe(false)
    expect(members).toContainEqual(
      expect.objectContaining({ entity: entityIdOf(3), verdict: 'unreachable' }),
    )
  })

  test('raises an alarm once, although a number in its message keeps changing', async () => {
    const [cluster, ...servers] = await startVirtualCluster(1, { entriesMax: 100 })
    const alarms = recordEvents(servers[0], 'alarm')
    const [large] = await cluster.add(1)
    for (let number = 0; number < 260; number += 1) {
      void large.node.set('device_state', `PJSIP/${number}`, 'INUSE')
      if (number >= 200) await cluster.pass(1000)
    }

    expect(alarms).toMatchObject([{ kind: 'entry-limit', phase: 'begun' }])
  })

  test('emits no change for the same mailbox counts in another field order', async () => {
    const [cluster, ...servers] = await startVirtualCluster(2)
    await servers[0].node.set('mwi', '100@default', { newMessages: 1, oldMessages: 2 })
    await cluster.pass(100)
    const changes = servers.map((server) => recordEvents(server, 'change'))

    await servers[0].node.set('mwi', '100@default', { oldMessages: 2, newMessages: 1 })
    await cluster.pass(100)
    expect(changes).toEqual([[], []])
  })

  test('starts as a standby after standBy was called while it was stopped', async () => {
    const [cluster, ...servers] = await startVirtualCluster(1)
    const { node } = servers[0]
    await servers[0].stop()
    node.standBy(true)

    await cluster.letRun(node.start())
    const [other] = await cluster.add(1)
    await cluster.pass(3000)
    expect(other.node.members()[1]).toMatchObject({ standby: true })
  })

  test('dials the peers that usePeers gave it before the start', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    cluster.hub.line(['server2'], { roundTripMs: 1 })
    const [office, branch] = await addServers(cluster, 2)
    await branch.stop()
    await cluster.pass(5000)
    expect(office.node.members()).toHaveLength(1)

    await branch.start({}, (node) => node.usePeers(['server1']))
    await waitUntilAllAlive(cluster)
    expect(office.node.members()[1]).toMatchObject({ name: 'server2', status: 'alive' })
  })

  test.for([
    [{ power: false }, /port is closed/],
    [{ power: true }, /timed out/],
  ] as const)('reports why a member is dead: %o', async ([killOptions, reason]) => {
    // Use a WAN link, because there the virtual network always reports a closed port. On a LAN it
    // does so only at random.
    const cluster = new FaithfulCluster({ seed: 1 })
    cluster.hub.line(['server2'], { roundTripMs: 1 })
    const servers = await addServers(cluster, 2, { peers: ['server1'] })
    await cluster.pass(5000)
    const events = recordEvents(servers[0], 'member')
    servers[1].kill(killOptions)
    await cluster.pass(5000)

    const dead = { name: 'server2', reason: expect.stringMatching(reason) }
    expect(events.at(-1)).toMatchObject({ ...dead, to: 'dead' })
    expect(servers[0].node.members()[1]).toMatchObject({ ...dead, status: 'dead' })
  })
})
