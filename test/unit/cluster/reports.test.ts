/** What a node tells of itself and of others: facts, reasons, alarms and changes. */
import type { NodeEvents } from 'lampfield'
import { entityIdOf, VirtualCluster, type VirtualServer } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { allAlive } from '../../support/virtual-wait.ts'

type Servers = [VirtualServer, VirtualServer, VirtualServer]

async function startServers(count: number, options = {}) {
  const cluster = new VirtualCluster({ seed: 1 })
  const servers = (await cluster.add(count, options)) as Servers
  await allAlive(cluster)
  return { cluster, servers }
}

function record<Name extends keyof NodeEvents>({ node }: VirtualServer, name: Name) {
  const details: NodeEvents[Name][] = []
  node.addEventListener(name, ({ detail }) => details.push(detail))
  return details
}

describe('the facts of a server', () => {
  test('reach a server that joins after a compaction, even if one is a number', async () => {
    const { cluster, servers } = await startServers(1)
    const { node } = servers[0]
    node.introduce((() => ({ port: 8080 })) as never)
    for (let round = 0; round < 300; round += 1) {
      void node.set('device_state', 'PJSIP/alice', round % 2 === 0 ? 'RINGING' : 'INUSE')
      await cluster.pass(20)
    }

    const [late] = await cluster.add(1)
    await cluster.pass(5000)
    expect(late!.node.get('device_state', 'PJSIP/alice')).toBe('INUSE')
    expect(late!.node.members()[1]).toMatchObject({ facts: { port: '8080' } })
  })

  test('stay as they were while the facts function throws', async () => {
    const { cluster, servers } = await startServers(2)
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

describe('a node', () => {
  test('reports a dead server that shares its host name, even after a restart', async () => {
    const { cluster, servers } = await startServers(3, { name: 'freepbx' })
    const [viewer, , failing] = servers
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
    const { cluster, servers } = await startServers(1, { entriesMax: 100 })
    const alarms = record(servers[0], 'alarm')
    const [large] = await cluster.add(1)
    for (let number = 0; number < 260; number += 1) {
      void large!.node.set('device_state', `PJSIP/${number}`, 'INUSE')
      if (number >= 200) await cluster.pass(1000)
    }

    expect(alarms).toMatchObject([{ kind: 'entry-limit', phase: 'begun' }])
  })

  test('emits no change for the same mailbox counts in another field order', async () => {
    const { cluster, servers } = await startServers(2)
    await servers[0].node.set('mwi', '100@default', { newMessages: 1, oldMessages: 2 })
    await cluster.pass(100)
    const changes = servers.map((server) => record(server, 'change'))

    await servers[0].node.set('mwi', '100@default', { oldMessages: 2, newMessages: 1 })
    await cluster.pass(100)
    expect(changes).toEqual([[], []])
  })

  test('does not start as a standby after it refused standBy while stopped', async () => {
    const { cluster, servers } = await startServers(1)
    const { node } = servers[0]
    await servers[0].stop()
    expect(() => node.standBy(true)).toThrow(expect.objectContaining({ code: 'not-running' }))

    await cluster.letRun(node.start())
    const [other] = await cluster.add(1)
    await cluster.pass(3000)
    expect(other!.node.members()[1]).toMatchObject({ standby: false })
  })

  test.for([
    [{ power: false }, /port is closed/],
    [{ power: true }, /timed out/],
  ] as const)('reports why a member is dead: %o', async ([how, reason]) => {
    // Across a line the virtual network always tells that a port is closed.
    const cluster = new VirtualCluster({ seed: 1 })
    cluster.hub.line(['server2'], { roundTripMs: 1 })
    const servers = (await cluster.add(2, { peers: ['server1'] })) as Servers
    await cluster.pass(5000)
    const events = record(servers[0], 'member')
    servers[1].kill(how)
    await cluster.pass(5000)

    const dead = { name: 'server2', reason: expect.stringMatching(reason) }
    expect(events.at(-1)).toMatchObject({ ...dead, to: 'dead' })
    expect(servers[0].node.members()[1]).toMatchObject({ ...dead, status: 'dead' })
  })
})
