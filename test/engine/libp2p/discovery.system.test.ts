/**
 * Checks that `@libp2p/mdns` discovers peers even without `MdnsSupplement`, and limits the number
 * of packets that the two send together.
 */
import { execFileSync, spawn, type ChildProcess } from 'node:child_process'
import { hash } from 'node:crypto'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import * as dns from 'dns-packet'
import type { Plugin } from 'esbuild'
import { describe, expect, test, type TestContext } from 'vitest'
import { ApiClient } from '../../../src/app/api/client/client.ts'
import { bundle, bundleRevision, bundleVariant } from '../../support/bundle.ts'
import { fullTest } from '../../support/full-level.ts'
import { sharedKeyFile } from '../../support/home.ts'
import { ip, Lan, connectByRouter } from '../../support/lan.ts'
import { atFullLevel } from '../../support/level.ts'
import { hasPrerequisites, makeTempDirectory } from '../../support/machine.ts'
import { supportedReleases, revisions, type Release } from '../../support/releases.ts'
import { toTuple } from '../../support/tuple.ts'
import { sleep, until } from '../../support/wait.ts'
import { NodeProcess } from '../../support/servers.ts'

const directory = makeTempDirectory()

const withoutSupplement: Plugin = {
  name: 'without-supplement',
  setup(build) {
    const contents = 'export class MdnsSupplement { start() {} stop() {} }'
    build.onLoad({ filter: /mdns-supplement\.ts$/ }, () => ({ contents }))
  },
}

const libp2pMdnsOnly = '@libp2p/mdns alone'
type Program = typeof libp2pMdnsOnly | `release ${Release}`

const programs = new Map<Program, string>([
  [libp2pMdnsOnly, await bundleVariant('src/app/cli/main.ts', 'mdns-alone', [withoutSupplement])],
])
for (const release of supportedReleases) {
  programs.set(`release ${release}`, await bundleRevision(revisions[release]))
}
const releases = [...programs.keys()].filter((program) => program !== libp2pMdnsOnly)

const serviceTagOf = (cluster: string): string =>
  `_lampfield-${hash('sha1', cluster).slice(0, 8)}._udp.local`

