/** Runs the guide's recipe for rooms in virtual time. `examples.system.test.ts` uses real processes. */
import { VirtualCluster, type VirtualServer } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { startClusterWithShortcuts } from '../support/virtual-cluster.ts'
import { channels, closeRoom, drainRooms, findOwner, hostRooms } from './fragments/room-owners.ts'

const rooms = ['a', 'b', 'c', 'd', 'e', 'f']

function ownersOn({ cluster, node }: VirtualServer): Promise<string[]> {
  return cluster.letRun(Promise.all(rooms.map((room) => findOwner(node, room))))
}

/** Starts three servers, whose names serve as their URLs, and opens the rooms. */
async function startRooms() {
  const [cluster, ...servers] = await startClusterWithShortcuts(3, { channels })
  for (const { node, name } of servers) {
    hostRooms(node, name).catch(({ code }) => expect(code).toBe('not-running'))
  }
  await cluster.pass(5000)
  const leader = servers.find(({ node }) => node.leader('owners')?.status === 'self')!
  const others = servers.filter((server) => server !== leader)
  return { cluster, leader, others, owners: await ownersOn(others[0]!) }
}

describe('the recipe for rooms', () => {
  test('spreads the rooms evenly, and forgets a closed one', async () => {
    const { cluster, leader, others, owners } = await startRooms()
    expect(owners.toSorted().join()).toBe('server1,server1,server2,server2,server3,server3')

    await closeRoom(others[0]!.node, 'a')
    await cluster.pass(1000)
    expect([...leader.node.snapshot('owners').keys()].sort()).toEqual(rooms.slice(1))
  })

  test.for(['drains', 'crashes', 'is cut off'])(
    'moves only the rooms of a leader that %s',
    async (event) => {
      const { cluster, leader, others, owners } = await startRooms()

      if (event === 'drains') await cluster.letRun(drainRooms(leader.node, leader.name))
      if (event === 'crashes') leader.kill()
      if (event === 'is cut off') cluster.hub.partition([leader.name])
      await cluster.pass(event === 'drains' ? 10 : 5000)

      const anotherServer = expect.toBeOneOf(others.map(({ name }) => name))
      const expected = owners.map((owner) => (owner === leader.name ? anotherServer : owner))
      for (const server of others) expect(await ownersOn(server)).toEqual(expected)
    },
  )

  test('moves no room when a leader returns that has lost a near server before a far one', async () => {
    const cluster = new VirtualCluster()
    cluster.hub.line(['server3'])
    const servers = await cluster.add(3, { channels, peers: ['server1', 'server2'] })
    await cluster.pass(5000)
    for (const { node, name } of servers) {
      void hostRooms(node, name)
      await cluster.pass(500)
    }
    const owners = await ownersOn(servers[1])

    cluster.hub.partition(['server1'])
    await cluster.pass(6000)
    cluster.hub.heal()
    await cluster.pass(8000)

    const expected = owners.map((owner) => (owner === 'server1' ? expect.anything() : owner))
    expect(await ownersOn(servers[1])).toEqual(expected)
  })

  test('names no owner on a server that is cut off, and the new ones afterwards', async () => {
    const { cluster, leader, others } = await startRooms()
    cluster.hub.partition([leader.name])
    await cluster.pass(5000)

    const found: string[] = []
    for (const room of rooms) void findOwner(leader.node, room).then((url) => found.push(url))
    await cluster.pass(5000)
    expect(found).toEqual([])

    const moved = await ownersOn(others[0]!)
    cluster.hub.heal()
    await cluster.waitFor(() => found.length === rooms.length)
    expect(found).toEqual(moved)
  })
})
