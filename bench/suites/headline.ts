/** The figures of README.md. One round of `versus` depends too much on the moment. */
import { Cluster } from '../harness/cluster.ts'
import { measureLargeBursts, measureSingleChanges } from '../harness/comparison.ts'
import { Bursts } from '../harness/measures.ts'
import { NamespaceHost } from '../harness/namespace-host.ts'
import type { Suite } from '../harness/suite.ts'

const rounds = 3

export const headline: Suite = {
  title: `Three participants of each product, each on its own host. The products take turns for ${rounds} rounds, each with new processes`,
  network: 'namespaces',
  products: ['Lampfield daemon', 'Lampfield', 'corosync'],

  async run(bench) {
    for (let round = 0; round < rounds; round += 1) {
      for (const product of bench.products.keys()) {
        const row = bench.begin(product)
        await using cluster = new Cluster(bench, NamespaceHost.several(3), { product })
        await cluster.start()

        await measureSingleChanges(cluster, row)
        await measureLargeBursts(new Bursts(cluster), row)
      }
    }
  },
}
