import { setTimeout as sleep } from 'node:timers/promises'
import { Cluster } from '../harness/cluster.ts'
import { NamespaceHost } from '../harness/namespace-host.ts'
import type { Suite } from '../harness/suite.ts'

const keys = 100
/** Healing depends on when the partition ends within a dial, which lasts this long. */
const dialMs = 1500

export const partition: Suite = {
  title:
    'A network partition drops all packets of one of 3 nodes until both sides have declared each other dead, and both change keys. Times are from its end',
  network: 'namespaces',

  async run(bench) {
    const row = bench.begin(`${keys} changes on each side`)
    await using cluster = new Cluster(bench, NamespaceHost.several(3))
    await cluster.start()

    let written = 0
    for (let delayMs = 0; delayMs < dialMs; delayMs += 200) {
      cluster.last.isolate()
      await cluster.untilSplit(cluster.last)

      await cluster.first.call('writeBurst', { first: written, keys })
      await cluster.last.call('writeBurst', { first: written + keys, keys })
      await cluster.untilBurst(written + keys)
      written += 2 * keys
      await sleep(delayMs)

      const healedAt = cluster.last.reconnect()
      row.add('time to converge (ms)', (await cluster.untilBurst(written)) - healedAt)
      await cluster.meet()
    }
  },
}
