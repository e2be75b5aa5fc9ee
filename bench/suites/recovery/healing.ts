import { setTimeout as sleep } from 'node:timers/promises'
import { Cluster, settleMs } from '../../harness/cluster.ts'
import type { Host } from '../../harness/host.ts'
import { LoopbackHost } from '../../harness/loopback-host.ts'
import { assertFitsMachine, timerCycleMs, timeRound } from '../../harness/measures.ts'
import {
  MeasurementError,
  type Bench,
  type Row,
  type Sizes,
  type Experiment,
  type TimelinePoint,
} from '../../harness/experiment.ts'
import type { Observation } from '../../harness/worker/observer.ts'

const keysPerNode = 100
/**
 * Interval between changes on each node. It is longer than the replication delay, so connected
 * nodes converge between changes.
 */
const changeIntervalMs = 100
/**
 * Duration of each phase of the run. The warm-up is not plotted. It gives the nodes time to
 * classify each other as LAN peers, because until then they may use the longer failure timeout for
 * WAN links.
 */
function phasesMsOf({ isQuick }: Sizes) {
  if (isQuick) return { warmUp: 3500, before: 1000, split: 500, after: 500 }
  return { warmUp: 4000, before: 2000, split: 2000, after: 2000 }
}

const nodeCountOf = ({ nodes }: Sizes): number => nodes?.[0] ?? 3

export const healing: Experiment = {
  title: (sizes) =>
    `Each of ${nodeCountOf(sizes)} processes has ${keysPerNode} keys, and changes one every ${changeIntervalMs} ms. A network partition isolates one process until at least ${phasesMsOf(sizes).split / 1000} s after both sides have dropped each other's states`,
  network: 'loopback',
  flags: ['nodes'],
  hasPublishedPlot: true,

  async run(bench) {
    const row = bench.beginRow('a partition')
    await row.attempt(() => measurePartition(bench, row))
  },
}

async function measurePartition(bench: Bench, row: Row): Promise<void> {
  const phasesMs = phasesMsOf(bench.sizes)
  const nodes = nodeCountOf(bench.sizes)
  assertFitsMachine(nodes)
  await using cluster = new Cluster(bench, await LoopbackHost.createMany(nodes))
  await cluster.start()
  await cluster.untilFullMesh()
  for (const host of cluster.hosts) await host.call('startRecording')
  await timeRound(cluster, 0, keysPerNode)

  const timer = keepChanging(cluster.hosts)
  await sleep(phasesMs.warmUp + phasesMs.before)

  const partitionedAt = cluster.first.isolate()
  await cluster.untilSplit(cluster.first)
  await sleep(phasesMs.split + Math.random() * timerCycleMs)

  const healedAt = cluster.first.reconnect()
  await cluster.exchangePresence()
  await sleep(phasesMs.after)
  clearInterval(timer)
  await sleep(settleMs)

  const recordings = await Promise.all(cluster.hosts.map((host) => host.call('stopRecording')))
  const moments = countDifferingKeys(recordings).filter(
    ({ at }) => at >= partitionedAt - phasesMs.before,
  )
  const convergedAt = moments.find(({ at, keys }) => at > healedAt && keys === 0)?.at
  if (convergedAt === undefined) throw new MeasurementError('the nodes did not converge')

  row.add('most keys that differ', Math.max(...moments.map(({ keys }) => keys)))
  row.add('time to converge (ms)', convergedAt - healedAt)

  const title = `${nodes} real nodes, each changing ${1000 / changeIntervalMs} keys a second`
  bench.drawTimeline({ title, moments, partitionedAt, healedAt, convergedAt })
}

/**
 * Makes each host change one of its keys per interval, cycling through them, until the returned
 * timer is cleared.
 */
function keepChanging(hosts: readonly Host[]): NodeJS.Timeout {
  let changes = 0
  return setInterval(() => {
    const round = 1 + Math.floor(changes / keysPerNode)
    for (const [number, host] of hosts.entries()) {
      const first = number * keysPerNode + (changes % keysPerNode)
      void host.call('writeRound', round, { first, keys: 1 })
    }
    changes += 1
  }, changeIntervalMs)
}

/**
 * Replays the changes that all nodes recorded in time order, and returns the number of keys on
 * which the nodes disagree after each change.
 */
export function countDifferingKeys(
  recordings: readonly (readonly Observation[])[],
): TimelinePoint[] {
  const states = recordings.map(() => new Map<string, string | undefined>())
  const observations = recordings
    .flatMap((recording, node) =>
      recording.map((observation) => ({ ...observation, state: states[node]! })),
    )
    .sort((a, b) => a.at - b.at)

  const differing = new Set<string>()
  const moments: TimelinePoint[] = []
  for (const { at, key, value, state } of observations) {
    state.set(key, value)
    if (states.every((other) => other.get(key) === value)) differing.delete(key)
    else differing.add(key)
    moments.push({ at, keys: differing.size })
  }
  return moments
}
