import { Cluster } from '../../harness/cluster.ts'
import { timePartitions } from '../../harness/measures.ts'
import { NamespaceHost } from '../../harness/namespace-host.ts'
import type { Suite } from '../../harness/suite.ts'

const keys = 100

export const partition: Suite = {
  question: 'How fast do real nodes converge after a partition in which both sides wrote?',
  title:
    'A network partition drops all packets of one of 3 nodes until both sides have declared each other dead, and both change keys. Times are from its end',
  network: 'namespaces',

  async run(bench) {
    const row = bench.beginRow(`${keys} changes on each side`)
    await using cluster = new Cluster(bench, NamespaceHost.createMany(3))
    await cluster.start()

    row.add('time to converge (ms)', ...(await timePartitions(cluster, { count: 8, keys })))
  },
}
