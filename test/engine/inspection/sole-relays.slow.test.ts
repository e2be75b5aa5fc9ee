/** Tests clusters in which one server relays all messages between the others. */
import type { VirtualCluster, VirtualServer } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { FaithfulCluster } from '../../support/virtual-cluster.ts'
import { waitUntil } from '../../support/virtual-wait.ts'

/** Starts the servers of a head office, and of each branch behind its own NAT. */
async function startSites(officeSize: number, ...branchSizes: number[]): Promise<VirtualCluster> {
  const cluster = new FaithfulCluster({ seed: 1 })
  await cluster.add(officeSize)
  for (const size of branchSizes) {
    const first = cluster.servers.length + 1
    const names = Array.from({ length: size }, (_, index) => `server${first + index}`)
    cluster.hub.line(names, { nat: true })
    await cluster.add(size, { peers: ['server1'] })
  }
  await cluster.pass(15_000)
  return cluster
}

const relaysSeenBy = ({ node }: VirtualServer): string[] =>
  node.conditions().flatMap(({ kind, server }) => (kind === 'sole-relay' ? [server] : []))

describe('a server whose failure would split the cluster', () => {
  test.each([[[1, 1]], [[2, 2]], [[3, 1]]])(
    'is named on every server, with branches of %j servers',
    async (branchSizes) => {
      const { servers } = await startSites(1, ...branchSizes)
      expect(servers.map(relaysSeenBy)).toEqual(servers.map(() => ['server1']))
    },
  )

  test('is a note with a remedy, which raises no alarm', async () => {
    const cluster = await startSites(1, 2, 1)
    const { node } = cluster.servers[0]!

    expect(node.conditions()).toEqual([
      expect.objectContaining({
        severity: 'note',
        message: expect.stringMatching(/^If server1 .*fails.*: 1 server depends on it \(server4\)/),
        remedy: expect.stringContaining('second server'),
      }),
    ])
    expect(await cluster.letRun(node.check())).toMatchObject({ agreed: true, alarms: [] })
  })

  test('has the same note on every server, which counts five branches of equal size', async () => {
    const { servers } = await startSites(1, 1, 1, 1, 1, 1)
    const notes = servers.map(({ node }) => node.conditions().map(({ message }) => message))

    const note = /^If server1 .*: 5 servers depend on it \(server2, server3, server4, …\)\.$/
    expect(notes).toEqual(servers.map(() => [expect.stringMatching(note)]))
  })

  test('does not appear in a full mesh when a server takes 12 s to restart', async () => {
    const cluster = await startSites(3)
    const relays = new Set<string>()
    const recordRelays = (): boolean => {
      const running = cluster.servers.filter(({ node }) => node.status === 'running')
      for (const relay of running.flatMap(relaysSeenBy)) relays.add(relay)
      return false
    }

    for (const server of cluster.servers) {
      await server.stop({ returnMs: 30_000 })
      // The fraction puts the servers' timers out of step.
      await cluster.pass(12_300)
      await server.start()
      await cluster.until(recordRelays, 3000, 50)
    }
    expect([...relays]).toEqual([])
  })

  test('is named only while there is no second one', async () => {
    const cluster = await startSites(2, 1, 1)
    const [office, secondOffice, branch] = cluster.servers
    expect(cluster.servers.flatMap(relaysSeenBy)).toEqual([])

    await secondOffice!.stop()
    await waitUntil(cluster, () => relaysSeenBy(branch!).includes('server1'), 15_000, 100)

    await secondOffice!.start()
    await waitUntil(cluster, () => relaysSeenBy(office!).length === 0, 5000, 100)
  })

  test('does not exist if the only branch reaches it directly', async () => {
    const { servers } = await startSites(1, 1)
    expect(servers.flatMap(relaysSeenBy)).toEqual([])
  })

  test("forwards a branch's goodbye to the only other branch", async () => {
    const cluster = await startSites(1, 1, 1)
    const [, leaving, other] = cluster.servers
    await leaving!.node.set('device_state', 'PJSIP/alice', 'INUSE')
    await cluster.pass(1000)

    await leaving!.stop()
    await cluster.pass(100)
    expect(other!.node.get('device_state', 'PJSIP/alice')).toBeUndefined()
    expect(other!.node.members().find(({ name }) => name === 'server2')?.status).toBe('left')
  })
})
