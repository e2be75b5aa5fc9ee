import { execFileSync, spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { describe, expect, test, type TestContext } from 'vitest'
import { bundle } from '../../support/bundle.ts'
import { cli } from '../../support/cli.ts'
import { fullDescribe } from '../../support/full-level.ts'
import { isFullLevel } from '../../support/level.ts'
import { hasPrerequisites, makeTempDirectory } from '../../support/machine.ts'
import type { ProcessContext } from '../../support/server-process.ts'
import { addDockerBridge, ip, Lan } from '../../support/lan.ts'
import { toTuple } from '../../support/tuple.ts'
import { sleep, until } from '../../support/wait.ts'
import {
  expectWithin,
  hasJoined,
  NodeProcess,
  type NodeProcessOptions,
} from '../../support/servers.ts'

const directory = makeTempDirectory()

const runCheck = async ({
  node,
}: ProcessContext): Promise<{ agreed: boolean; alarms: readonly string[] }> => node.check()

const isolationWarnings = ({ warnings }: ProcessContext): string[] =>
  warnings.filter((text) => text.includes('isolated'))

const addFirewallRule = (host: string, rule: string): void => {
  const text = `table inet filter { chain input { type filter hook input priority 0; iifname eth0 ${rule}; }; }`
  execFileSync('ip', ['netns', 'exec', host, 'nft', text])
}

const keys = [1, 2].map((number) => new Uint8Array(32).fill(number))

const cases: [
  name: string,
  servers: readonly NodeProcessOptions[],
  reason: RegExp,
  prepare?: (host: string) => void,
][] = [
  [
    'another key',
    [{ clusterKey: keys[0] }, { clusterKey: keys[1] }],
    /10\.77\.0\.\d has a different cluster key/,
  ],
  [
    'a generated key on one side',
    [{ clusterKey: keys[0] }, {}],
    /10\.77\.0\.\d has a different cluster key/,
  ],
  [
    'another key, without multicast',
    [
      { mdns: false, clusterKey: keys[0], peers: ['10.77.0.2'] },
      { mdns: false, clusterKey: keys[1] },
    ],
    /10\.77\.0\.\d has a different cluster key/,
  ],
  [
    'another cluster name',
    [{ cluster: 'office' }, { cluster: 'shop' }],
    /10\.77\.0\.\d belongs to the cluster "(office|shop)"/,
  ],
  [
    'another cluster name, without multicast',
    [
      { mdns: false, cluster: 'office', peers: ['10.77.0.2'] },
      { mdns: false, cluster: 'shop' },
    ],
    /10\.77\.0\.\d belongs to the cluster "(office|shop)"/,
  ],
  // The list includes the server's own address, because administrators often use one list
  // everywhere.
  [
    'a peer that does not answer',
    [{ peers: ['10.77.0.1', '10.77.0.9'] }],
    /No server answers at the peer address 10\.77\.0\.9:4001/,
  ],
  [
    'a firewall',
    [{}, {}],
    /10\.77\.0\.\d:4001 was discovered but cannot be reached/,
    (host) => addFirewallRule(host, 'tcp dport 4001 drop'),
  ],
  [
    'a firewall that refuses',
    [{}, {}],
    /10\.77\.0\.\d:4001 was discovered but cannot be reached/,
    (host) => addFirewallRule(host, 'tcp dport 4001 reject with tcp reset'),
  ],
]

/**
 * The network setups to test. Docker is included because its bridge has the same address on every
 * host.
 */
const networks: Readonly<Record<string, (host: string) => void>> = {
  'without a default route': () => {},
  'with a default route and Docker': (host) => {
    ip(`-n ${host} route add default via 10.77.0.254`)
    addDockerBridge(host)
  },
}

const dialsSecondHost = ({ peers = [] }: NodeProcessOptions): boolean => peers.includes('10.77.0.2')

/**
 * Starts the servers together, except that a configured peer starts first. A server whose peer is
 * not running yet becomes the first of a new cluster, and then lacks no values.
 */
async function startServers(
  t: TestContext,
  hosts: readonly string[],
  options: readonly NodeProcessOptions[],
): Promise<NodeProcess[]> {
  const start = (index: number): Promise<NodeProcess> =>
    NodeProcess.start(t, { host: hosts[index]!, mdns: true, ...options[index] })
  if (!dialsSecondHost(options[0]!)) return Promise.all(options.map((_, index) => start(index)))

  const peer = await start(1)
  return [await start(0), peer]
}

describe.concurrent.each(Object.entries(networks))('an isolated server %s', (_, network) => {
  const casesAtLevel = cases.filter(([name]) => isFullLevel || name === 'another key')

  test.concurrent.for(casesAtLevel)(
    'logs the cause once within 10 s: %s',
    async ([name, options, reason, prepare], t) => {
      if (!hasPrerequisites('root', 'ip', 'nft')) t.skip()
      const { hosts } = new Lan(t, 2)
      for (const host of hosts) for (const step of [network, prepare]) step?.(host)
      const servers = await startServers(t, hosts, options)
      // A second log line must not follow, which only waiting can show.
      const quietPeriod = sleep(15_000)

      const logsOfAll = () => Promise.all(servers.map((each) => each.run(isolationWarnings)))
      const logged = until(async () => (await logsOfAll()).every((log) => log.length > 0))
      await expectWithin(10_000, `the cause is logged with ${name}`, logged)

      await quietPeriod
      const alarms = [t.expect.stringMatching(reason)]
      t.expect(await logsOfAll()).toEqual(servers.map(() => alarms))
      for (const [index, server] of servers.entries()) {
        // Only a configured peer that refuses or is silent makes a server lack values. mDNS does not.
        const lack = options[index]!.peers ? [t.expect.stringContaining('lacks the values')] : []
        t.expect(await server.run(runCheck)).toMatchObject({
          agreed: false,
          alarms: [...alarms, ...lack],
        })
      }
    },
  )
})

fullDescribe('an isolated server', () => {
  test('reports that it has no address', async (t) => {
    const [host] = new Lan(t, 1).hosts
    ip(`-n ${host} address flush dev eth0 scope global`)
    const server = await NodeProcess.start(t, { host: host!, mdns: true })
    await expect
      .poll(() => server.run(runCheck))
      .toMatchObject({
        agreed: true,
        alarms: [
          expect.stringMatching(
            /^Other servers cannot reach this one: it has only a loopback address.* has an IP address/,
          ),
        ],
      })
  })

  test('distinguishes a new firewall from a pulled cable', async (t) => {
    if (!hasPrerequisites('root', 'ip', 'nft')) t.skip()
    const [firewalledLan, unpluggedLan] = [new Lan(t, 2), new Lan(t, 2)]
    const servers = await Promise.all(
      [...firewalledLan.hosts, ...unpluggedLan.hosts].map((host) =>
        NodeProcess.start(t, { host, mdns: true }),
      ),
    )
    await Promise.all(servers.map((each) => each.until(hasJoined, 2)))
    unpluggedLan.unplug(unpluggedLan.hosts[0]!)
    addFirewallRule(firewalledLan.hosts[0]!, 'meta l4proto tcp drop')
    for (const server of servers.slice(0, 2)) {
      await expect
        .poll(() => server.run(runCheck))
        .toMatchObject({
          alarms: [expect.stringContaining('was discovered but cannot be reached')],
        })
    }
    // Wait for the warnings instead of a fixed time: on a busy machine a peer can be classified as
    // far (WAN), which gives it a longer timeout.
    for (const server of servers.slice(2)) await server.until(({ warnings }) => warnings.length > 0)
    await sleep(2000)
    unpluggedLan.plug(unpluggedLan.hosts[0]!)
    for (const server of servers.slice(2)) {
      await server.until(hasJoined, 2)
      expect(await server.run(({ warnings }) => warnings)).toEqual([
        expect.stringContaining('behind a network partition'),
      ])
    }
  })

  test('does not blame another cluster when its only peer has failed', async (t) => {
    const { hosts } = new Lan(t, 3)
    const clusters = ['office', 'office', 'shop']
    const servers = await Promise.all(
      clusters.map((cluster, index) =>
        NodeProcess.start(t, { host: hosts[index]!, mdns: true, cluster }),
      ),
    )
    await Promise.all(servers.slice(0, 2).map((each) => each.until(hasJoined, 2)))
    servers[1]!.signal('SIGKILL')
    await sleep(12_000)
    expect(await servers[0]!.run(runCheck)).toMatchObject({ agreed: false, alarms: [] })
  })

  test('fails check with the cause, unless no other server was discovered', async (t) => {
    if (!hasPrerequisites('root', 'ip', 'nft')) t.skip()
    const program = await bundle('src/app/cli/main.ts')
    const keyFile = join(directory, 'key')
    writeFileSync(keyFile, Buffer.from(keys[0]!).toString('hex'), { mode: 0o600 })
    const occupyPortScript = `require('dgram').createSocket('udp4').bind(5353, () => console.log('taken'))`
    const commands: [
      reason: RegExp,
      flags: string[],
      code: number,
      other?: NodeProcessOptions,
      prepare?: (host: string) => unknown,
    ][] = [
      [
        /10\.77\.0\.2 has a different cluster key/,
        ['--key-file', keyFile],
        1,
        { clusterKey: keys[1] },
      ],
      [
        /10\.77\.0\.2 belongs to the cluster "shop"/,
        ['--cluster', 'office'],
        1,
        { cluster: 'shop' },
      ],
      [/No server answers at the peer address 10\.77\.0\.9:4001/, ['--peer', '10.77.0.9'], 1],
      [/peer address pbx\.invalid:4001[^]*the host name resolves/, ['--peer', 'pbx.invalid'], 1],
      [
        /the peer address has the wrong port/,
        ['--http', '127.0.0.1:8090', '--peer', '127.0.0.1:8090'],
        1,
      ],
      [
        /10\.77\.0\.2:4001 was discovered but cannot be reached/,
        [],
        1,
        {},
        (host) => addFirewallRule(host, 'meta l4proto tcp drop'),
      ],
      [
        /Another program uses UDP port 5353 exclusively/,
        [],
        1,
        undefined,
        async (host) => once(spawnOnHost(host, ['-e', occupyPortScript]).stdout!, 'data'),
      ],
      [/No other server was discovered.* peer = /, [], 0],
    ]
    const spawnOnHost = (host: string, args: readonly string[]): ChildProcess => {
      const child = spawn('ip', ['netns', 'exec', host, process.execPath, ...args], {
        stdio: ['ignore', 'pipe', 'inherit'],
      })
      t.onTestFinished(() => void child.kill('SIGKILL'))
      return child
    }
    const pendingResults = commands.map(async ([reason, flags, code, other, prepare], index) => {
      const { hosts } = new Lan(t, 2)
      const [host, second] = toTuple(2, hosts)
      await prepare?.(host)
      if (other !== undefined) await NodeProcess.start(t, { host: second, mdns: true, ...other })
      const data = ['--data-dir', join(directory, String(index))]
      spawnOnHost(host, [program, 'start', ...data, ...flags]).stdout!.resume()
      await expect.poll(async () => (await cli(['check', ...data])).out).toMatch(reason)
      const check = spawnOnHost(host, [program, 'check', ...data])
      const [out, [exit]] = await Promise.all([text(check.stdout!), once(check, 'exit')])
      expect(out).toMatch(reason)
      expect(exit, out).toBe(code)
    })
    await Promise.all(pendingResults)
  })
})
