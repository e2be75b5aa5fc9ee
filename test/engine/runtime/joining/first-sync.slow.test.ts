/** Tests a new node whose only peer completes a handshake, and then does not send its values. */
import { describe, expect, test } from 'vitest'
import { ApiServer } from '../../../../src/app/api/server.ts'
import { silentLog } from '../../../../src/engine/basics/log.ts'
import { cli } from '../../../support/cli.ts'
import { makeTempDirectory } from '../../../support/machine.ts'
import { addServers, FaithfulCluster } from '../../../support/virtual-cluster.ts'
import { waitUntil } from '../../../support/virtual-wait.ts'

const db = 'shared_db'

/** Returns once the named handler of the new node is first called, and the given host is paused. */
async function startAndStall(
  foundBy: 'peers' | 'mDNS',
  stalledHost: string,
  moment: 'onData' | 'onConnect',
) {
  const cluster = new FaithfulCluster({ seed: 1 })
  cluster.hub.hasMulticast = foundBy === 'mDNS'
  const [old] = await addServers(cluster, 1, { channels: [db] })
  await old.node.set(db, 'site/mode', 'night')
  await cluster.pass(5000)

  const peers = foundBy === 'peers' ? ['server1'] : []
  const [added] = await addServers(cluster, 1, { channels: [db], peers })
  const handlers = added.network.handlers!
  added.network.handlers = {
    ...handlers,
    [moment](peer: string, handshakeMs?: number, host?: string) {
      added.network.handlers = handlers
      handlers[moment](peer, handshakeMs, host)
      cluster.hub.pause(stalledHost)
    },
  }
  await cluster.waitFor(() => cluster.hub.host(stalledHost).isPaused)
  return { cluster, added }
}

describe('invariant 19: a new node', () => {
  const cases = (['peers', 'mDNS'] as const).flatMap((foundBy) =>
    ['server1', 'server2'].flatMap((host) =>
      (['onData', 'onConnect'] as const).map((moment) => [foundBy, host, moment] as const),
    ),
  )

  test.for(cases)(
    'that found its peer by %s is ready only with the values, if %s stalls for 17 s after %s',
    async ([foundBy, stalledHost, moment]) => {
      const { cluster, added } = await startAndStall(foundBy, stalledHost, moment)
      const valueWhenSettled = added.node.settled().then(() => added.node.get(db, 'site/mode'))

      await cluster.pass(17_000)
      cluster.hub.resume(stalledHost)
      await cluster.waitFor(() => added.node.hasJoined(), 20_000)
      expect(added.node.get(db, 'site/mode')).toBe('night')
      expect(await cluster.letRun(valueWhenSettled)).toBe('night')
    },
  )

  test.for(['peers', 'mDNS'] as const)(
    'that found its peer by %s does not wait for an incarnation that was replaced before the first sync',
    async (foundBy) => {
      const { cluster, added } = await startAndStall(foundBy, 'server1', 'onConnect')
      const old = cluster.servers[0]!
      old.kill()
      cluster.hub.resume(old.name)
      await old.start()

      await cluster.waitFor(() => old.node.hasJoined() && added.node.hasJoined(), 10_000)
      expect(added.node.get(db, 'site/mode')).toBe('night')
    },
  )

  test('keeps waiting when its stalled first connection across a WAN link closes', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    cluster.hub.line(['server2'], { roundTripMs: 100 })
    await addServers(cluster, 1)
    await cluster.pass(5000)
    const [added] = await addServers(cluster, 1, { peers: ['server1'] })
    // Let no heartbeat arrive, because the node would then wait for the feed of a live member.
    added.network.handlers = { ...added.network.handlers!, onMessage: () => false }
    const isConnected = () => added.network.neighbours.size > 0
    await cluster.until(isConnected, 5000)
    cluster.hub.pause('server1')

    await cluster.waitFor(() => !isConnected(), 20_000)
    await cluster.pass(5000)
    expect(added.node.hasJoined()).toBe(false)
  })

  test('joins after 40 s, but refuses a backup until the values have arrived', async (t) => {
    const { cluster, added } = await startAndStall('mDNS', 'server1', 'onConnect')
    const dataDirectory = makeTempDirectory()
    const server = new ApiServer(added.node, {
      dataDirectory,
      version: '0.0.1',
      entriesMax: 250_000,
      log: silentLog,
      settings: () => [],
      hints: () => new Map(),
      logLevel: { level: 'info' },
    })
    await server.start({ host: '127.0.0.1', port: 0 })
    t.onTestFinished(() => server.stop())
    const runExport = () => cli(['db', 'export', '--data-dir', dataDirectory])
    const readiness = async () => (await fetch(`${server.url}/readyz`)).status

    expect(await cluster.until(() => added.node.hasJoined(), 41_000)).toBeGreaterThan(39_000)
    await cluster.pass(5 * 60_000)
    const refused = await runExport()
    expect(refused.err).toMatch(/the server at \S+ connected but did not send them/)
    expect([refused.code > 0, refused.out, await readiness()]).toEqual([true, '', 503])

    cluster.hub.resume('server1')
    await cluster.pass(10_000)
    expect(await runExport()).toMatchObject({ code: 0, out: expect.stringContaining('night') })
    expect(await readiness()).toBe(200)
  })

  test('does not wait for servers whose states it has, if a partition follows at once', async () => {
    for (let seed = 1; seed <= 10; seed += 1) {
      const cluster = new FaithfulCluster({ seed })
      const servers = await cluster.add(5)
      await cluster.untilAllAlive()
      expect(servers.some(({ node }) => !node.hasJoined())).toBe(true)

      cluster.hub.partition(['server1', 'server2'])
      // A server that has only just connected can look far, and is dropped within 15 seconds.
      await waitUntil(cluster, () => servers.every(({ node }) => node.hasJoined()), 15_000, 10)
    }
  })

  test('gives up on a configured peer that is frozen after two handshakes', async () => {
    for (let seed = 1; seed <= 5; seed += 1) {
      const cluster = new FaithfulCluster({ seed })
      await cluster.add(1)
      cluster.hub.pause('server1')
      const [added] = await addServers(cluster, 1, { peers: ['server1'] })

      await cluster.waitFor(() => added.node.hasJoined(), 85_000)
    }
  })

  test('does not wait for a script that exits during its handshake', async () => {
    const { cluster, added } = await startAndStall('mDNS', 'server1', 'onData')
    cluster.servers[0]!.kill()
    cluster.hub.resume('server1')

    await cluster.waitFor(() => added.node.hasJoined(), 4000)
    expect(added.node.internals.readiness.completeness).toBe('complete')
  })
})
