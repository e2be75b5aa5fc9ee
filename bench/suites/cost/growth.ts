import { setTimeout as sleep } from 'node:timers/promises'
import { Cluster } from '../../harness/cluster.ts'
import { NamespaceHost } from '../../harness/namespace-host.ts'
import { formatCount, type Suite } from '../../harness/suite.ts'

const workloads = [
  { changes: 50_000, keys: 50_000 },
  { changes: 200_000, keys: 100 },
]
const compactionMs = 3000

export const growth: Suite = {
  question: "How much heap does a node need for another node's entries?",
  title: 'The heap that a node needs for the entries of another one, after a garbage collection',
  network: 'namespaces',

  async run(bench) {
    for (const { changes, keys } of workloads) {
      const row = bench.beginRow(`${formatCount(changes, 'change')} of ${formatCount(keys, 'key')}`)
      await using cluster = new Cluster(bench, NamespaceHost.createMany(2))
      const { first: writer, last: reader } = cluster
      await cluster.start()
      const bytesBefore = await reader.call('heapBytes')

      await writer.call('writeBurst', { first: 0, keys }, changes)
      await writer.call('set', 'Last', 'BUSY')
      await cluster.untilValue('Last', 'BUSY')
      await sleep(compactionMs)

      row.add('heap (MB)', ((await reader.call('heapBytes')) - bytesBefore) / 1e6)
    }
  },
}
