/**
 * Tests servers that see only a private address, and have a public one on a router. Each server is
 * a network namespace behind its own router, and names only the first server as its peer.
 */
import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { describe, expect, test, type TestContext } from 'vitest'
import { cli, startNode } from '../../support/cli.ts'
import { fullDescribe } from '../../support/full-level.ts'
import { ip, Lan } from '../../support/lan.ts'
import { hasPrerequisites, makeTempDirectory } from '../../support/machine.ts'
import type { ProcessContext } from '../../support/server-process.ts'
import { NodeProcess, type NodeProcessOptions } from '../../support/servers.ts'
import { sleep } from '../../support/wait.ts'

const directory = makeTempDirectory()
const clusterKey = new Uint8Array(32).fill(1)
const publicAddressOf = (number: number): string => `203.0.113.${number}`

const nft = (host: string, rules: string): void =>
  void execFileSync('ip', ['netns', 'exec', host, 'nft', rules])

/** A router that does not forward port 4001 refuses connections to it, as no program listens there. */
type Router = 'forwards' | 'refuses'

function createCloud(t: TestContext, ...routerKinds: readonly Router[]) {
  const internet = new Lan(t, routerKinds.length, (number) => `${publicAddressOf(number)}/24`)
  const hosts = internet.hosts.map((router, index) => {
    const host = `${router}-server`
    const network = `10.${index + 1}.0`
    ip(`netns add ${host}`)
    t.onTestFinished(() => ip(`netns delete ${host}`))
    ip(`-n ${router} link add inside up type veth peer name eth0 netns ${host}`)
    ip(`-n ${router} address add ${network}.1/24 dev inside`)
    ip(`-n ${router} route add blackhole default`)
    ip(`-n ${host} address add ${network}.2/24 dev eth0`)
    for (const device of ['lo', 'eth0']) ip(`-n ${host} link set ${device} up`)
    ip(`-n ${host} route add default via ${network}.1`)
    execFileSync('ip', [
      'netns',
      'exec',
      router,
      'sh',
      '-c',
      'echo 1 >/proc/sys/net/ipv4/ip_forward',
    ])

    const forward = routerKinds[index] === 'forwards' ? `iifname eth0 dnat to ${network}.2;` : ''
    nft(
      router,
      `table ip nat {
        chain inbound { type nat hook prerouting priority -100; ${forward} }
        chain outbound { type nat hook postrouting priority 100; oifname eth0 masquerade; }
      }`,
    )
    return host
  })
  return { internet, hosts }
}

async function startServer(
  t: TestContext,
  hosts: readonly string[],
  index: number,
  options: NodeProcessOptions = {},
): Promise<NodeProcess> {
  const server = await NodeProcess.start(t, {
    host: hosts[index]!,
    name: 'abc'[index]!,
    peers: index === 0 ? [] : [publicAddressOf(1)],
    dataDirectory: join(directory, hosts[index]!),
    clusterKey,
    ...options,
  })
  await server.run(({ node }) => node.set('device_state', node.name, 'INUSE'))
  return server
}

const startServers = (
  t: TestContext,
  hosts: readonly string[],
  options?: NodeProcessOptions,
): Promise<NodeProcess[]> =>
  Promise.all(hosts.map((_, index) => startServer(t, hosts, index, options)))

const isConnectedTo = ({ node }: ProcessContext, other: string): boolean =>
  node.members().some(({ name, connected }) => name === other && connected)
const shows = ({ node }: ProcessContext, key: string, value?: string): boolean =>
  node.get('device_state', key) === value
const lostLamps = ({ events }: ProcessContext): string[] =>
  events.flatMap(({ type, detail }) => (type === 'change' && !detail.after ? [detail.key] : []))

describe.runIf(hasPrerequisites('root', 'ip', 'nft')).concurrent('servers behind NAT', () => {
  test('connect directly, and do without the first server even after a restart', async (t) => {
    const { internet, hosts } = createCloud(t, 'forwards', 'forwards', 'forwards')
    const [a, b, c] = await startServers(t, hosts)
    await b!.until(isConnectedTo, 'c')
    await c!.until(shows, 'a', 'INUSE')

    a!.signal('SIGKILL')
    await c!.until(shows, 'a', undefined)
    await b!.run(({ node }) => node.set('device_state', 'b', 'RINGING'))
    await c!.until(shows, 'b', 'RINGING')
    t.expect(await c!.run(lostLamps)).toEqual(['a'])

    internet.unplug(internet.hosts[2]!)
    await c!.until(shows, 'b', undefined)
    internet.plug(internet.hosts[2]!)
    await c!.until(shows, 'b', 'RINGING')

    for (const server of [b!, c!]) server.signal('SIGKILL')
    await sleep(500)
    const [, restarted] = await Promise.all([1, 2].map((index) => startServer(t, hosts, index)))
    await restarted!.until(shows, 'b', 'INUSE')
  })

  test('a router that refuses the observed address makes no lamp flicker', async (t) => {
    const { internet, hosts } = createCloud(t, 'forwards', 'refuses')
    // A long heartbeat interval leaves a busy machine time to reconnect before the timeout.
    const [a] = await startServers(t, hosts, { heartbeatMs: 5000 })
    await a!.until(shows, 'b', 'INUSE')
    const countSuspicions = ({ events }: ProcessContext): number =>
      events.filter(({ type, detail }) => type === 'member' && detail.to === 'suspect').length

    // Reset the connection, as a router does that has lost its state. With no third server to ask,
    // a refused port would count as a crash at once.
    for (let round = 0; round < 2; round += 1) {
      await sleep(2000)
      const suspicions = await a!.run(countSuspicions)
      const reset = 'tcp dport 4001 tcp flags & syn == 0 reject with tcp reset'
      const resetBack = 'tcp sport 4001 reject with tcp reset'
      const chain = `chain c { type filter hook forward priority 0; ${reset}; ${resetBack}; }`
      nft(internet.hosts[0]!, `table ip cut { ${chain}; }`)
      await t.expect
        .poll(() => a!.run(countSuspicions), { interval: 20 })
        .toBeGreaterThan(suspicions)
      nft(internet.hosts[0]!, 'delete table ip cut')
      await a!.until(isConnectedTo, 'b')
    }
    t.expect(await a!.run(lostLamps)).toEqual([])
  })
})

fullDescribe.runIf(hasPrerequisites('root', 'ip', 'nft'))('two branches behind NAT', () => {
  test('status and check name the server that holds them together, and succeed', async (t) => {
    const { hosts } = createCloud(t, 'forwards', 'refuses', 'refuses')
    const dataDirectory = join(directory, 'office')
    const flags = ['--name', 'a', '--listen', '0.0.0.0:4001']
    const office = await startNode(dataDirectory, flags, undefined, hosts[0])
    t.onTestFinished(() => void office.process.kill('SIGKILL'))
    for (const index of [1, 2]) await startServer(t, hosts, index, { clusterKey: undefined })

    const note =
      /^note: If a \(10\.1\.0\.2\) fails, the cluster splits: 2 servers depend on it \(b, c\).*4001/m
    const run = (command: string) => cli([command, '--data-dir', dataDirectory])
    await expect.poll(async () => (await run('status')).out, { interval: 1000 }).toMatch(note)
    for (const command of ['status', 'check']) {
      expect(await run(command)).toMatchObject({ code: 0, out: expect.stringMatching(note) })
    }
  })
})
