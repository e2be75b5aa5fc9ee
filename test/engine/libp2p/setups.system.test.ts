/**
 * Builds ways to run and connect nodes that the manual offers, and that need more than the virtual
 * network has: several addresses or processes on one host, cluster names, or real TCP.
 */
import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { describe, test, type TestContext } from 'vitest'
import { portOf } from '../../../src/engine/network/address.ts'
import { createHosts, ip, Lan } from '../../support/lan.ts'
import { hasPrerequisites, makeTempDirectory } from '../../support/machine.ts'
import { hasJoined, NodeProcess } from '../../support/servers.ts'
import { sleep } from '../../support/wait.ts'
import { addRouter, WanLink } from '../../support/wan-link.ts'

const directory = makeTempDirectory()
const canRun = hasPrerequisites('root', 'ip', 'nft', 'perl')

const inHost = (host: string, ...command: string[]): string =>
  execFileSync('ip', ['netns', 'exec', host, ...command], { encoding: 'utf8' })

/** Replaces the firewall of a host with rules for incoming packets. */
function setFirewall(host: string, rules: string): void {
  const chain = `chain in { type filter hook input priority 0; ${rules}; }`
  inHost(host, 'nft', `flush ruleset; table inet wall { ${chain}; }`)
}

/** Checks that a new state of each server reaches the other. */
async function expectExchange(t: TestContext, a: NodeProcess, b: NodeProcess): Promise<void> {
  for (const [writer, reader] of [
    [a, b],
    [b, a],
  ] as const) {
    const device = `PJSIP/${crypto.randomUUID()}`
    await writer.run(({ node }, key) => node.set('device_state', key, 'INUSE'), device)
    await t.expect
      .poll(() => reader.run(({ node }, key) => node.get('device_state', key), device))
      .toBe('INUSE')
  }
}

describe.runIf(canRun).concurrent('a branch', () => {
  test('with two paths uses one at a time, and changes over when that one fails', async (t) => {
    const [officeHost, host] = createHosts(t, 2)
    ip(`-n ${officeHost} link add vpn up type veth peer name vpn netns ${host}`)
    ip(`-n ${host} link set vpn up`)
    ip(`-n ${officeHost} address add 10.79.0.1/24 dev vpn`)
    ip(`-n ${host} address add 10.79.0.2/24 dev vpn`)
    setFirewall(host, 'tcp dport 4001 drop')
    const peers = ['10.77.0.1', '10.79.0.1']
    const pathsInUse = (): string[] =>
      inHost(host, 'ss', '-Htn', 'state', 'established').match(/[\d.]+(?=:4001\b)/g) ?? []

    const office = await NodeProcess.start(t, { host: officeHost })
    const branch = await NodeProcess.start(t, { host, peers })
    await expectExchange(t, office, branch)
    let paths: string[] = []
    await t.expect.poll(() => (paths = pathsInUse()), { timeout: 15_000 }).toHaveLength(1)

    const [failed] = paths
    setFirewall(officeHost, `ip daddr ${failed} drop`)
    setFirewall(host, `tcp dport 4001 drop; ip saddr ${failed} drop`)
    await expectExchange(t, office, branch)
    await t.expect.poll(pathsInUse).toEqual(peers.filter((address) => address !== failed))
  })

  test('on 64 kbit/s joins a head office of two servers while the first is down', async (t) => {
    const hosts = createHosts(t, 3)
    const { host } = await WanLink.open(t, addRouter(hosts), { kbitPerSecond: 64, nat: true })
    const peers = ['10.77.0.1', '10.77.0.2']
    const second = await NodeProcess.start(t, { host: hosts[1] })
    const branch = await NodeProcess.start(t, { host, peers })
    await expectExchange(t, second, branch)

    second.signal('SIGKILL')
    await expectExchange(t, await NodeProcess.start(t, { host: hosts[0] }), branch)
  })

  test('on a near link that stalls keeps its lamps with a longer heartbeat interval', async (t) => {
    const lan = new Lan(t, 2)
    const options = { heartbeatMs: 5000, peers: ['10.77.0.1'] }
    const office = await NodeProcess.start(t, { host: lan.hosts[0]!, ...options })
    const branch = await NodeProcess.start(t, { host: lan.hosts[1]!, ...options })
    await expectExchange(t, office, branch)

    lan.unplug(lan.hosts[1]!)
    await sleep(4000)
    lan.plug(lan.hosts[1]!)
    await expectExchange(t, office, branch)

    const changes = await office.run(({ events }) => events.filter(({ type }) => type === 'change'))
    t.expect(changes.filter(({ detail }) => detail.after === undefined)).toEqual([])
  })
})

describe.runIf(canRun)('nodes on one machine', () => {
  test('meet although port 4001 is taken, and stay apart from another cluster', async (t) => {
    const [host] = createHosts(t, 1)
    const staging = await NodeProcess.start(t, { host, mdns: true, cluster: 'staging' })
    const dataDirectory = join(directory, host)
    const server = await NodeProcess.start(t, { host, mdns: true, dataDirectory })
    const script = await NodeProcess.start(t, { host, mdns: true, peers: ['10.77.0.1'] })

    await expectExchange(t, server, script)

    const port = portOf(await server.run(({ node }) => node.addresses()[0]!))
    t.expect(port).toBeGreaterThanOrEqual(24_000)
    t.expect(port).toBeLessThanOrEqual(31_999)
    t.expect(await staging.run(hasJoined, 1)).toBe(true)
  })
})

describe.runIf(canRun)('an application without volumes', () => {
  test('keeps the lasting value of a short job through a rolling update', async (t) => {
    const hosts = createHosts(t, 3)
    const options = { listen: ['0.0.0.0:4001'], peers: ['10.77.0.1:4001', '10.77.0.2:4001'] }
    const old = await NodeProcess.start(t, { host: hosts[0], ...options })
    const job = await NodeProcess.start(t, { host: hosts[2], ...options })
    await job.run(async ({ node }) => {
      await node.settled()
      await node.set('mwi', '100@default', { newMessages: 2, oldMessages: 0 })
      await node.stop()
    })

    const next = await NodeProcess.start(t, { host: hosts[1], ...options })
    await next.run(({ node }) => node.settled())
    await old.run(({ node }) => node.stop({ handOverMs: 3000 }))

    const mailbox = await next.run(({ node }) => node.get('mwi', '100@default'))
    t.expect(mailbox).toEqual({ newMessages: 2, oldMessages: 0 })
  })
})

describe.runIf(canRun)('a container that is killed and never returns', () => {
  test('is forgotten after the configured time', async (t) => {
    const hosts = createHosts(t, 2)
    const options = { forgetAfterMs: 1000, peers: ['10.77.0.1'] }
    const server = await NodeProcess.start(t, { host: hosts[0], ...options })
    const dataDirectory = join(directory, hosts[1])
    const killed = await NodeProcess.start(t, { host: hosts[1], dataDirectory, ...options })
    await expectExchange(t, server, killed)

    killed.signal('SIGKILL')

    await t.expect.poll(() => server.run(({ node }) => node.members().length)).toBe(1)
  })
})
