/**
 * Real nodes at several sites, behind lines that are out, full, narrow or long. The tests wait most
 * of the time, so they run side by side.
 */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, test, type TestContext } from 'vitest'
import { Lan } from '../../support/lan.ts'
import { addRouter, Line, type LineOptions } from '../../support/wan-link.ts'
import { has, makeDirectory } from '../../support/machine.ts'
import { pass } from '../../support/wait.ts'
import type { Inside } from '../../support/server-process.ts'
import { hasJoined, Server, type ServerOptions } from '../../support/servers.ts'

const directory = makeDirectory()
const clusterKey = new Uint8Array(32).fill(1)
const officeAddress = '10.77.0.1'

/** A head office with one server, and a line for each of these options. */
async function connect(
  t: TestContext,
  ...options: readonly LineOptions[]
): Promise<{ host: string; lines: Line[] }> {
  const { hosts } = new Lan(t, 2)
  const router = addRouter(hosts)
  return {
    host: hosts[0]!,
    lines: await Promise.all(options.map((each) => Line.open(t, router, each))),
  }
}

/** Each server has a lamp with its name. */
async function start(
  t: TestContext,
  host: string,
  name: string,
  options: ServerOptions = {},
): Promise<Server> {
  const peers = name === 'office' ? [] : [officeAddress]
  const server = await Server.start(t, {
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

/** Resolves when all show the lamps of all, and know which servers are far. */
async function startSites(
  t: TestContext,
  ...options: readonly LineOptions[]
): Promise<{ host: string; lines: Line[]; servers: Server[] }> {
  const { host, lines } = await connect(t, ...options)
  const servers = [await start(t, host, 'office')]
  for (const [index, line] of lines.entries()) {
    servers.push(await start(t, line.host, `branch${index}`))
  }
  await Promise.all(
    servers.map((each) =>
      each.until(({ node }, count) => node.list('device_state').length === count, servers.length),
    ),
  )
  await pass(4000)
  return { host, lines, servers }
}

const lostLamps = async (servers: readonly Server[]): Promise<string[]> => {
  const lost = ({ node, events }: Inside): string[] =>
    events.flatMap(({ type, detail }) =>
      type === 'change' && detail.after === undefined ? `${node.name} lost ${detail.key}` : [],
    )
  return (await Promise.all(servers.map((each) => each.run(lost)))).flat()
}

const restart = async ({ node }: Inside): Promise<void> => {
  await node.stop({ returnMs: 5000 })
  await new Promise((resolve) => setTimeout(resolve, 1500))
  await node.start({ prepare: () => node.set('device_state', node.name, 'RINGING') })
}
const hasRestarted = ({ node }: Inside, name: string): boolean =>
  node.get('device_state', name) === 'RINGING'
const hasAlarm = async ({ node }: Inside, pattern: string): Promise<boolean> => {
  const { agreed, alarms } = await node.check()
  return !agreed && alarms.some((alarm) => new RegExp(pattern).test(alarm))
}

/** With extension numbers alone, the compressed states would be about one packet. */
function publishManyPackets({ node }: Inside): void {
  for (let number = 0; number < 500; number += 1) {
    void node.set('device_state', `PJSIP/${crypto.randomUUID()}`, 'NOT_INUSE')
  }
}

/** The alarm follows the failure of two connections, and each can take 40 s to fail. */
async function expectMtuWarning(t: TestContext, server: Server): Promise<void> {
  await t.expect
    .poll(() => server.run(({ warnings }) => warnings.join()), { interval: 1000, timeout: 150_000 })
    .toContain('MTU')
}

/** Runs a program that prints a line when it listens. */
async function listen(t: TestContext, host: string, code: string): Promise<void> {
  const child = spawn('ip', ['netns', 'exec', host, process.execPath, '-e', code])
  t.onTestFinished(() => void child.kill('SIGKILL'))
  await once(child.stdout, 'data')
}

describe.runIf(has('root', 'ip', 'nft', 'perl')).concurrent('sites on WAN links', () => {
  test('keep their states in outages of up to 10 s, but not in a lasting one', async (t) => {
    const { lines, servers } = await startSites(t, { nat: true }, { nat: true })
    for (const ms of [4000, 10_000]) {
      lines[0]!.isOut = true
      await pass(ms)
      lines[0]!.isOut = false
      await pass(12_000)
    }
    t.expect(await lostLamps(servers)).toEqual([])
    const distances = await servers[1]!.run(({ node }) =>
      node.members().map(({ distance }) => distance),
    )
    t.expect(distances).toEqual(['near', 'far', 'far'])
    lines[0]!.isOut = true
    for (const index of [0, 2]) {
      await servers[index]!.until(({ node }) => node.get('device_state', 'branch0') === undefined)
    }
  })

  test('keep their states in an outage of 5 s followed by 2 s of delay', async (t) => {
    const { lines, servers } = await startSites(t, { nat: true, roundTripMs: 100 })
    lines[0]!.isOut = true
    await pass(5000)
    Object.assign(lines[0]!, { isOut: false, delayMs: 2000 })
    await pass(20_000)
    t.expect(await lostLamps(servers)).toEqual([])
  })

  test('keep their states and reconnect while a backup saturates 1 Mbit/s', async (t) => {
    const { host, lines, servers } = await startSites(t, {
      kbitPerSecond: 1000,
      bufferMs: 3000,
      nat: true,
    })
    await lines[0]!.backUp(t, host, officeAddress)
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
    await pass(16_000)
    t.expect(await lostLamps(servers)).toEqual([])
  })

  test('keep their states in a planned restart at a round trip of 600 ms', async (t) => {
    const { servers } = await startSites(t, { roundTripMs: 600, nat: true })
    for (const [index, name] of ['office', 'branch0'].entries()) {
      await servers[index]!.run(restart)
      await servers[1 - index]!.until(hasRestarted, name)
      await servers[index]!.until(hasJoined, 2)
      await pass(3000)
    }
    t.expect(await lostLamps(servers)).toEqual([])
  })

  test.for([256, 64])(
    'send 5,000 devices to a new site at %i kbit/s, once and compressed',
    async (kbitPerSecond, t) => {
      const { hosts } = new Lan(t, 3)
      const line = await Line.open(t, addRouter(hosts), {
        kbitPerSecond,
        bufferMs: 1000,
        nat: true,
      })
      const office = await start(t, hosts[0]!, 'office')
      const second = await start(t, hosts[1]!, 'second')
      await office.run(({ node }) => {
        for (let number = 0; number < 5000; number += 1) {
          void node.set('device_state', `PJSIP/${10_000 + number}`, 'NOT_INUSE')
        }
      })
      const hasAll = ({ node }: Inside, count: number): boolean =>
        node.list('device_state').length === count
      await second.until(hasAll, 5002)
      const branch = await start(t, line.host, 'branch', { peers: [officeAddress, '10.77.0.2'] })
      await branch.until(hasAll, 5003)
      await pass(3000)
      // The entries have 300 kB, and some 35 kB when they are compressed.
      t.expect(await branch.run(({ node }) => node.stats()['bytes_in'])).toBeLessThan(55_000)
      t.expect(line.bytes.down).toBeLessThan(150_000)
    },
  )

  test('resolve a peer although the first name server is down', async (t) => {
    const { host, lines } = await connect(t, { nat: true })
    // 10.77.0.1 answers each question for an IPv4 address with its own. The router, 10.77.0.2,
    // answers none.
    const answer = `(query) => {
      const end = query.indexOf(0, 12) + 5, isA = query.readUInt16BE(end - 4) === 1
      const head = Buffer.from([query[0], query[1], 0x81, 0x80, 0, 1, 0, Number(isA), 0, 0, 0, 0])
      return [head, query.subarray(12, end), Buffer.from(isA ? [0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 60, 0, 4, 10, 77, 0, 1] : [])]
    }`
    const serve = `dgram.createSocket('udp4', function (query, { port, address }) { this.send((${answer})(query), port, address) })`
    await listen(t, host, `${serve}.bind(53, () => console.log('listening'))`)
    await listen(
      t,
      host.replace(/1$/, '2'),
      `dgram.createSocket('udp4').bind(53, () => console.log('listening'))`,
    )
    await start(t, host, 'office')
    const branch = await start(t, lines[0]!.host, 'branch', { peers: [] })
    const file = join(directory, 'resolv.conf')
    writeFileSync(file, 'nameserver 10.77.0.2\nnameserver 10.77.0.1\n')
    // The process has mounts of its own.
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

  test('raise the MTU alarm when a tunnel drops packets above 1,400 bytes', async (t) => {
    const { host, lines } = await connect(t, { mtu: 1400 })
    const office = await start(t, host, 'office')
    await office.run(publishManyPackets)
    const branch = await start(t, lines[0]!.host, 'branch')
    t.expect(await branch.run(async ({ node }) => (await node.check()).agreed)).toBe(false)
    await expectMtuWarning(t, branch)
    // The alarm lasts, although the connection is replaced again and again.
    await pass(65_000)
    t.expect(
      await branch.run(({ events }) =>
        events.flatMap(({ type, detail }) => (type === 'alarm' ? detail.phase : [])),
      ),
    ).toEqual(['begun'])
    t.expect(await branch.run(({ warnings }) => warnings)).toEqual([
      t.expect.stringMatching(/10\.77\.0\.1.* MTU/),
    ])
    t.expect(await branch.run(hasAlarm, 'MTU')).toBe(true)
  })

  test('raise the MTU alarm even if both servers dial at once', async (t) => {
    // The round trip is long enough for the two dials to cross.
    const { host, lines } = await connect(t, { mtu: 1400, roundTripMs: 400 })
    const office = await start(t, host, 'office')
    await office.run(publishManyPackets)
    const branch = await start(t, lines[0]!.host, 'branch', { peers: [] })

    const usePeer = ({ node }: Inside, address: string): void => node.usePeers([address])
    await Promise.all([office.run(usePeer, lines[0]!.address), branch.run(usePeer, officeAddress)])

    await expectMtuWarning(t, branch)
  })

  // The handshake fits into 300 bytes, and the response of identify needs more than 650.
  test.for([
    ['identify', 576],
    ['the first sync', 700],
  ] as const)('join alone, with an alarm, when a tunnel drops %s', async ([, mtu], t) => {
    const { host, lines } = await connect(t, { mtu })
    await start(t, host, 'office')
    const branch = await start(t, lines[0]!.host, 'branch')
    await branch.until(({ node }) => node.hasJoined())
    t.expect(await branch.run(async ({ node }) => (await node.check()).agreed)).toBe(false)
    await branch.until(hasAlarm, 'MTU')
  })

  test.for([[[]], [clusterKey]])(
    'report a port forward without a node, instead of a wrong key (%#)',
    async ([key], t) => {
      const { host, lines } = await connect(t, {})
      // As Docker's proxy and HAProxy do it.
      const forward = `net.createServer((from) => {
      const to = net.connect(4002, '127.0.0.1').on('error', () => from.destroy())
      from.on('error', () => {}).pipe(to).pipe(from)
    }).listen(4001, () => console.log('listening'))`
      await listen(t, host, forward)
      const branch = await start(t, lines[0]!.host, 'branch', { clusterKey: key })
      await branch.until(hasAlarm, String.raw`10\.77\.0\.1 .*no node runs behind its port forward`)
      t.expect(await branch.run(({ warnings }) => warnings.join())).not.toMatch(
        /another cluster key/,
      )
    },
  )
})
