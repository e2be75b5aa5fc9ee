/** Real nodes that start together, and what they need afterwards. */
import { setTimeout as sleep } from 'node:timers/promises'
import { Cluster } from '../harness/cluster.ts'
import { timeRound } from '../harness/measures.ts'
import { NamespaceHost } from '../harness/namespace-host.ts'
import { range } from '../harness/numbers.ts'
import { counted, type Row, type Suite } from '../harness/suite.ts'
import { now } from '../harness/time.ts'

const keys = 10
/** By then V8 has done the work that follows a start. */
const calmMs = 20_000
const idleMs = 5000
/** V8 collects garbage a few times in the first minutes, so one idle sample is not enough. */
const samples = 5

export const scale: Suite = {
  title: `Nodes start at the same moment on this machine, each with the addresses of those before it. Then each changes ${keys} keys at once, and then nothing changes`,
  network: 'namespaces',
  axis: { label: 'nodes', scale: 'linear' },

  async run(bench) {
    for (const count of [1, 3, 16, 30]) {
      const row = bench.begin(counted(count, 'node'))
      await using cluster = new Cluster(bench, NamespaceHost.several(count))

      await row.attempt(async () => {
        const startedAt = now()
        const metAt = await cluster.start()
        await cluster.completeMesh()
        await sleep(calmMs)

        if (count > 1) {
          row.add('start until all see all (s)', (metAt - startedAt) / 1000)
          await measureConnected(cluster, row)
        }
        for (let taken = 0; taken < samples; taken += count) await measureIdle(cluster, row)
      })
    }
  },
}

async function measureConnected(cluster: Cluster, row: Row): Promise<void> {
  const count = cluster.hosts.length
  const pairs = (count * (count - 1)) / 2
  row.add('suspicions', await cluster.total('suspicions'))
  row.add('redundant handshakes', (await cluster.total('acceptedConnections')) - pairs)

  for (const round of range(samples)) {
    row.add('time to converge (ms)', await timeRound(cluster, round, keys))
    await sleep(500)
  }
}

/** Adds a sample for each node. */
async function measureIdle(cluster: Cluster, row: Row): Promise<void> {
  const earlier = await cluster.usages()
  await sleep(idleMs)
  const later = await cluster.usages()

  for (const [index, after] of later.entries()) {
    const before = earlier[index]!
    const elapsedMs = after.at - before.at
    row.add('idle: processor (% of a core)', (100 * (after.cpuMs - before.cpuMs)) / elapsedMs)
    if (later.length > 1) {
      row.add('idle: sent (kbit/s)', (8 * (after.sentBytes - before.sentBytes)) / elapsedMs)
    }
  }
}
