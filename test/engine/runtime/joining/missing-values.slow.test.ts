/** Tests when a new node reports that it lacks the values of its cluster, and what ends that. */
import type { VirtualServer } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { addServers, FaithfulCluster } from '../../../support/virtual-cluster.ts'

const db = 'shared_db'
const channels = [db]

const isComplete = ({ node }: VirtualServer): boolean =>
  node.internals.readiness.completeness === 'complete'
const hasAlarm = ({ node }: VirtualServer): boolean =>
  node.conditions().some(({ kind }) => kind === 'values-missing')

describe('invariant 19: two new servers that lose their WAN link before the first sync', () => {
  async function startBranch() {
    const cluster = new FaithfulCluster({ seed: 1 })
    const wanLink = cluster.hub.line(['server2', 'server3'], { roundTripMs: 100, nat: true })
    const [office] = await addServers(cluster, 1, { channels })
    await office.node.set(db, 'site/mode', 'night')
    await cluster.pass(5000)

    const branch = await addServers(cluster, 2, { channels, peers: ['server1'] })
    const isConnected = ({ network }: VirtualServer) => network.neighbours.has(office.node.peer)
    await cluster.waitFor(() => branch.some(isConnected))
    wanLink.isOut = true

    // The outage is silent: the connection stays open, but the first sync never arrives.
    await cluster.pass(5000)
    expect(branch.some(isConnected)).toBe(true)
    await cluster.pass(85_000)
    expect(branch.map(({ node }) => node.get(db, 'site/mode'))).toEqual([undefined, undefined])
    expect(branch.map(hasAlarm)).toEqual([true, true])
    return { cluster, wanLink, office, branch }
  }

  test('elect a leader and settle, but fail the check', async () => {
    const { cluster, branch } = await startBranch()
    for (const { node } of branch) {
      expect(node.leader(db)).toBeDefined()
      expect(await cluster.letRun(node.settled())).toMatchObject({
        agreed: false,
        alarms: [expect.stringContaining('connected but did not send them. Check that server')],
      })
    }
  })

  test('become complete only with the values, even if the head office has rebooted', async () => {
    const { cluster, wanLink, office, branch } = await startBranch()
    office.kill()
    await office.start()
    wanLink.isOut = false

    const isWrong = (server: VirtualServer): boolean =>
      isComplete(server) && server.node.get(db, 'site/mode') === undefined
    await cluster.waitFor(() => branch.some(isWrong) || cluster.servers.every(isComplete), 20_000)
    expect(branch.some(isWrong)).toBe(false)
  })

  test('keep lacking if one has passed on the states of the head office without its values', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const wanLink = cluster.hub.line(['server3', 'server4'], { roundTripMs: 100, nat: true })
    const [, author] = await addServers(cluster, 2, { channels })
    await author.node.set(db, 'site/mode', 'night')
    await cluster.pass(5000)
    await author.stop()

    const [first] = await addServers(cluster, 1, { channels, peers: ['server1'] })
    await cluster.pass(300)
    const [second] = await addServers(cluster, 1, { channels, peers: ['server1'] })
    await cluster.waitFor(() => first.node.members().some(({ name }) => name === 'server1'), 5000)
    wanLink.isOut = true
    await cluster.pass(60_000)
    expect([first, second].map(hasAlarm)).toEqual([true, true])
  })

  test('do not mark their stores, and go on without the values after a restart', async () => {
    const { cluster, branch } = await startBranch()
    await branch[0].stop()
    await branch[0].start()
    expect(isComplete(branch[0])).toBe(false)

    await cluster.waitFor(() => branch.every(isComplete), 15_000)
    expect(branch.map(hasAlarm)).toEqual([false, false])
  })
})

describe.for(['cluster-key', 'cluster-name'] as const)('a first server with its own %s', (kind) => {
  test.for([
    ['on its network', []],
    ['on the host of a peer that has not started', ['server1']],
  ] as const)('is complete beside another cluster %s', async ([, peers]) => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [stopped] = await addServers(cluster, 1)
    await stopped.stop()

    const [first] = await addServers(cluster, 1, { peers })
    await cluster.waitFor(() => {
      first.network.handlers!.onObstacle({ kind, host: '10.0.0.1', cluster: 'shop' })
      return first.node.hasJoined()
    })
    expect(isComplete(first)).toBe(true)
  })
})
