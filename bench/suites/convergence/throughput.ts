import { Cluster } from '../../harness/cluster.ts'
import { BurstWriter } from '../../harness/measures.ts'
import { NamespaceHost } from '../../harness/namespace-host.ts'
import { formatCount, type Suite } from '../../harness/suite.ts'

export const throughput: Suite = {
  question: 'How many changes a second can one node replicate?',
  title: 'One node changes distinct keys as fast as it can, until all of 3 nodes show them',
  network: 'namespaces',

  async run(bench) {
    await using cluster = new Cluster(bench, NamespaceHost.createMany(3))
    await cluster.start()

    const bursts = new BurstWriter(cluster)
    for (const keys of [1000, 20_000, 20_000, 20_000]) {
      const row = bench.beginRow(formatCount(keys, 'key'))
      row.add('changes per second', (1000 * keys) / (await bursts.time(keys)))
    }
  },
}
