import { setTimeout as sleep } from 'node:timers/promises'
import { Cluster } from '../../harness/cluster.ts'
import { BurstWriter, collectSamples, timeRound } from '../../harness/measures.ts'
import { NamespaceHost } from '../../harness/namespace-host.ts'
import { usageDuring, subtractIdle } from '../../harness/resource-usage.ts'
import {
  formatCount,
  planOfClusters,
  type Bench,
  type Row,
  type Sizes,
  type Suite,
} from '../../harness/suite.ts'
import { now, poll } from '../../harness/time.ts'

/**
 * Number of nodes per process. It is the same for all cluster sizes to keep them comparable,
 * because nodes in one process share compiled code and wake-ups.
 */
const nodesPerProcess = 8
const defaultKeys = 10
const minIdleMs = 10_000
const quietMs = 3000
const warmUpChanges = 300
const changesPerSample = 100
const samples = 5

interface Layout {
  readonly nodes: number
  readonly processes: number
  readonly groupSize: number
}

/**
 * Splits each requested cluster size across processes, rounding the size so that every process runs
 * the same number of nodes.
 */
function layoutsOf({ nodes = [16, 64] }: Sizes): Layout[] {
  return nodes.map((count) => {
    const processes = Math.ceil(count / nodesPerProcess)
    const groupSize = Math.round(count / processes)
    return { nodes: processes * groupSize, processes, groupSize }
  })
}

/** Traffic comes from kernel counters, so it includes protocol headers. */
export const cost: Suite = {
  question: 'How much CPU time and traffic does one node need in a large real cluster?',
  title: ({ keys = defaultKeys, heartbeatMs }) =>
    `Nodes start one after the other, up to ${nodesPerProcess} in a process, with a heartbeat of ${heartbeatMs / 1000} s. In a burst each changes ${formatCount(keys, 'key')}. Costs are for one node, and those of a change are without the idle ones`,
  network: 'namespaces',
  flags: ['nodes', 'keys', 'heartbeat'],
  axis: { label: 'nodes', scale: 'linear' },
  plan: (sizes) => planOfClusters(layoutsOf(sizes).map(({ nodes }) => nodes)),

  async run(bench) {
    for (const layout of layoutsOf(bench.sizes)) {
      const row = bench.beginRow(formatCount(layout.nodes, 'node'))
      await row.attempt(() => measureCluster(bench, row, layout))
    }
  },
}

async function measureCluster(bench: Bench, row: Row, layout: Layout): Promise<void> {
  const { nodes, processes, groupSize } = layout
  const { keys = defaultKeys, heartbeatMs } = bench.sizes
  const group = { nodes: groupSize, heartbeatMs }
  await using cluster = new Cluster(bench, NamespaceHost.createMany(processes), { group })

  for (const host of cluster.hosts.slice(0, -1)) await cluster.join(host)
  const startedAt = await cluster.join(cluster.last)
  row.add('a new node connects with all (s)', (now() - startedAt) / groupSize / 1000)
  await untilDiallingStops(cluster)

  // Wait for each change to arrive before making the next, so that changes are not batched into one
  // message.
  const bursts = new BurstWriter(cluster)
  const timeChanges = (count: number): Promise<number[]> =>
    collectSamples(() => bursts.time(1), { count })
  await timeRound(cluster, 0, keys * groupSize)
  await timeChanges(warmUpChanges)
  await sleep(quietMs)

  const suspicionsBefore = await cluster.total('suspicions')
  const idle = await usageDuring(cluster, nodes, () => sleep(idleMsOf(nodes, heartbeatMs)))

  for (let sampleIndex = 0; sampleIndex < samples; sampleIndex += 1) {
    const busy = await usageDuring(cluster, nodes, async () => {
      row.add('single change (ms)', ...(await timeChanges(changesPerSample)))
    })
    const { bytes, cpuMs } = subtractIdle(busy, idle)
    row.add('sent for a change (bytes)', bytes / changesPerSample)
    row.add('processor for a change (µs)', (1000 * cpuMs) / changesPerSample)
  }

  for (let round = 1; round <= samples; round += 1) {
    await sleep(300)
    row.add('burst, time to converge (ms)', await timeRound(cluster, round, keys * groupSize))
  }

  row.add('idle: sent (kbit/s)', (8 * idle.bytes) / idle.elapsedMs)
  row.add('idle: processor (% of a core)', (100 * idle.cpuMs) / idle.elapsedMs)
  row.add('connections', (await cluster.total('openConnections')) / nodes)
  row.add('suspicions after the start', (await cluster.total('suspicions')) - suspicionsBefore)
}

function untilDiallingStops(cluster: Cluster): Promise<void> {
  return poll(180_000, 'opening all connections', async () => {
    const before = await cluster.total('acceptedConnections')
    await sleep(quietMs)
    return before === (await cluster.total('acceptedConnections'))
  })
}

/**
 * Returns how long to measure idle cost. It must be a whole number of heartbeat intervals, because
 * all nodes send their heartbeats at the same time after a burst of writes, so a partial interval
 * would skew the average. Above 10 nodes, the interval grows with the cluster size.
 */
function idleMsOf(nodes: number, heartbeatMs: number): number {
  const intervalMs = heartbeatMs * Math.max(1, nodes / 10)
  return intervalMs * Math.ceil(minIdleMs / intervalMs)
}