function spawnOnHost(t: TestContext, host: string, ...args: readonly string[]): ChildProcess {
  const child = spawn('ip', ['netns', 'exec', host, process.execPath, ...args], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  t.onTestFinished(() => void child.kill('SIGKILL'))
  return child
}

async function startDaemon(t: TestContext, host: string, program: Program): Promise<ApiClient> {
  const client = new ApiClient(join(directory, host))
  const flags = [
    '--data-dir',
    client.dataDirectory,
    '--log-level',
    'error',
    '--key-file',
    sharedKeyFile(),
  ]
  spawnOnHost(t, host, programs.get(program)!, 'start', ...flags)
  await until(() => client.request('getNode').then(Boolean, () => false))
  return client
}

/** Creates two hosts on an ordinary IPv4 network with a default route. */
function createTwoHosts(t: TestContext): [string, string] {
  const { hosts } = new Lan(t, 2)
  for (const host of hosts) ip(`-n ${host} route add default dev eth0`)
  return toTuple(2, hosts)
}

/**
 * Returns the number of UDP packets (IPv4 and IPv6) sent from the network namespace of a process.
 */
function packetsSentBy({ pid }: ChildProcess): number {
  const [, ip4] = /^Udp: \d+ \d+ \d+ (\d+)/m.exec(readFileSync(`/proc/${pid}/net/snmp`, 'utf8'))!
  const [, ip6] = /^Udp6OutDatagrams\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/net/snmp6`, 'utf8'))!
  return Number(ip4) + Number(ip6)
}

const nodeCount = Number(process.env['SERVERS'] ?? 30)

describe('mDNS discovery', () => {
  test.for<[finder: Program, found: Program, first: 'finder' | 'found']>([
    ...atFullLevel<[Program, Program, 'finder' | 'found']>(
      [libp2pMdnsOnly, libp2pMdnsOnly, 'finder'],
      [libp2pMdnsOnly, libp2pMdnsOnly, 'found'],
    ),
    ...releases.map((release): [Program, Program, 'found'] => [release, libp2pMdnsOnly, 'found']),
    ...releases.map((release): [Program, Program, 'found'] => [libp2pMdnsOnly, release, 'found']),
  ])('%s finds %s, when the %s one starts first', async ([finder, found, first], t) => {
    if (!hasPrerequisites('root', 'nft')) t.skip()
    const [here, there] = createTwoHosts(t)
    // Drop incoming connections to the finder, so that the nodes connect only if the finder dials.
    const rule = 'type filter hook input priority 0; tcp flags & (syn | ack) == syn drop;'
    execFileSync('ip', ['netns', 'exec', here, 'nft', `table inet t { chain c { ${rule} }; }`])

    const starts = [() => startDaemon(t, here, finder), () => startDaemon(t, there, found)]
    const [startFirst, startSecond] = first === 'finder' ? starts : starts.toReversed()
    const earlier = await startFirst!()
    await earlier.request('setDeviceState', { key: 'PJSIP/alice', query: { deviceState: 'INUSE' } })
    // Wait out the rate limit: a node answers at most once a second, and has just answered its own
    // query.
    await sleep(1000)
    const later = await startSecond!()

    const stateOf = async () =>
      (await later.request('getDeviceState', { key: 'PJSIP/alice' })).state
    await expect.poll(stateOf, { timeout: 20_000 }).toBe('INUSE')
  })

  test('a unicast answer causes a dial only if it comes from the local network', async (t) => {
    const lans = ['10.77.0', '10.78.0'].map(
      (network) => new Lan(t, 2, (number) => `${network}.${number}/24`),
    )
    connectByRouter(t, lans)
    const [here, near, far] = toTuple(
      4,
      lans.flatMap(({ hosts }) => hosts),
    )
    const server = await NodeProcess.start(t, { host: here, cluster: 'office', mdns: true })

    for (const host of [far, near]) {
      const other = await NodeProcess.start(t, {
        host,
        cluster: 'office',
        name: host === far ? 'far' : 'near',
      })
      const address = await other.run(({ node }) => `${node.addresses()[0]}/p2p/${node.peer}`)
      const name = serviceTagOf('office')
      const answer = dns.encode({
        type: 'response',
        answers: [
          { name, type: 'PTR', data: `other.${name}` },
          { name: `other.${name}`, type: 'TXT', data: `dnsaddr=${address}` },
        ],
      })
      await other.run((_, packet) => {
        process.getBuiltinModule('dgram').createSocket('udp4').send(packet, 5353, '10.77.0.1')
      }, answer)
    }

    const names = () => server.run(({ node }) => node.members().map(({ name }) => name))
    await expect.poll(names).toContain('near')
    await sleep(1000)
    expect(await names()).not.toContain('far')
  })

  fullTest(
    `${nodeCount} nodes send few packets at rest, and under a flood of queries`,
    async (t) => {
      const [here, there] = createTwoHosts(t)
      const nodesProcess = spawnOnHost(
        t,
        here,
        await bundle('test/support/mdns-nodes.ts'),
        String(nodeCount),
      )
      await once(nodesProcess.stdout!, 'data')
      await sleep(3000)

      const packetsPerSecond = async (phase: string, seconds: number): Promise<number> => {
        const before = packetsSentBy(nodesProcess)
        await sleep(1000 * seconds)
        const rate = (packetsSentBy(nodesProcess) - before) / seconds
        process.stderr.write(`${nodeCount} nodes ${phase}: ${rate.toFixed(1)} packets a second\n`)
        return rate
      }
      // The expected traffic is one query per node per minute, plus about three answers and one
      // announcement per second.
      const maxRate = nodeCount / 60 + 10
      expect(await packetsPerSecond('at rest', nodeCount / 5)).toBeLessThan(maxRate)

      const query = dns.encode({
        type: 'query',
        questions: [{ name: serviceTagOf('crowd'), type: 'PTR' }],
      })
      const floodScript = `const socket = dgram.createSocket('udp4')
    setInterval(() => socket.send(Buffer.from('${query.toString('hex')}', 'hex'), 5353, '224.0.0.251'), 10)
    console.log('flooding')`
      await once(spawnOnHost(t, there, '-e', floodScript).stdout!, 'data')
      const flooded = await packetsPerSecond('under 100 queries a second', nodeCount / 5)
      expect(flooded).toBeLessThan(maxRate)
      expect(flooded, 'the nodes still answer').toBeGreaterThan(1)
    },
  )
})
