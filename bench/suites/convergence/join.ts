import { setTimeout as sleep } from 'node:timers/promises'
import { Cluster, settleMs } from '../../harness/cluster.ts'
import { NamespaceHost } from '../../harness/namespace-host.ts'
import { formatCount, type Suite } from '../../harness/suite.ts'

export const join: Suite = {
  question: 'How long does a new node take to fetch a large state?',
  title: 'A new node joins two others, until it shows all their keys',
  network: 'namespaces',

  async run(bench) {
    for (const keys of [10_000, 100_000]) {
      const row = bench.beginRow(formatCount(keys, 'key'))
      await using cluster = new Cluster(bench, NamespaceHost.createMany(3))
      await cluster.start(cluster.hosts.slice(0, -1))
      await cluster.first.call('writeBurst', { first: 0, keys })
      await cluster.untilBurst(keys)

      const newcomer = cluster.last
      for (let round = 0; round < 3; round += 1) {
        await sleep(settleMs)
        const startedAt = await cluster.join(newcomer)
        const completeAt = await cluster.untilBurst(keys, [newcomer])
        const contactAt = await cluster.untilValue('Contact', 'INUSE', [newcomer])
        newcomer.kill()

        row.add('from its first contact (ms)', completeAt - contactAt)
        row.add('from its start (ms)', completeAt - startedAt)
      }
    }
  },
}
