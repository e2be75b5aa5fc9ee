import { setTimeout as sleep } from 'node:timers/promises'
import { Cluster } from '../../harness/cluster.ts'
import { BurstWriter, collectSamples } from '../../harness/measures.ts'
import { NamespaceHost } from '../../harness/namespace-host.ts'
import { range } from '../../harness/numbers.ts'
import { usageDuring, subtractIdle, type ResourceUsage } from '../../harness/resource-usage.ts'
import {
  formatCount,
  type Bench,
  type Row,
  type Sizes,
  type Experiment,
} from '../../harness/experiment.ts'
import { now } from '../../harness/time.ts'

const products = ['Lampfield', 'bare gossipsub']
/**
 * Largest cluster that this experiment runs. A larger `--nodes` value is assumed to be meant for another
 * suite, and the default sizes are used instead.
 */
const maxProcesses = 30
/**
 * Time to wait before measuring idle cost, so that V8 has finished most of its background work
 * after startup.
 */
const warmUpMs = 8000
/**
 * Idle cost is sampled several times, because V8 runs a few garbage collections in the first
 * minutes that would distort a single sample.
 */
const idle = { samples: 5, eachMs: 2000 }
/**
 * A start keeps all cores busy, so its time follows the speed of the machine, which can halve for
 * minutes if it is virtual. One start alone would not show that spread.
 */
const publishedStarts = 3
const changes = { warmUps: 200, measured: 100 }

/** The columns that the suite `large-clusters` has too. */
export const costColumns = {
  start: 'start until all are connected (s)',
  startCpu: 'processor time for the start (s)',
  idleCpu: 'idle: processor (% of a core)',
  changeCpu: 'processor for a change (µs)',
} as const

function nodeCountsOf({ nodes, isPublished }: Sizes): readonly number[] {
  if (nodes !== undefined && Math.max(...nodes) <= maxProcesses) return nodes
  return isPublished ? [16] : [1, 3, 16, maxProcesses]
}

function rowName(count: number, product: string): string {
  const nodes = formatCount(count, 'node')
  return product === 'Lampfield' ? nodes : `${nodes}, ${product}`
}

export const simultaneousStart: Experiment = {
  title:
    'Processes start at the same moment on this machine, each with the addresses of those before it. Costs are for one node',
  network: 'namespaces',
  flags: ['nodes'],
  products,

  plan(sizes) {
    const counts = nodeCountsOf(sizes)
    const rows = counts.flatMap((count) => products.map((product) => rowName(count, product)))
    return { rows, nodesMax: Math.max(...counts) }
  },

  async run(bench) {
    // Fall back to Lampfield if `--product` names only products that belong to other suites.
    const productNames = bench.products.size > 0 ? [...bench.products.keys()] : ['Lampfield']

    const { nodes = [] } = bench.sizes
    if (nodes.some((count) => count > maxProcesses)) {
      bench.leaveOut('the sizes in --nodes', `this experiment runs at most ${maxProcesses} nodes`)
    }

    for (const count of nodeCountsOf(bench.sizes)) {
      // The products take turns, so that a slow period of the machine affects both.
      for (const _ of range(bench.sizes.isPublished === true ? publishedStarts : 1)) {
        for (const product of productNames) {
          const row = bench.beginRow(rowName(count, product))
          await row.attempt(() => measureCluster(bench, row, product, count))
        }
      }
    }
  },
}

export async function measureCluster(
  bench: Bench,
  row: Pick<Row, 'add'>,
  product: string,
  count: number,
): Promise<void> {
  await using cluster = new Cluster(bench, NamespaceHost.createMany(count), { product })

  const startedAt = now()
  await Promise.all(cluster.hosts.map((host) => cluster.join(host)))
  await cluster.untilFullMesh()
  row.add(costColumns.start, (now() - startedAt) / 1000)
  row.add(costColumns.startCpu, (await cluster.total('cpuMs')) / count / 1000)

  await sleep(warmUpMs)
  const idleSamples = await collectSamples(
    () => usageDuring(cluster, count, () => sleep(idle.eachMs)),
    {
      count: idle.samples,
    },
  )
  for (const { cpuMs, bytes, elapsedMs } of idleSamples) {
    row.add(costColumns.idleCpu, (100 * cpuMs) / elapsedMs)
    row.add('idle: sent (kbit/s)', (8 * bytes) / elapsedMs)
  }
  if (product !== 'Lampfield' || count === 1) return

  const pairs = (count * (count - 1)) / 2
  row.add('suspicions', await cluster.total('suspicions'))
  // The kernel counts an answered port probe like a connection with a handshake.
  row.add('extra TCP connections', (await cluster.total('acceptedConnections')) - pairs)

  const quietest = idleSamples.reduce((least, idleUsage) =>
    idleUsage.cpuMs < least.cpuMs ? idleUsage : least,
  )
  await measureChanges(cluster, row, quietest)
}

/**
 * Measures the CPU time and traffic per change. Each change waits for the previous one to arrive,
 * so that changes are not batched into one message.
 */
async function measureChanges(
  cluster: Cluster,
  row: Pick<Row, 'add'>,
  idleUsage: ResourceUsage,
): Promise<void> {
  const bursts = new BurstWriter(cluster)
  await collectSamples(() => bursts.time(1), { count: changes.warmUps })

  const busy = await usageDuring(cluster, cluster.hosts.length, async () => {
    await collectSamples(() => bursts.time(1), { count: changes.measured })
  })
  const { bytes, cpuMs } = subtractIdle(busy, idleUsage)
  row.add(costColumns.changeCpu, (1000 * cpuMs) / changes.measured)
  row.add('sent for a change (bytes)', bytes / changes.measured)
}
