/**
 * Tests real nodes at several sites, over WAN links with outages, congestion, low bandwidth or high
 * latency. The tests mostly wait, so they run concurrently.
 */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, test, type TestContext } from 'vitest'
import { fullTest } from '../../support/full-level.ts'
import { Lan } from '../../support/lan.ts'
import { atFullLevel } from '../../support/level.ts'
import { addRouter, WanLink, type WanLinkOptions } from '../../support/wan-link.ts'
import { hasPrerequisites, makeTempDirectory } from '../../support/machine.ts'
import { sleep } from '../../support/wait.ts'
import type { ProcessContext } from '../../support/server-process.ts'
import { hasJoined, NodeProcess, type NodeProcessOptions } from '../../support/servers.ts'

const directory = makeTempDirectory()
const clusterKey = new Uint8Array(32).fill(1)
const officeAddress = '10.77.0.1'

/**
 * Creates a head office with one host, and a branch behind a WAN link for each element of
 * `options`.
 */
async function createSites(
  t: TestContext,
  ...options: readonly WanLinkOptions[]
): Promise<{ host: string; links: WanLink[] }> {
  const { hosts } = new Lan(t, 2)
  const router = addRouter(hosts)
  return {
    host: hosts[0]!,
    links: await Promise.all(options.map((linkOptions) => WanLink.open(t, router, linkOptions))),
  }
}

/** Starts a node that publishes one device named after the server. */
async function startServer(
  t: TestContext,
  host: string,
  name: string,
  options: NodeProcessOptions = {},
): Promise<NodeProcess> {
  const peers = name === 'office' ? [] : [officeAddress]
  const server = await NodeProcess.start(t, {
    host,
    name,
    peers,
    clusterKey,
    dataDirectory: join(directory, host),
    ...options,
  })
  await server.run(({ node }) => node.set('device_state', node.name, 'INUSE'))
  return server
}

/**
 * Starts a node at every site. Resolves once each node shows the devices of all, and has classified
 * the remote servers as far (WAN).
 */
async function startSites(
  t: TestContext,
  ...options: readonly WanLinkOptions[]
): Promise<{ host: string; links: WanLink[]; servers: NodeProcess[] }> {
  const { host, links } = await createSites(t, ...options)
  const servers = [await startServer(t, host, 'office')]
  for (const [index, link] of links.entries()) {
    servers.push(await startServer(t, link.host, `branch${index}`))
  }
  await Promise.all(
    servers.map((server) =>
      server.until(({ node }, count) => node.list('device_state').length === count, servers.length),
    ),
  )
  await sleep(4000)
  return { host, links, servers }
}

const lostLamps = async (servers: readonly NodeProcess[]): Promise<string[]> => {
  const lost = ({ node, events }: ProcessContext): string[] =>
    events.flatMap(({ type, detail }) =>
      type === 'change' && detail.after === undefined ? `${node.name} lost ${detail.key}` : [],
    )
  return (await Promise.all(servers.map((server) => server.run(lost)))).flat()
}

const restart = async ({ node }: ProcessContext): Promise<void> => {
  await node.stop({ returnMs: 5000 })
  await new Promise((resolve) => setTimeout(resolve, 1500))
  await node.start({
    prepare: () => node.set('device_state', node.name, 'RINGING'),
    waitForJoin: false,
  })
}
const hasRestarted = ({ node }: ProcessContext, name: string): boolean =>
  node.get('device_state', name) === 'RINGING'
const hasAlarm = async ({ node }: ProcessContext, pattern: string): Promise<boolean> => {
  const { agreed, alarms } = await node.check()
  return !agreed && alarms.some((alarm) => new RegExp(pattern).test(alarm))
}

/**
 * Publishes enough states to fill many packets. The names are random, because sequential extension
 * numbers would compress to about one packet.
 */
function publishManyPackets({ node }: ProcessContext): void {
  for (let number = 0; number < 500; number += 1) {
    void node.set('device_state', `PJSIP/${crypto.randomUUID()}`, 'NOT_INUSE')
  }
}

/** Waits for the MTU warning, which needs two failed connections of up to 40 s each. */
async function expectMtuWarning(t: TestContext, server: NodeProcess): Promise<void> {
  await t.expect
    .poll(() => server.run(({ warnings }) => warnings.join()), { interval: 1000, timeout: 150_000 })
    .toContain('MTU')
}

/** Runs a Node.js script on a host, and waits for the line that it prints once it is listening. */
async function startListener(t: TestContext, host: string, code: string): Promise<void> {
  const child = spawn('ip', ['netns', 'exec', host, process.execPath, '-e', code])
  t.onTestFinished(() => void child.kill('SIGKILL'))
  await once(child.stdout, 'data')
}

