import { setTimeout } from 'node:timers/promises'
import { describe, expect, test, type TestContext } from 'vitest'
import { fullTest } from '../../support/full-level.ts'
import type { ProcessContext } from '../../support/server-process.ts'
import { Lan } from '../../support/lan.ts'
import { expectWithin, hasJoined, NodeProcess, startCluster } from '../../support/servers.ts'

const lampsOf = (servers: readonly NodeProcess[]): string[] =>
  servers.map((_, index) => `PJSIP/${index + 1}`)

/** Makes each server publish `state` for its own device. */
async function setLamps(servers: readonly NodeProcess[], state: string): Promise<void> {
  const setLamp = ({ node }: ProcessContext, lamp: string, state: string): Promise<void> =>
    node.set('device_state', lamp, state as 'INUSE')
  await Promise.all(
    lampsOf(servers).map((lamp, index) => servers[index]!.run(setLamp, lamp, state)),
  )
}

/** Waits until every given server shows every given device in `state`. */
async function untilAllShow(
  servers: readonly NodeProcess[],
  lamps: readonly string[],
  state: string | undefined,
): Promise<void> {
  const shows = (
    { node }: ProcessContext,
    lamps: readonly string[],
    state: string | undefined,
  ): boolean => lamps.every((lamp) => node.get('device_state', lamp) === state)
  await Promise.all(servers.map((server) => server.until(shows, lamps, state)))
}

const areNear = ({ node }: ProcessContext): boolean =>
  node.members().every(({ connected, distance }) => connected && distance === 'near')

async function partitionAndHeal(t: TestContext, mdns: boolean): Promise<void> {
  const name = mdns ? 'with mDNS' : 'without mDNS'
  const lan = new Lan(t, 3)
  // In the mDNS variant no peers are configured, so the servers depend on discovery.
  const options = lan.hosts.map((host) => ({ host, mdns, ...(mdns && { peers: [] }) }))
  const servers = await startCluster(t, options)
  const [connected, isolated] = [servers.slice(0, 2), servers.slice(2)]
  const lamps = lampsOf(servers)
  await setLamps(servers, 'INUSE')
  await untilAllShow(servers, lamps, 'INUSE')
  // Wait until all members are classified as near (LAN), and check twice. On a busy machine a
  // member looks far until one ping is fast, and it can look near by default while its first pings
  // are in flight.
  await Promise.all(servers.map((server) => server.until(areNear)))
  await setTimeout(3000)
  await Promise.all(servers.map((server) => server.until(areNear)))

  lan.unplug(lan.hosts[2]!)
  const partitionElapsed = setTimeout(15_000)
  const failureDetected = Promise.all([
    untilAllShow(connected, lamps.slice(2), undefined),
    untilAllShow(isolated, lamps.slice(0, 2), undefined),
  ])
  await expectWithin(5000, `${name}, a silent death is seen`, failureDetected)
  await setLamps(servers, 'RINGING')
  await partitionElapsed
  lan.plug(lan.hosts[2]!)
  await untilAllShow(servers, lamps, 'RINGING')
}

