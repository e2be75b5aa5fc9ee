/**
 * Tests a real branch whose connection has stopped working, although a new one would work at once.
 * The tests mostly wait, so they run concurrently. The bench suite `reconnection` measures the times.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { describe, test, type TestContext } from 'vitest'
import { Lan } from '../../support/lan.ts'
import { atFullLevel } from '../../support/level.ts'
import { hasPrerequisites } from '../../support/machine.ts'
import { NodeProcess } from '../../support/servers.ts'
import { sleep } from '../../support/wait.ts'
import { addRouter, WanLink } from '../../support/wan-link.ts'

const clusterKey = new Uint8Array(32).fill(1)
const officeAddress = '10.77.0.1'

/** Forwards port 4002 to the node, and hangs up as soon as either side does. */
const proxyScript = `net.createServer((client) => {
  const server = net.connect(4001, '127.0.0.1')
  for (const [from, to] of [[client, server], [server, client]]) {
    from.on('error', () => {}).on('close', () => to.destroy()).pipe(to)
  }
}).listen(4002, () => console.log('listening'))`

async function createSites(t: TestContext, { nat = true } = {}) {
  const { hosts } = new Lan(t, 2)
  return { host: hosts[0]!, link: await WanLink.open(t, addRouter(hosts), { nat }) }
}

/** Starts both nodes, and resolves once they have exchanged states and measured the link. */
async function startServers(
  t: TestContext,
  { host, link }: { host: string; link: WanLink },
  { peers = [officeAddress], listen }: { peers?: string[]; listen?: string[] } = {},
) {
  const servers = [
    await NodeProcess.start(t, { host, name: 'office', clusterKey, listen }),
    await NodeProcess.start(t, { host: link.host, name: 'branch', clusterKey, peers }),
  ] as const
  await exchange(servers, 'INUSE')
  await sleep(4000)
  return servers
}

async function exchange(servers: readonly NodeProcess[], state: 'INUSE' | 'RINGING') {
  for (const server of servers.toReversed()) {
    await server.run(({ node }, value) => node.set('device_state', node.name, value), state)
  }
  for (const server of servers) {
    await server.until(
      ({ node }, value) =>
        ['office', 'branch'].every((key) => node.get('device_state', key) === value),
      state,
    )
  }
}

async function expectRecovery(t: TestContext, servers: readonly NodeProcess[]) {
  await exchange(servers, 'RINGING')
  for (const server of servers) {
    const lostLamps = await server.run(({ events }) =>
      events.filter(({ type, detail }) => type === 'change' && detail.after === undefined),
    )
    t.expect(lostLamps).toEqual([])
  }
}

describe.runIf(hasPrerequisites('root', 'ip', 'nft', 'perl')).concurrent('no lamp goes off', () => {
  test('when a branch returns from an outage with a new public address', async (t) => {
    const sites = await createSites(t)
    const servers = await startServers(t, sites)
    sites.link.isOut = true
    await sleep(5000)
    sites.link.changePublicAddress()
    sites.link.isOut = false
    await expectRecovery(t, servers)
  })

  test('when a firewall forgets its connections', async (t) => {
    const sites = await createSites(t)
    const servers = await startServers(t, sites)
    sites.link.forgetConnections()
    await expectRecovery(t, servers)
  })

  test('when a firewall without NAT resets the branch, and rejects dials to it', async (t) => {
    const sites = await createSites(t, { nat: false })
    sites.link.rejectDials()
    const servers = await startServers(t, sites)
    sites.link.forgetConnections('up')
    await expectRecovery(t, servers)
  })

  test.for(['reject', ...atFullLevel('drop')] as const)(
    'when one of two paths begins to %s all packets',
    async (verdict, t) => {
      const sites = await createSites(t)
      const [backupAddress] = sites.link.addBackupPath(sites.host)
      const servers = await startServers(t, sites, { peers: [officeAddress, backupAddress] })
      sites.link.failPathTo(sites.link.connectedAddress(), verdict)
      await expectRecovery(t, servers)
    },
  )

  test('when a proxy hangs up in place of a frozen head office', async (t) => {
    const sites = await createSites(t)
    const proxy = spawn('ip', ['netns', 'exec', sites.host, process.execPath, '-e', proxyScript])
    t.onTestFinished(() => void proxy.kill('SIGKILL'))
    await once(proxy.stdout, 'data')
    const options = { peers: [`${officeAddress}:4002`], listen: ['127.0.0.1:4001'] }
    const servers = await startServers(t, sites, options)

    servers[0].signal('SIGSTOP')
    await sleep(6000)
    servers[0].signal('SIGCONT')
    await expectRecovery(t, servers)
  })
})
