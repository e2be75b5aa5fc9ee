import { availableParallelism } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'
import { Cluster, settleMs } from '../../harness/cluster.ts'
import { LoopbackHost } from '../../harness/loopback-host.ts'
import {
  assertFitsMachine,
  timerCycleMs,
  timeRound,
  timeSingleChanges,
} from '../../harness/measures.ts'
import { range } from '../../harness/numbers.ts'
import {
  byClusterSize,
  canHoldKeys,
  formatCount,
  minQuotedSamples,
  type Bench,
  type Row,
  type Sizes,
  type Experiment,
} from '../../harness/experiment.ts'

const cores = availableParallelism()
const defaultKeys = 100
/** The samples of each fault in a quick run. With fewer, one outlier would change the summary. */
const quickSamples = 3
/**
 * Limit on nodes per CPU core in a quick run, because the handshakes of more nodes take too long.
 */
const quickNodesPerCore = 4
/**
 * The shortest partition. The time to heal depends on where a partition ends between two attempts
 * to reconnect, so the samples spread their durations evenly over a further cycle of the timers.
 */
const minPartitionMs = 500

function nodeCountsOf(sizes: Sizes): readonly number[] {
  const { nodes, isQuick, isPublished } = sizes
  const maxNodes = isQuick ? quickNodesPerCore * cores : Infinity
  const counts = isPublished ? [4, 8] : [4, 8, 16]
  const larger = counts.filter((count) => count <= maxNodes && canHoldKeys(count, sizes))
  return nodes ?? [2, ...larger]
}

export const clusterSize: Experiment = {
  title: ({ keys = defaultKeys }) =>
    `Time to converge. Each node is a process with ${formatCount(keys, 'key')}, and all share the ${formatCount(cores, 'core')} of this machine`,
  network: 'loopback',
  flags: ['nodes', 'keys', 'faults'],
  hasPublishedPlot: true,
  printsRatios: true,
  curves: [{ label: `nodes sharing ${formatCount(cores, 'core')}`, scale: 'log' }],
  ...byClusterSize(nodeCountsOf, measureCluster),
}

async function measureCluster(bench: Bench, row: Row, count: number): Promise<void> {
  const { keys = defaultKeys, faults, isQuick } = bench.sizes
  assertFitsMachine(count)
  await using cluster = new Cluster(bench, await LoopbackHost.createMany(count))
  await cluster.start()
  await cluster.untilFullMesh()

  row.add('single change (ms)', ...(await timeSingleChanges(cluster, { count: isQuick ? 20 : 50 })))

  // Leave the first round unmeasured, because it creates the keys and warms up V8.
  let round = 0
  await timeRound(cluster, round, keys)
  while (round < 5) {
    round += 1
    await sleep(50)
    row.add('burst (ms)', await timeRound(cluster, round, keys))
  }

  const partitions = faults ?? (isQuick ? quickSamples : 20)
  const spreadMs = isQuick ? timerCycleMs / 2 : timerCycleMs
  for (const index of range(partitions)) {
    round += 1
    const durationMs = minPartitionMs + (spreadMs * (index + Math.random())) / partitions
    row.add('after a partition (ms)', await timeHealing(cluster, round, keys, durationMs))
    await cluster.untilFullMesh()
  }

  const crashes = faults ?? (isQuick ? quickSamples : minQuotedSamples)
  for (let crash = 0; crash < crashes; crash += 1) {
    await sleep(settleMs)
    row.add('after a crash (ms)', await timeCrash(cluster, round, keys))
    row.add('a node joins (ms)', await timeJoin(cluster, round, keys))
    await cluster.untilFullMesh()
  }
}

/**
 * Isolates the last node for about `durationMs`, makes both sides change their keys, and returns
 * the time to converge after the partition heals.
 */
async function timeHealing(
  cluster: Cluster,
  round: number,
  keys: number,
  durationMs: number,
): Promise<number> {
  const others = cluster.othersThan(cluster.last)
  cluster.last.isolate()
  await sleep(durationMs)

  await cluster.writeRound(round, keys)
  await cluster.untilRound(round, others.length * keys, others)

  const converged = cluster.untilRound(round, cluster.hosts.length * keys)
  const healedAt = cluster.last.reconnect()
  return (await converged) - healedAt
}

async function timeCrash(cluster: Cluster, round: number, keys: number): Promise<number> {
  const others = cluster.othersThan(cluster.last)
  const converged = cluster.untilRound(round, others.length * keys, others)
  const killedAt = cluster.last.kill()
  return (await converged) - killedAt
}

async function timeJoin(cluster: Cluster, round: number, keys: number): Promise<number> {
  const startedAt = await cluster.join(cluster.last)
  const converged = cluster.untilRound(round, cluster.hosts.length * keys)
  await cluster.writeRound(round, keys, [cluster.last])
  return (await converged) - startedAt
}
