/** Counts the work of a cluster whose servers all start at once, as after a power cut. */
import { afterEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { GossipMessage, SyncRequest } from '../../../../src/engine/feed/messages.ts'
import { Memberlist } from '../../../../src/engine/membership/memberlist.ts'
import { SyncClient } from '../../../../src/engine/replication/sync/client.ts'
import { SyncScheduler } from '../../../../src/engine/replication/sync/scheduler.ts'
import { JoinSources } from '../../../../src/engine/runtime/joining/join-sources.ts'
import { VirtualNetwork } from '../../../../src/testing/virtual-network.ts'
import { FaithfulCluster, startVirtualCluster } from '../../../support/virtual-cluster.ts'
import { waitUntil } from '../../../support/virtual-wait.ts'

afterEach(() => void vi.restoreAllMocks())

/** Starts a LAN on which load delays every packet, so that all neighbours look far. */
async function startUnderLoad(size: number, { delayMs = 10, peers = [] as string[] } = {}) {
  const cluster = new FaithfulCluster({ seed: 1 })
  vi.spyOn(cluster.hub, 'localDelayMs').mockImplementation(() => delayMs * (1 + cluster.random()))
  const servers = await cluster.add(size, { peers })
  await waitUntil(cluster, () => servers.every(({ node }) => node.isReady()), 30_000)
  return cluster
}

type Interceptor = (self: any, run: () => any, args: any[]) => any

/** Calls `around` in place of a method, with the instance and a function that runs the method. */
function intercept(prototype: any, name: string, around: Interceptor): void {
  const original = prototype[name]
  onTestFinished(() => void (prototype[name] = original))
  prototype[name] = function (...args: unknown[]) {
    return around(this, () => original.apply(this, args), args)
  }
}

describe('a simultaneous start', () => {
  test('does not sync with many neighbours at once while they wait for a seed', async () => {
    const running = new Map<SyncClient, number>()
    let mostAtOnce = 0
    intercept(SyncClient.prototype, 'sync', async (client, run) => {
      running.set(client, (running.get(client) ?? 0) + 1)
      mostAtOnce = Math.max(mostAtOnce, running.get(client)!)
      const result = await run()
      running.set(client, running.get(client)! - 1)
      return result
    })

    await startUnderLoad(16, { peers: ['192.0.2.1:4001'] })
    expect(mostAtOnce).toBeLessThanOrEqual(10)
  })

  test.for([
    { step: 'a readiness check', prototype: JoinSources.prototype, method: 'unsyncedServers' },
    { step: 'a sync request', prototype: SyncScheduler.prototype, method: 'request' },
  ])('goes through the members only a few times for $step', async ({ prototype, method }) => {
    let scans = 0
    let mostScans = 0
    intercept(Memberlist.prototype, 'others', (_, run) => ((scans += 1), run()))
    intercept(prototype, method, (_, run) => {
      const before = scans
      const result = run()
      mostScans = Math.max(mostScans, scans - before)
      return result
    })

    await startUnderLoad(16)
    expect(mostScans).toBeGreaterThan(0)
    expect(mostScans).toBeLessThanOrEqual(6)
  })

  test('of a large cluster needs few messages to be forwarded', async () => {
    const size = 26
    const publish = vi.spyOn(VirtualNetwork.prototype, 'publish')
    await startUnderLoad(size, { delayMs: 40 })

    const isForwarded = ({ connections }: GossipMessage): boolean =>
      connections > 1 && connections < size - 1
    const messages = publish.mock.calls.map(([data]) => GossipMessage.decode(data))
    expect(messages.filter(isForwarded).length).toBeLessThan(size / 2)
  })
})

describe('a node that hears of a higher heartbeat number than it has seen', () => {
  test.for([
    { member: 'a neighbour', isCut: false, evidenceRequests: 0 },
    { member: 'a relayed member', isCut: true, evidenceRequests: 1 },
  ])('asks $evidenceRequests times for evidence about $member', async (row) => {
    const [cluster, asker, reporter, member] = await startVirtualCluster(3)
    if (row.isCut) cluster.hub.cut(asker.name, member.name)
    const reporterRequests = vi.spyOn(reporter.network, 'request')
    await cluster.pass(20_000)

    const request = SyncRequest.decode(reporterRequests.mock.lastCall![1])
    const report = { ...request, overdue: [member.node.peer], heartbeats: [1000] }
    const response = reporter.network.request(asker.node.peer, SyncRequest.encode(report))
    void response[Symbol.asyncIterator]().next()
    await cluster.pass(20)

    const askerRequests = vi.spyOn(asker.network, 'request')
    await waitUntil(cluster, () => askerRequests.mock.calls.length > 0, 10_000)
    const { overdue } = SyncRequest.decode(askerRequests.mock.calls[0]![1])
    expect(overdue).toHaveLength(row.evidenceRequests)
  })
})
