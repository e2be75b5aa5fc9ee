/** Tests a branch whose connection has stopped working, although a new one would work at once. */
import { describe, expect, test, vi } from 'vitest'
import { sleep } from '../../../src/engine/basics/clock.ts'
import { addServers, FaithfulCluster } from '../../support/virtual-cluster.ts'

const seeds = [1, 2, 3, 4, 5, 6]

async function startSites(seed: number, options: { nat: boolean }) {
  const cluster = new FaithfulCluster({ seed })
  const line = cluster.hub.line(['server2'], { nat: options.nat })
  line.firewall = options.nat ? 'drop' : 'reject'
  const [office] = await addServers(cluster, 1)
  const [branch] = await addServers(cluster, 1, { peers: ['server1'] })

  const lostLamps: string[] = []
  for (const { node, name } of [office, branch]) {
    await node.set('device_state', name, 'INUSE')
    node.addEventListener('change', ({ detail }) => {
      if (detail.after === undefined) lostLamps.push(detail.key)
    })
  }
  await cluster.pass(15_000 + 2000 * cluster.random())

  async function expectExchangeWithin(ms: number) {
    for (const { node, name } of [office, branch]) await node.set('device_state', name, 'RINGING')
    await cluster.pass(ms)
    expect(office.node.get('device_state', branch.name)).toBe('RINGING')
    expect(branch.node.get('device_state', office.name)).toBe('RINGING')
    await cluster.pass(20_000)
    expect(lostLamps).toEqual([])
  }
  return { cluster, line, office, branch, expectExchangeWithin }
}

describe('a branch', () => {
  test.for(seeds)('recovers from an outage that ends its connection (seed %i)', async (seed) => {
    const { cluster, line, expectExchangeWithin } = await startSites(seed, { nat: true })
    line.isOut = true
    await cluster.pass(5000)
    line.forgotten = { at: cluster.clock.now(), resets: 'up' }
    line.isOut = false
    await expectExchangeWithin(4000)
  })

  test.for(seeds)('replaces a connection that its router drops (seed %i)', async (seed) => {
    const { cluster, line, expectExchangeWithin } = await startSites(seed, { nat: true })
    line.forgotten = { at: cluster.clock.now() }
    await expectExchangeWithin(5000)
  })

  test.for(seeds)('that rejects dials has not crashed if it reconnects (seed %i)', async (seed) => {
    const { cluster, line, office, expectExchangeWithin } = await startSites(seed, { nat: false })
    const isRefused = vi.spyOn(office.network, 'isRefused')
    line.forgotten = { at: cluster.clock.now(), resets: 'up' }
    await expectExchangeWithin(4000)
    // On libp2p, a refusal could arrive before the branch has subscribed on its new connection.
    expect(isRefused).not.toHaveBeenCalled()
  })

  test.for(seeds)('needs only one dial to replace its connection (seed %i)', async (seed) => {
    const { cluster, line, branch, expectExchangeWithin } = await startSites(seed, { nat: true })
    const dial = vi.spyOn(branch.network, 'dial')
    line.forgotten = { at: cluster.clock.now() }
    await expectExchangeWithin(3500)
    expect(dial).toHaveBeenCalledOnce()
  })

  test('keeps its connection with a frozen head office', async () => {
    const { cluster, office, branch, expectExchangeWithin } = await startSites(1, { nat: true })
    const disconnect = vi.spyOn(branch.network, 'disconnect')
    cluster.hub.pause(office.name)
    await cluster.pass(8000)
    cluster.hub.resume(office.name)
    await expectExchangeWithin(500)
    expect(disconnect).not.toHaveBeenCalled()
  })

  test('keeps its lamps if a proxy hangs up in place of a frozen head office', async () => {
    const { cluster, office, branch, expectExchangeWithin } = await startSites(1, { nat: false })
    vi.spyOn(branch.network, 'isServing').mockResolvedValue(true)
    cluster.hub.pause(office.name)
    await cluster.pass(4000)
    expect(branch.network.neighbours.size).toBe(0)
    cluster.hub.resume(office.name)
    await expectExchangeWithin(4000)
  })
})

describe('a branch with a backup address', () => {
  const backupHost = '/ip4/192.0.2.1'

  /** A virtual host has only one address, so this maps a second one to it in the branch's network. */
  async function startWithBackup(seed: number, { extraRoundTripMs = 0 } = {}) {
    const sites = await startSites(seed, { nat: true })
    const { cluster, office, branch } = sites
    const { network } = branch
    const [mainAddress = ''] = office.node.addresses()
    const paths = { isMainOut: false, isOnBackup: false, onBackupProbe() {} }

    async function isAnswered(address: string, timeoutMs = 1500): Promise<boolean> {
      const mainMs = paths.isMainOut ? Infinity : 0
      const delayMs = address === mainAddress ? mainMs : extraRoundTripMs
      await sleep(cluster.clock, Math.min(delayMs, timeoutMs))
      return delayMs < timeoutMs
    }
    const isListening = network.isListening.bind(network)
    network.isListening = async (address, timeoutMs) => {
      if (!(await isAnswered(address, timeoutMs))) return false
      if (address !== mainAddress) paths.onBackupProbe()
      return isListening(mainAddress, timeoutMs)
    }
    network.isServing = async (...args) =>
      (await network.isListening(...args)) && network.isListening(...args)
    const dial = network.dial.bind(network)
    network.dial = async ([address = ''], ...rest) => {
      if (!(await isAnswered(address))) return undefined
      if (network.neighbours.size === 0) paths.isOnBackup = address !== mainAddress
      return dial([mainAddress], ...rest)
    }
    const handlers = { ...network.handlers! }
    const hostOf = (host = '') => (paths.isOnBackup ? backupHost : host)
    network.handlers!.onConnect = (peer, ms, host) => handlers.onConnect(peer, ms, hostOf(host))
    network.handlers!.onDisconnect = (peer, host) => handlers.onDisconnect(peer, hostOf(host))

    branch.node.usePeers([mainAddress, `${backupHost}/tcp/4001`])
    await cluster.pass(5000)
    paths.isMainOut = true
    sites.line.forgotten = { at: cluster.clock.now() }
    return { ...sites, paths }
  }

  test.for(seeds)('moves to a backup that answers after 250 ms (seed %i)', async (seed) => {
    const { expectExchangeWithin } = await startWithBackup(seed, { extraRoundTripMs: 210 })
    await expectExchangeWithin(8000)
  })

  test('waits out a short gap rather than moving to a backup that answers after 700 ms', async () => {
    const sites = await startWithBackup(1, { extraRoundTripMs: 660 })
    await sites.cluster.pass(7000)
    sites.paths.isMainOut = false
    await sites.expectExchangeWithin(2000)
    expect(sites.paths.isOnBackup).toBe(false)
  })

  test.for(['times out', 'closes during a probe'])(
    'returns from a backup that carries no sync, when that connection %s',
    async (end) => {
      const { cluster, line, office, branch, paths } = await startWithBackup(1)
      const { network } = branch
      await cluster.waitFor(() => paths.isOnBackup && network.neighbours.size === 1)
      line.forgotten = { at: cluster.clock.now() }
      paths.isMainOut = false
      if (end !== 'times out') paths.onBackupProbe = () => network.disconnect(office.node.peer)

      await cluster.waitFor(() => network.neighbours.size === 0, 15_000)
      await cluster.waitFor(() => network.neighbours.size === 1, 2000)
      expect(paths.isOnBackup).toBe(false)
    },
  )
})
