import { Cluster } from '../../harness/cluster.ts'
import {
  measureIdle,
  measureLargeBursts,
  measureSingleChanges,
  measureSmallBursts,
  warmUp,
} from '../../harness/comparison.ts'
import { BurstWriter, timeFailure, timeSingleChanges } from '../../harness/measures.ts'
import { NamespaceHost } from '../../harness/namespace-host.ts'
import { largestResidentBytes } from '../../harness/processes.ts'
import type { Bench, Row, Suite } from '../../harness/suite.ts'
import { products } from '../../products.ts'

/** The published table omits the columns that the `headline` suite already has. */
export const versus: Suite = {
  question: 'How do speed and cost compare with other products on the same workload?',
  title:
    'Three participants of each product, each on its own host. All hold states in memory only, and no writer waits for an acknowledgement: a change is complete when all show it',
  network: 'namespaces',
  products: Object.keys(products),
  notes: {
    encryption: (name) => products[name]!.encryption,
    'state stored by': (name) => products[name]!.storedBy,
  },

  async run(bench) {
    for (const [name, { reportsFailure }] of bench.products) {
      const row = bench.beginRow(name)
      await row.attempt(() => measureChanges(bench, row, name))
      if (reportsFailure && !bench.sizes.isPublished) {
        await row.attempt(() => measureFailure(bench, row, name))
      }
    }
  },
}

async function measureChanges(bench: Bench, row: Row, product: string): Promise<void> {
  await using cluster = new Cluster(bench, NamespaceHost.createMany(3), { product })
  await cluster.start()

  await warmUp(cluster)
  if (!bench.sizes.isPublished) await measureSingleChanges(cluster, row)
  const secondChangesMs = await timeSingleChanges(cluster, { count: 100, gapMs: 2 })
  row.add('second change, 2 ms later (ms)', ...secondChangesMs)
  row.add('resident memory (MB)', largestResidentBytes() / 1e6)
  await measureIdle(cluster, row)
  if (!products[product]!.supportsBursts) return

  // Run the large bursts last, because some products lose changes during them.
  const bursts = new BurstWriter(cluster)
  await measureSmallBursts(bursts, row)
  await measureLargeBursts(bursts, row)
}

async function measureFailure(bench: Bench, row: Row, product: string): Promise<void> {
  await using cluster = new Cluster(bench, NamespaceHost.createMany(3), { product })
  await cluster.start()
  row.add('silent host detected (ms)', await timeFailure(cluster, 'isolate'))
}