describe
  .runIf(hasPrerequisites('root', 'ip', 'nft', 'perl'))
  .concurrent('sites on WAN links', () => {
    fullTest('keep their states in outages of up to 10 s, but not in a long one', async (t) => {
      const { links, servers } = await startSites(t, { nat: true }, { nat: true })
      for (const ms of [4000, 10_000]) {
        links[0]!.isOut = true
        await sleep(ms)
        links[0]!.isOut = false
        await sleep(12_000)
      }
      t.expect(await lostLamps(servers)).toEqual([])
      const distances = await servers[1]!.run(({ node }) =>
        node.members().map(({ distance }) => distance),
      )
      t.expect(distances).toEqual(['near', 'far', 'far'])
      links[0]!.isOut = true
      for (const index of [0, 2]) {
        await servers[index]!.until(({ node }) => node.get('device_state', 'branch0') === undefined)
      }
    })

    fullTest('keep their states in an outage of 5 s followed by 2 s of delay', async (t) => {
      const { links, servers } = await startSites(t, { nat: true, roundTripMs: 100 })
      links[0]!.isOut = true
      await sleep(5000)
      Object.assign(links[0]!, { isOut: false, delayMs: 2000 })
      await sleep(20_000)
      t.expect(await lostLamps(servers)).toEqual([])
    })

    fullTest('keep their states and reconnect while a backup saturates 1 Mbit/s', async (t) => {
      const { host, links, servers } = await startSites(t, {
        kbitPerSecond: 1000,
        bufferMs: 3000,
        nat: true,
      })
      await links[0]!.saturateUpload(t, host, officeAddress)
      await servers[0]!.until(({ node }) => node.members()[1]!.roundTripMs! > 2500)
      await servers[1]!.run(restart)
      await servers[0]!.until(hasRestarted, 'branch0')
      await servers[1]!.until(hasJoined, 2)
      t.expect(await lostLamps(servers)).toEqual([])
      t.expect(await servers[1]!.run(({ warnings }) => warnings)).toEqual([])
    })

    test('keep their states behind NAT when the head office restarts', async (t) => {
      const { servers } = await startSites(t, { nat: true }, { nat: true })
      await servers[0]!.run(restart)
      const known = await servers[0]!.run(async ({ node }) =>
        node.settled().then(() => node.list('device_state').length),
      )
      t.expect(known).toBe(3)
      await sleep(16_000)
      t.expect(await lostLamps(servers)).toEqual([])
    })

    fullTest('keep their states in a planned restart at a round trip of 600 ms', async (t) => {
      const { servers } = await startSites(t, { roundTripMs: 600, nat: true })
      for (const [index, name] of ['office', 'branch0'].entries()) {
        await servers[index]!.run(restart)
        await servers[1 - index]!.until(hasRestarted, name)
        await servers[index]!.until(hasJoined, 2)
        await sleep(3000)
      }
      t.expect(await lostLamps(servers)).toEqual([])
    })

    test.for([...atFullLevel(256), 64])(
      'send 5,000 devices to a new site at %i kbit/s, once and compressed',
      async (kbitPerSecond, t) => {
        const { hosts } = new Lan(t, 3)
        const link = await WanLink.open(t, addRouter(hosts), {
          kbitPerSecond,
          bufferMs: 1000,
          nat: true,
        })
        const office = await startServer(t, hosts[0]!, 'office')
        const second = await startServer(t, hosts[1]!, 'second')
        await office.run(({ node }) => {
          for (let number = 0; number < 5000; number += 1) {
            void node.set('device_state', `PJSIP/${10_000 + number}`, 'NOT_INUSE')
          }
        })
        const hasAll = ({ node }: ProcessContext, count: number): boolean =>
          node.list('device_state').length === count
        await second.until(hasAll, 5002)
        const branch = await startServer(t, link.host, 'branch', {
          peers: [officeAddress, '10.77.0.2'],
        })
        await branch.until(hasAll, 5003)
        await sleep(3000)
        // The entries take 300 kB uncompressed and about 35 kB compressed, so this allows only one
        // transfer.
        t.expect(await branch.run(({ node }) => node.stats()['bytes_in'])).toBeLessThan(55_000)
        t.expect(link.bytes.down).toBeLessThan(150_000)
      },
    )

    fullTest('resolve a peer although the first name server is down', async (t) => {
      const { host, links } = await createSites(t, { nat: true })
      // The name server at 10.77.0.1 answers every A query with its own address. The one on the
      // router, 10.77.0.2, never answers.
      const responderScript = `(query) => {
      const end = query.indexOf(0, 12) + 5, isA = query.readUInt16BE(end - 4) === 1
      const head = Buffer.from([query[0], query[1], 0x81, 0x80, 0, 1, 0, Number(isA), 0, 0, 0, 0])
      return [head, query.subarray(12, end), Buffer.from(isA ? [0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 60, 0, 4, 10, 77, 0, 1] : [])]
    }`
      const serverScript = `dgram.createSocket('udp4', function (query, { port, address }) { this.send((${responderScript})(query), port, address) })`
      await startListener(t, host, `${serverScript}.bind(53, () => console.log('listening'))`)
      await startListener(
        t,
        host.replace(/1$/, '2'),
        `dgram.createSocket('udp4').bind(53, () => console.log('listening'))`,
      )
      await startServer(t, host, 'office')
      const branch = await startServer(t, links[0]!.host, 'branch', { peers: [] })
      const file = join(directory, 'resolv.conf')
      writeFileSync(file, 'nameserver 10.77.0.2\nnameserver 10.77.0.1\n')
      // Replace resolv.conf for the branch's process only, which has its own mount namespace.
      execFileSync('nsenter', [
        '--mount',
        '--target',
        String(await branch.run(() => process.pid)),
        'mount',
        '--bind',
        file,
        '/etc/resolv.conf',
      ])
      await branch.run(({ node }) => node.usePeers(['office.example']))
      await branch.until(hasJoined, 2)
    })

    fullTest('raise the MTU alarm when a tunnel drops packets above 1,400 bytes', async (t) => {
      const { host, links } = await createSites(t, { mtu: 1400 })
      const office = await startServer(t, host, 'office')
      await office.run(publishManyPackets)
      const branch = await startServer(t, links[0]!.host, 'branch')
      t.expect(await branch.run(async ({ node }) => (await node.check()).agreed)).toBe(false)
      await expectMtuWarning(t, branch)
      // The alarm must stay raised without flapping, although the connection keeps being replaced.
      await sleep(65_000)
      t.expect(
        await branch.run(({ events }) =>
          events.flatMap(({ type, detail }) => (type === 'alarm' ? detail.phase : [])),
        ),
      ).toEqual(['begun'])
      t.expect(await branch.run(({ warnings }) => warnings.toSorted())).toEqual([
        t.expect.stringMatching(/10\.77\.0\.1.* MTU/),
        t.expect.stringContaining('This node lacks the values'),
      ])
      t.expect(await branch.run(hasAlarm, 'MTU')).toBe(true)
    })

    fullTest('raise the MTU alarm even if both servers dial at once', async (t) => {
      // Use a round trip long enough for both dials to be in flight at the same time.
      const { host, links } = await createSites(t, { mtu: 1400, roundTripMs: 400 })
      const office = await startServer(t, host, 'office')
      await office.run(publishManyPackets)
      const branch = await startServer(t, links[0]!.host, 'branch', { peers: [] })

      const usePeer = ({ node }: ProcessContext, address: string): void => node.usePeers([address])
      await Promise.all([
        office.run(usePeer, links[0]!.address),
        branch.run(usePeer, officeAddress),
      ])

      await expectMtuWarning(t, branch)
    })

    // The MTUs are chosen by message size: the handshake fits in 300 bytes, while the response of
    // libp2p's identify protocol needs more than 650.
    fullTest.for([
      ['identify', 576],
      ['the first sync', 700],
    ] as const)('join alone, with an alarm, when a tunnel drops %s', async ([, mtu], t) => {
      const { host, links } = await createSites(t, { mtu })
      const office = await startServer(t, host, 'office')
      // The response to a sync must have a part that exceeds the MTU by itself. A busy node sends
      // each part in a separate packet, so the states of a nearly empty node would get through.
      await office.run(publishManyPackets)
      const branch = await startServer(t, links[0]!.host, 'branch')
      await branch.until(({ node }) => node.hasJoined())
      t.expect(await branch.run(async ({ node }) => (await node.check()).agreed)).toBe(false)
      await branch.until(hasAlarm, 'MTU')
    })

    fullTest('report a port forward without a node, instead of a wrong key', async (t) => {
      const { host, links } = await createSites(t, {})
      // This forwarder accepts a connection and closes it when the backend refuses, as Docker's
      // proxy and HAProxy do.
      const portForwardScript = `net.createServer((from) => {
      const to = net.connect(4002, '127.0.0.1').on('error', () => from.destroy())
      from.on('error', () => {}).pipe(to).pipe(from)
    }).listen(4001, () => console.log('listening'))`
      await startListener(t, host, portForwardScript)
      const branch = await startServer(t, links[0]!.host, 'branch')
      await branch.until(hasAlarm, String.raw`10\.77\.0\.1 .*no node runs behind its port forward`)
      t.expect(await branch.run(({ warnings }) => warnings.join())).not.toMatch(
        /a different cluster key/,
      )
    })
  })
