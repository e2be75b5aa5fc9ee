/**
 * How long real nodes take to converge after each kind of event. They run on the loopback
 * interface, so this needs only Node.js.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { Cluster } from '../harness/cluster.ts'
import { LoopbackHost } from '../harness/host.ts'
import { changeAll, group, restMs, singleChanges } from '../harness/measures.ts'
import type { Question, Suite } from '../harness/suite.ts'

/** Each node is a process. More of them would measure how the machine shares its cores. */
const nodesMax = 16
const measure = 'time to converge (ms)'
const rows = {
  single: 'a single change',
  burst: 'a burst',
  partition: 'after a partition',
  crash: 'after a crash',
  join: 'a node joins',
}

const sizesOf = ({ nodes, keys = 1000 }: Question) => ({ count: nodes?.[0] ?? 3, keys })

export const real: Suite = {
  title(question) {
    const { count, keys } = sizesOf(question)
    return `${count} processes without packet loss, each with ${group(keys)} keys. In a burst, and during a partition, each changes all its keys`
  },
  network: 'loopback',
  rows: () => Object.values(rows),
  async run(bench) {
    const { count, keys } = sizesOf(bench.question)
    if (count > nodesMax) {
      return bench.leaveOut('real', `it runs at most ${nodesMax} nodes: --only cost runs more`)
    }
    bench.progress(rows.single)
    const hosts = await Promise.all(Array.from({ length: count }, () => LoopbackHost.open()))
    const cluster = new Cluster('Lampfield', bench.lampfield, hosts)
    const [last, others] = [count - 1, [...hosts.keys()].slice(0, -1)]
    await cluster.start()
    await sleep(restMs)
    bench.add(measure, rows.single, ...(await singleChanges(cluster, 50)))

    bench.progress(rows.burst)
    let round = 0
    // The first one creates the keys, and V8 compiles the code.
    await changeAll(cluster, round, keys)
    while (round < 7) {
      await sleep(100)
      bench.add(measure, rows.burst, await changeAll(cluster, (round += 1), keys))
    }

    bench.progress(rows.partition)
    const eachSideAgrees = (): Promise<unknown> =>
      Promise.all([cluster.agree(round, last * keys, others), cluster.agree(round, keys, [last])])
    // Nodes dial a lost member once a second, so the result depends on when the partition ends.
    for (const longerMs of [0, 333, 667]) {
      hosts[last]!.plug(false)
      await eachSideAgrees()
      await cluster.fill((round += 1), keys)
      await eachSideAgrees()
      await sleep(longerMs)
      const [agreed, at] = [cluster.agree(round, count * keys), hosts[last]!.plug(true)]
      bench.add(measure, rows.partition, (await agreed) - at)
    }

    // Each crash needs a join before the next one, so both rows come from one loop.
    bench.progress(rows.crash)
    const joinsMs: number[] = []
    while (joinsMs.length < 3) {
      await sleep(restMs / 2)
      const [dropped, killedAt] = [cluster.agree(round, last * keys, others), hosts[last]!.kill()]
      bench.add(measure, rows.crash, (await dropped) - killedAt)
      const startedAt = await cluster.join(last)
      const [agreedAt] = await Promise.all([
        cluster.agree(round, count * keys),
        cluster.fill(round, keys, [last]),
      ])
      joinsMs.push(agreedAt - startedAt)
    }
    bench.progress(rows.join)
    bench.add(measure, rows.join, ...joinsMs)
    await cluster.stop()
  },
}
