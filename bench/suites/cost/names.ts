import { setTimeout as sleep } from 'node:timers/promises'
import { Cluster } from '../../harness/cluster.ts'
import { NamespaceHost } from '../../harness/namespace-host.ts'
import { formatCount, type Suite } from '../../harness/suite.ts'

const keysPerCommand = 10_000
const compactionMs = 3000

export const names: Suite = {
  question: 'Does the heap stay bounded when many keys are set and then deleted?',
  title:
    'One of 3 nodes sets and deletes keys that never return. The largest heap of a node, after a garbage collection',
  network: 'namespaces',

  async run(bench) {
    await using cluster = new Cluster(bench, NamespaceHost.createMany(3))
    await cluster.start()

    let deleted = 0
    for (const total of [10_000, 300_000]) {
      const row = bench.beginRow(`after ${formatCount(total, 'deleted key')}`)
      while (deleted < total) {
        await cluster.first.call('writeTransient', { first: deleted, keys: keysPerCommand })
        deleted += keysPerCommand
      }

      await cluster.first.call('set', `After/${total}`, 'BUSY')
      await cluster.untilValue(`After/${total}`, 'BUSY')
      await sleep(compactionMs)

      const heaps = await Promise.all(cluster.hosts.map((host) => host.call('heapBytes')))
      row.add('whole heap (MB)', Math.max(...heaps) / 1e6)
    }
  },
}
