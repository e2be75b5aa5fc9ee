/** Real nodes that start together, and what they need afterwards. */
import { setTimeout as sleep } from 'node:timers/promises'
import { Cluster } from '../harness/cluster.ts'
import { NamespaceHost } from '../harness/host.ts'
import type { Suite } from '../harness/suite.ts'

const idleMs = 5000

export const scale: Suite = {
  title:
    'Nodes start at the same moment on this machine, each with the addresses of those before it. Then each changes 10 keys at once, and then nothing changes',
  isCurve: true,
  async run(bench) {
    for (const count of [1, 3, 16, 30]) {
      const row = `${count} ${count === 1 ? 'node' : 'nodes'}`
      bench.progress(row)
      const [cluster, startedAt] = [
        new Cluster('Lampfield', bench.lampfield, NamespaceHost.several(count)),
        performance.now(),
      ]
      try {
        await cluster.start()
        const startMs = performance.now() - startedAt
        // Until all are connected directly, and V8 has ended the work that follows a start.
        await sleep(20_000)
        if (count > 1) {
          bench.add('start until all see all (s)', row, startMs / 1000)
          bench.add('suspicions', row, await cluster.total('suspicions'))
          bench.add(
            'handshakes beyond one for each pair',
            row,
            (await cluster.total('accepted')) - (count * (count - 1)) / 2,
          )
          for (let round = 0; round < 5; round += 1) {
            const write = (index: number) =>
              ({ do: 'write', changes: 10, keys: 10, first: 10 * (round * count + index) }) as const
            const equal = cluster.count(10 * count * (round + 1))
            const written = await Promise.all(
              cluster.hosts.map((host, index) => host.tell(write(index))),
            )
            bench.add(
              'until all are equal (ms)',
              row,
              (await equal) - Math.min(...written.map(({ at }) => at)),
            )
            await sleep(500)
          }
        }
        // V8 collects garbage some times in the first minutes. So each row has at least 5 samples.
        for (let samples = 0; samples < 5; samples += count) {
          const before = await cluster.usages()
          await sleep(idleMs)
          for (const [index, { at, cpuMs, sentBytes }] of (await cluster.usages()).entries()) {
            const ms = at - before[index]!.at
            bench.add(
              'idle: processor (% of a core)',
              row,
              ((cpuMs - before[index]!.cpuMs) / ms) * 100,
            )
            if (count > 1) {
              bench.add(
                'idle: sent by a node, with all headers (kbit/s)',
                row,
                (8 * (sentBytes - before[index]!.sentBytes)) / ms,
              )
            }
          }
        }
      } catch (error) {
        bench.leaveOut(row, (error as Error).message)
      }
      await cluster.stop()
    }
  },
}
