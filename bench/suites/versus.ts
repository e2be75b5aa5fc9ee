/** Lampfield beside other products. */
import { setTimeout as sleep } from 'node:timers/promises'
import { Cluster } from '../harness/cluster.ts'
import { NamespaceHost } from '../harness/host.ts'
import { group, loss, restMs, singleChanges, storm, warmUp } from '../harness/measures.ts'
import { cpuMs, largestResidentBytes } from '../harness/processes.ts'
import { products } from '../products.ts'
import type { Bench, Suite } from '../harness/suite.ts'

/** So long a burst may take at most, and after so long no further one of its size begins. */
const burstMs = 10_000
/** The first bursts of each size compile the code. All together stay below the limit of entries. */
const sizes = [
  { changes: 300, warming: 40, measured: 30 },
  { changes: 20_000, warming: 2, measured: 7 },
]

export const versus: Suite = {
  title:
    'Three participants of each product, each on a host of its own. All keep states in memory only, and no writer waits for an acknowledgement: a change is complete when all show it',
  about: {
    encryption: (row) => productOf(row)?.encryption ?? '',
    'state kept by': (row) => productOf(row)?.keeper ?? '',
  },
  async run(bench) {
    for (const [name, product] of bench.products) {
      bench.progress(name)
      await withProduct(bench, name, async (cluster) => {
        await warmUp(cluster)
        bench.add('single change (ms)', name, ...(await singleChanges(cluster, 100)))
        bench.add('second change, 2 ms later (ms)', name, ...(await singleChanges(cluster, 100, 2)))
        bench.add('resident memory (MB)', name, largestResidentBytes() / 1e6)
        if (product.takesBursts) await bursts(bench, cluster, name)
      })
      if (!product.reportsDeath) continue
      bench.progress(`${name}, cable pulled`)
      await withProduct(bench, name, async (cluster) =>
        bench.add('silent host noticed (ms)', name, await loss(cluster, false)),
      )
    }
  },
}

/** The row of another checkout has its path in brackets. */
const productOf = (row: string) => products[row.replace(/ \(.*/, '')]

/**
 * Three participants of a product, and its server if it has one. A product that fails is left out
 * with the reason.
 */
async function withProduct(
  bench: Bench,
  name: string,
  measure: (cluster: Cluster) => Promise<void>,
): Promise<void> {
  const cluster = new Cluster(name, bench.lampfield, NamespaceHost.several(3), {
    hasServer: products[name]?.serve !== undefined,
  })
  try {
    await cluster.start()
    await sleep(restMs)
    await measure(cluster)
  } catch (error) {
    bench.leaveOut(name, (error as Error).message)
  }
  await cluster.stop()
}

/**
 * All products get the same bursts. Some lose changes of a large one, so the large ones come last.
 */
async function bursts(bench: Bench, cluster: Cluster, name: string): Promise<void> {
  let first = 0
  for (const { changes, warming, measured } of sizes) {
    const [size, endMs] = [`${group(changes)} at once`, performance.now() + burstMs]
    const samples: { perSecond: number; microseconds: number }[] = []
    for (
      ;
      samples.length < warming + measured && (samples.length < 3 || performance.now() < endMs);
      first += changes
    ) {
      await sleep(changes / 100 + 30)
      const beforeMs = cpuMs()
      const perSecond = await Promise.race([
        storm(cluster, changes, first),
        sleep(burstMs, undefined),
      ])
      if (perSecond === undefined) {
        return bench.leaveOut(
          `${name}, ${size}`,
          `not all participants showed all changes within ${burstMs / 1000} s`,
        )
      }
      samples.push({ perSecond, microseconds: (1000 * (cpuMs() - beforeMs)) / changes })
    }
    const warm = samples.slice(-Math.min(measured, samples.length - 1))
    if (changes < 1000) {
      bench.add(`${size} (ms)`, name, ...warm.map(({ perSecond }) => (1000 * changes) / perSecond))
    } else {
      bench.add(`changes per second, ${size}`, name, ...warm.map(({ perSecond }) => perSecond))
      bench.add(
        'processor time for one of these (µs)',
        name,
        ...warm.map(({ microseconds }) => microseconds),
      )
    }
  }
}