describe('real nodes under faults', () => {
  test('detect a partition within 5 s, and converge after it', async (t) => {
    await Promise.all([true, false].map((mdns) => partitionAndHeal(t, mdns)))
  })

  test('detect a killed process before it misses a heartbeat', async (t) => {
    const heartbeatMs = 10_000
    const servers = await startCluster(t, [{ heartbeatMs }, { heartbeatMs }, { heartbeatMs }])
    await setLamps(servers, 'INUSE')
    // Wait until all members are near (LAN), because a member that still looks far cannot confirm
    // the crash of a near one.
    await Promise.all(servers.map((server) => server.until(areNear)))
    // The check gives the first server newer evidence of the third than the second has. That
    // difference must not delay the detection.
    await servers[0].run(async ({ node }) => void (await node.check()))
    servers[2].signal('SIGKILL')
    const killedAt = performance.now()
    await untilAllShow(servers.slice(0, 2), lampsOf(servers).slice(2), undefined)
    expect(performance.now() - killedAt).toBeLessThan(heartbeatMs)
  })

  fullTest('suspect no healthy server after being suspended for 10 s', async (t) => {
    const servers = await startCluster(t, [{}, {}, {}])
    await setLamps(servers, 'INUSE')
    await untilAllShow(servers, lampsOf(servers), 'INUSE')
    servers[0].signal('SIGSTOP')
    await setTimeout(10_000)
    const continuedAt = Date.now()
    servers[0].signal('SIGCONT')
    await untilAllShow(servers, lampsOf(servers).slice(0, 1), 'INUSE')
    await setTimeout(5000)
    for (const server of servers) {
      expect(await server.run(hasJoined, 3)).toBe(true)
      const deathEventsSince = ({ events }: ProcessContext, since: number) =>
        events.filter(
          ({ at, type, detail }) => at > since && type === 'member' && detail.to === 'dead',
        )
      expect(await server.run(deathEventsSince, continuedAt)).toEqual([])
    }
  })

  test('honour a planned restart that was announced while they were frozen', async (t) => {
    const servers = await startCluster(t, [{}, {}])
    const [leaving, frozen] = servers
    await setLamps(servers, 'INUSE')
    await untilAllShow(servers, lampsOf(servers), 'INUSE')
    // Block the node's event loop, and then make it write before it reads the goodbye. The second
    // write to a closed socket fails, and Node.js then discards all unread data.
    const thawed = frozen.run(async ({ node }) => {
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1200)
      for (const lamp of ['PJSIP/3', 'PJSIP/4', 'PJSIP/5']) {
        await node.set('device_state', lamp, 'INUSE')
        for (let tick = 0; tick < 10; tick += 1) {
          await new Promise((resolve) => process.nextTick(resolve))
        }
      }
    })
    await setTimeout(100)
    await leaving.run(({ node }) => node.stop({ returnMs: 60_000 }))
    leaving.signal('SIGKILL')
    await thawed
    await frozen.until(({ node }) => node.members().some(({ connected }) => !connected))
    // Wait longer than the states would survive if the goodbye had been lost.
    await setTimeout(3000)
    expect(await frozen.run(({ node }) => node.get('device_state', 'PJSIP/1'))).toBe('INUSE')
  })

  // The test timeout is below 40 s, after which the stream and socket timeouts would end the wait
  // anyway.
  test('stop even if a peer never responds to their goodbye', { timeout: 30_000 }, async (t) => {
    const [leaving, frozen] = await startCluster(t, [{}, {}])
    frozen.signal('SIGSTOP')
    await leaving.run(({ node }) => node.stop())
    expect(await leaving.run(({ node }) => node.status)).toBe('stopped')
  })

  test('become ready before their dial of a frozen peer has timed out', async (t) => {
    const frozen = await NodeProcess.start(t)
    const peers = await frozen.run(({ node }) => node.addresses())
    frozen.signal('SIGSTOP')

    const server = await NodeProcess.start(t, { peers })
    const addresses = await server.run(({ node }) => node.addresses())
    await NodeProcess.start(t, { peers: [...peers, ...addresses] })
    await server.until(({ node }) => node.isReady())
    expect(await server.run(({ node }) => node.stats()['dials_failed'])).toBe(0)
  })

  test('reach other branches through the head office', async (t) => {
    const lan = new Lan(t, 7)
    lan.isolateFromEachOther(lan.hosts.slice(1))
    const options = lan.hosts.map((host) => ({ host }))
    const servers = await startCluster(t, options)
    await setLamps(servers, 'INUSE')
    await untilAllShow(servers, lampsOf(servers), 'INUSE')
    await setTimeout(5000)
    for (const server of servers) expect(await server.run(hasJoined, 7)).toBe(true)
  })
})
