import { setTimeout as sleep } from 'node:timers/promises'
import { Cluster, settleMs } from '../../harness/cluster.ts'
import { timeFailure } from '../../harness/measures.ts'
import { NamespaceHost } from '../../harness/namespace-host.ts'
import type { Suite } from '../../harness/suite.ts'

const measure = 'states dropped (ms)'

export const death: Suite = {
  question: 'How fast does a cluster detect a killed process or a pulled cable?',
  title: 'From the failure of one of 3 nodes until the others have dropped its states',
  network: 'namespaces',

  async run(bench) {
    await using cluster = new Cluster(bench, NamespaceHost.createMany(3))
    await cluster.start()

    const killed = bench.beginRow('process killed')
    for (let round = 0; round < 3; round += 1) {
      killed.add(measure, await timeFailure(cluster, 'kill'))
      await cluster.start([cluster.last])
    }

    const isolated = bench.beginRow('network cable pulled')
    for (let round = 0; round < 2; round += 1) {
      isolated.add(measure, await timeFailure(cluster, 'isolate'))
      cluster.last.reconnect()
      await cluster.exchangePresence()
      await sleep(settleMs)
    }
  },
}
