import { setTimeout as sleep } from 'node:timers/promises'
import { Cluster, settleMs } from '../../harness/cluster.ts'
import {
  defaultParticipants,
  measureSilentHosts,
  measureSingleChanges,
  warmUp,
} from '../../harness/comparison.ts'
import {
  formatCount,
  minQuotedSamples,
  type Bench,
  type Experiment,
  type Row,
  type Sizes,
} from '../../harness/experiment.ts'
import { assertFitsMachine, timeFailure, timePartitions } from '../../harness/measures.ts'
import { NamespaceHost } from '../../harness/namespace-host.ts'
import { range } from '../../harness/numbers.ts'

/** The keys that each side writes during a partition. */
const keys = 100

const nodeCountsOf = ({ nodes = [defaultParticipants] }: Sizes): readonly number[] => nodes

/** The documentation quotes these figures. */
export const failures: Experiment = {
  title: (sizes) =>
    `Time to converge, with ${nodeCountsOf(sizes).join(' or ')} participants of each product, each on its own host`,
  network: 'namespaces',
  flags: ['nodes', 'faults'],
  products: ['Lampfield daemon', 'corosync'],
  printsRatios: true,

  async run(bench) {
    const counts = nodeCountsOf(bench.sizes)

    for (const count of counts) {
      for (const product of bench.products.keys()) {
        const row = bench.beginRow(
          counts.length > 1 ? `${formatCount(count, 'node')}, ${product}` : product,
        )
        await row.attempt(async () => {
          assertFitsMachine(count)
          for (const measure of [measureConvergence, measureSilentHosts, measureCrashes]) {
            await row.attempt(() => measure(bench, row, product, count))
          }
        })
      }
    }
  },
}

async function measureConvergence(
  bench: Bench,
  row: Row,
  product: string,
  count: number,
): Promise<void> {
  const { faults = minQuotedSamples } = bench.sizes
  await using cluster = new Cluster(bench, NamespaceHost.createMany(count), { product })
  await cluster.start()
  await warmUp(cluster)
  await measureSingleChanges(cluster, row)

  // A product that stores no state cannot deliver the changes that one side has missed.
  if (bench.products.get(product)!.storedBy !== 'none' && faults > 0) {
    row.add('after a partition (ms)', ...(await timePartitions(cluster, { count: faults, keys })))
  }
}

async function measureCrashes(
  bench: Bench,
  row: Row,
  product: string,
  count: number,
): Promise<void> {
  const { faults = minQuotedSamples } = bench.sizes
  await using cluster = new Cluster(bench, NamespaceHost.createMany(count), { product })

  for (const _ of range(faults)) {
    await cluster.start(cluster.hosts.filter(({ isRunning }) => !isRunning))
    await sleep(settleMs)
    row.add('after a crash (ms)', await timeFailure(cluster, 'kill'))
  }
}
