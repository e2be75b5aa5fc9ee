/** The table of all suites, and the small ones. */
import { setTimeout as sleep } from 'node:timers/promises'
import { asterisk } from './suites/asterisk.ts'
import { connection } from './suites/connection.ts'
import { convergence, cuts, packetLoss } from './suites/convergence.ts'
import { cost } from './suites/cost.ts'
import { healing } from './suites/healing.ts'
import { bulkImport } from './suites/import.ts'
import { lines } from './suites/lines.ts'
import { group, loss, restMs, storm, withNodes } from './harness/measures.ts'
import { memory } from './suites/memory.ts'
import { profile } from './suites/profile.ts'
import { real } from './suites/real.ts'
import { scale } from './suites/scale.ts'
import type { Suite } from './harness/suite.ts'
import { tcpLoss } from './suites/tcp-loss.ts'
import { versus } from './suites/versus.ts'

export const suites: Readonly<Record<string, Suite>> = {
  real,
  healing,
  connection,
  convergence,
  loss: packetLoss,
  cuts,
  'tcp-loss': tcpLoss,
  cost,
  versus,
  scale,
  lines,
  import: bulkImport,
  memory,
  asterisk,
  profile,

  throughput: {
    title: 'One node changes distinct keys as fast as it can, until all of 3 nodes show them',
    async run(bench) {
      await withNodes(bench, 3, async (cluster) => {
        let first = 0
        for (const changes of [1000, 20_000, 20_000, 20_000]) {
          bench.progress(`${group(changes)} changes`)
          bench.add(
            'changes per second',
            `${group(changes)} keys`,
            await storm(cluster, changes, first),
          )
          first += changes
        }
      })
    },
  },

  death: {
    title: 'From the failure of one of 3 nodes until the others have dropped its states',
    async run(bench) {
      await withNodes(bench, 3, async (cluster) => {
        for (const [row, isKilled, times] of [
          ['process killed', true, 3],
          ['network cable pulled', false, 2],
        ] as const) {
          for (let time = 0; time < times; time += 1) {
            bench.progress(row)
            bench.add('states dropped (ms)', row, await loss(cluster, isKilled))
            if (isKilled) await cluster.start([2])
            else cluster.hosts[2]!.plug(true)
            await cluster.meet()
            await sleep(restMs)
          }
        }
      })
    },
  },

  partition: {
    title:
      'A partition drops all packets of one of 3 nodes until both sides have declared each other dead, and both change keys. From its end until all show all changes',
    async run(bench) {
      await withNodes(bench, 3, async (cluster) => {
        const changes = 100
        // The result depends on where in an attempt to connect the partition ends. An attempt lasts
        // 1.5 s.
        for (let [keys, longerMs] = [0, 0]; longerMs < 1500; keys += 2 * changes, longerMs += 200) {
          bench.progress(`${changes} changes on each side`)
          cluster.hosts[2]!.plug(false)
          await Promise.all([
            cluster.expect('Node/2', undefined, [0, 1]),
            cluster.expect('Node/0', undefined, [2]),
            cluster.expect('Node/1', undefined, [2]),
          ])
          await cluster.hosts[0]!.tell({ do: 'write', changes, keys: changes, first: keys })
          await cluster.hosts[2]!.tell({
            do: 'write',
            changes,
            keys: changes,
            first: keys + changes,
          })
          await cluster.count(keys + changes)
          await sleep(longerMs)
          const at = cluster.hosts[2]!.plug(true)
          bench.add(
            'equal again (ms)',
            `${changes} changes on each side`,
            (await cluster.count(keys + 2 * changes)) - at,
          )
          await cluster.meet()
        }
      })
    },
  },

  join: {
    title: 'A new node joins two others, until it shows all their entries',
    async run(bench) {
      for (const keys of [10_000, 100_000]) {
        bench.progress(`${group(keys)} entries`)
        await withNodes(
          bench,
          3,
          async (cluster) => {
            await cluster.hosts[0]!.tell({ do: 'write', changes: keys, keys, first: 0 })
            await cluster.count(keys, [0, 1])
            for (let count = 0; count < 3; count += 1) {
              await sleep(restMs)
              const startedAt = await cluster.join(2)
              const [completeAt, contactAt] = await Promise.all([
                cluster.count(keys, [2]),
                cluster.expect('Contact', 'INUSE', [2]),
              ])
              bench.add(
                'from its first contact (ms)',
                `${group(keys)} entries`,
                completeAt - contactAt,
              )
              bench.add('from its start (ms)', `${group(keys)} entries`, completeAt - startedAt)
              cluster.hosts[2]!.kill()
            }
          },
          [0, 1],
        )
      }
    },
  },

  growth: {
    title: 'The heap that a node needs for the entries of another one, after a garbage collection',
    async run(bench) {
      for (const [changes, keys] of [
        [50_000, 50_000],
        [200_000, 100],
      ] as const) {
        bench.progress(`${group(changes)} changes of ${group(keys)} keys`)
        await withNodes(bench, 2, async (cluster) => {
          const [writer, reader] = cluster.hosts
          const { heapBytes: before } = await reader!.tell({ do: 'heap' })
          await writer!.tell({ do: 'write', changes, keys, first: 0 })
          await writer!.tell({ do: 'set', key: 'Last', value: 'BUSY' })
          await cluster.expect('Last', 'BUSY', [1])
          await sleep(3000)
          const { heapBytes: after } = await reader!.tell({ do: 'heap' })
          bench.add(
            'heap (MB)',
            `${group(changes)} changes of ${group(keys)} keys`,
            (after! - before!) / 1e6,
          )
        })
      }
    },
  },

  names: {
    title:
      'One of 3 nodes sets and deletes keys that never return. The largest heap of a node, after a garbage collection',
    async run(bench) {
      await withNodes(bench, 3, async (cluster) => {
        const [writer] = cluster.hosts
        const calls = 10_000
        let first = 0
        for (const names of [calls, 300_000]) {
          bench.progress(`${group(names)} keys`)
          for (; first < names; first += calls) await writer!.tell({ do: 'call', calls, first })
          await writer!.tell({ do: 'set', key: `After/${names}`, value: 'BUSY' })
          await cluster.expect(`After/${names}`, 'BUSY', [1, 2])
          await sleep(3000)
          const usages = await Promise.all(cluster.hosts.map((host) => host.tell({ do: 'heap' })))
          bench.add(
            'whole heap (MB)',
            `after ${group(names)} deleted keys`,
            Math.max(...usages.map(({ heapBytes }) => heapBytes!)) / 1e6,
          )
        }
      })
    },
  },
}
