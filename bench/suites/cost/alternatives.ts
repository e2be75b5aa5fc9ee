import { Cluster } from '../../harness/cluster.ts'
import {
  defaultParticipants,
  measureIdle,
  measureLargeBursts,
  measureSilentHosts,
  measureSingleChanges,
  measureSmallBursts,
  warmUp,
} from '../../harness/comparison.ts'
import { assertFitsMachine, BurstWriter, timeSingleChanges } from '../../harness/measures.ts'
import { NamespaceHost } from '../../harness/namespace-host.ts'
import { largestResidentBytes } from '../../harness/processes.ts'
import type { Bench, Row, Experiment, Sizes } from '../../harness/experiment.ts'
import { products } from '../../products.ts'
import { failures } from '../recovery/failures.ts'

const nodeCountOf = ({ nodes }: Sizes): number => nodes?.[0] ?? defaultParticipants

export const alternatives: Experiment = {
  title: (sizes) =>
    `${nodeCountOf(sizes)} participants of each product, each on its own host. All hold states in memory only, and no writer waits for an acknowledgement: a change is complete when all show it`,
  network: 'namespaces',
  flags: ['nodes', 'faults'],
  products: Object.keys(products),
  publishedProducts: [
    'Lampfield daemon',
    'Lampfield',
    'corosync',
    'corosync, many changes in a message',
    'Serf',
    'y-websocket',
    'automerge-repo',
    'NATS JetStream',
    'Redis',
  ],
  notes: {
    encryption: (name) => products[name]!.encryption,
    'state stored by': (name) => products[name]!.storedBy,
  },

  async run(bench) {
    const count = nodeCountOf(bench.sizes)
    assertFitsMachine(count)

    const versions = [...bench.products.values()].flatMap(
      (product) => product.describeVersion?.() ?? [],
    )
    if (versions.length > 0) bench.remark(`Versions: ${[...new Set(versions)].join(', ')}.`)

    for (const [name, { reportsFailure }] of bench.products) {
      const row = bench.beginRow(name)
      await row.attempt(() => measureChanges(bench, row, name))
      if (reportsFailure && !isPublishedElsewhere(bench, name)) {
        await row.attempt(() => measureSilentHosts(bench, row, name, count))
      }
    }
  },
}

/** The published table omits the figures that the table of `failures` already has. */
function isPublishedElsewhere({ sizes }: Bench, product: string): boolean {
  return sizes.isPublished === true && failures.products!.includes(product)
}

async function measureChanges(bench: Bench, row: Row, product: string): Promise<void> {
  await using cluster = new Cluster(bench, NamespaceHost.createMany(nodeCountOf(bench.sizes)), {
    product,
  })
  await cluster.start()

  await warmUp(cluster)
  if (!isPublishedElsewhere(bench, product)) await measureSingleChanges(cluster, row)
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
