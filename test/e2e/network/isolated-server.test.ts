import { execFileSync, spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { describe, expect, test } from 'vitest'
import { bundle } from '../../support/bundle.ts'
import { cli } from '../../support/cli.ts'
import { has, makeDirectory } from '../../support/machine.ts'
import type { Inside } from '../../support/server-process.ts'
import { addDockerBridge, ip, Lan } from '../../support/lan.ts'
import { pass, until } from '../../support/wait.ts'
import { hasJoined, Server, type ServerOptions } from '../../support/servers.ts'

const directory = makeDirectory()

const reasonsOf = async ({
  node,
}: Inside): Promise<{ agreed: boolean; alarms: readonly string[] }> => node.check()

const filter = (host: string, rule: string): void => {
  const text = `table inet filter { chain input { type filter hook input priority 0; iifname eth0 ${rule}; }; }`
  execFileSync('ip', ['netns', 'exec', host, 'nft', text])
}

const keys = [1, 2].map((number) => new Uint8Array(32).fill(number))

const cases: [
  name: string,
  servers: readonly ServerOptions[],
  reason: RegExp,
  prepare?: (host: string) => void,
][] = [
  [
    'another key',
    [{ clusterKey: keys[0] }, { clusterKey: keys[1] }],
    /10\.77\.0\.\d has another cluster key/,
  ],
  [
    'a key on one side',
    [{ clusterKey: keys[0] }, {}],
    /10\.77\.0\.\d has another cluster key, or only one/,
  ],
  [
    'another key, without multicast',
    [
      { mdns: false, clusterKey: keys[0], peers: ['10.77.0.2'] },
      { mdns: false, clusterKey: keys[1] },
    ],
    /10\.77\.0\.\d has another cluster key/,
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
  // All servers can have the same list, with their own address in it.
  [
    'a peer that does not answer',
    [{ peers: ['10.77.0.1', '10.77.0.9'] }],
    /No server answers at the peer address 10\.77\.0\.9:4001/,
  ],
  [
    'a firewall',
    [{}, {}],
    /10\.77\.0\.\d:4001 was discovered but cannot be reached/,
    (host) => filter(host, 'tcp dport 4001 drop'),
  ],
  [
    'a firewall that refuses',
    [{}, {}],
    /10\.77\.0\.\d:4001 was discovered but cannot be reached/,
    (host) => filter(host, 'tcp dport 4001 reject with tcp reset'),
  ],
]

/** Docker's bridge has the same address on every host. */
const networks: Readonly<Record<string, (host: string) => void>> = {
  'without a default route': () => {},
  'with a default route and Docker': (host) => {
    ip(`-n ${host} route add default via 10.77.0.254`)
    addDockerBridge(host)
  },
}

describe('an isolated server', () => {
  test.for(Object.entries(networks))(
    'logs the cause once within 10 s, %s',
    async ([, network], t) => {
      if (!has('root', 'ip', 'nft')) t.skip()
      const told = cases.map(async ([name, options, reason, prepare]) => {
        const { hosts } = new Lan(t, 2)
        for (const host of hosts) for (const step of [network, prepare]) step?.(host)
        const servers = await Promise.all(
          options.map((each, index) =>
            Server.start(t, { host: hosts[index]!, mdns: true, ...each }),
          ),
        )
        await pass(9500)
        const reports = await Promise.all(servers.map((each) => each.run(reasonsOf)))
        await pass(5000)
        const logs = await Promise.all(
          servers.map((each) =>
            each.run(({ warnings }) => warnings.filter((text) => text.includes('isolated'))),
          ),
        )
        return { name, reason, reports, logs }
      })
      for (const { name, reason, reports, logs } of await Promise.all(told)) {
        const alarms = [expect.stringMatching(reason)]
        for (const report of reports) expect(report, name).toMatchObject({ agreed: false, alarms })
        for (const log of logs) expect(log, name).toEqual(alarms)
      }
    },
  )

  test('reports that it has no address', async (t) => {
    const [host] = new Lan(t, 1).hosts
    ip(`-n ${host} address flush dev eth0 scope global`)
    const server = await Server.start(t, { host: host!, mdns: true })
    await expect
      .poll(() => server.run(reasonsOf))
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
    if (!has('root', 'ip', 'nft')) t.skip()
    const [walled, cut] = [new Lan(t, 2), new Lan(t, 2)]
    const servers = await Promise.all(
      [...walled.hosts, ...cut.hosts].map((host) => Server.start(t, { host, mdns: true })),
    )
    await Promise.all(servers.map((each) => each.until(hasJoined, 2)))
    cut.unplug(cut.hosts[0]!)
    filter(walled.hosts[0]!, 'meta l4proto tcp drop')
    for (const server of servers.slice(0, 2)) {
      await expect
        .poll(() => server.run(reasonsOf))
        .toMatchObject({
          alarms: [expect.stringContaining('was discovered but cannot be reached')],
        })
    }
    // On a busy machine a neighbour can look far, and then has more time.
    for (const server of servers.slice(2)) await server.until(({ warnings }) => warnings.length > 0)
    await pass(2000)
    cut.plug(cut.hosts[0]!)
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
        Server.start(t, { host: hosts[index]!, mdns: true, cluster }),
      ),
    )
    await Promise.all(servers.slice(0, 2).map((each) => each.until(hasJoined, 2)))
    servers[1]!.signal('SIGKILL')
    await pass(12_000)
    expect(await servers[0]!.run(reasonsOf)).toMatchObject({ agreed: false, alarms: [] })
  })

  test('fails check with the cause, unless no other server was heard', async (t) => {
    if (!has('root', 'ip', 'nft')) t.skip()
    const program = await bundle('src/cli/main.ts')
    const keyFile = join(directory, 'key')
    writeFileSync(keyFile, Buffer.from(keys[0]!).toString('hex'), { mode: 0o600 })
    const takePort = `require('dgram').createSocket('udp4').bind(5353, () => console.log('taken'))`
    const commands: [
      reason: RegExp,
      flags: string[],
      code: number,
      other?: ServerOptions,
      prepare?: (host: string) => unknown,
    ][] = [
      [/10\.77\.0\.2 has another cluster key/, ['--key-file', keyFile], 1, { clusterKey: keys[1] }],
      [
        /10\.77\.0\.2 belongs to the cluster "shop"/,
        ['--cluster', 'office'],
        1,
        { cluster: 'shop' },
      ],
      [/No server answers at the peer address 10\.77\.0\.9:4001/, ['--peer', '10.77.0.9'], 1],
      [
        /10\.77\.0\.2:4001 was discovered but cannot be reached/,
        [],
        1,
        {},
        (host) => filter(host, 'meta l4proto tcp drop'),
      ],
      [
        /Another program uses UDP port 5353 exclusively/,
        [],
        1,
        undefined,
        async (host) => once(run(host, ['-e', takePort]).stdout!, 'data'),
      ],
      [/No other server was discovered.* peer = /, [], 0],
    ]
    const run = (host: string, args: readonly string[]): ChildProcess => {
      const child = spawn('ip', ['netns', 'exec', host, process.execPath, ...args], {
        stdio: ['ignore', 'pipe', 'inherit'],
      })
      t.onTestFinished(() => void child.kill('SIGKILL'))
      return child
    }
    const told = commands.map(async ([reason, flags, code, other, prepare], index) => {
      const { hosts } = new Lan(t, 2)
      const [host, second] = hosts as [string, string]
      await prepare?.(host)
      if (other !== undefined) await Server.start(t, { host: second, mdns: true, ...other })
      const data = ['--data-dir', join(directory, String(index))]
      run(host, [program, 'start', ...data, ...flags]).stdout!.resume()
      await until(async () => {
        await pass(500)
        return reason.test((await cli(['check', ...data])).out)
      })
      const check = run(host, [program, 'check', ...data])
      const [out, [exit]] = await Promise.all([text(check.stdout!), once(check, 'exit')])
      expect(out).toMatch(reason)
      expect(exit, out).toBe(code)
    })
    await Promise.all(told)
  })
})
