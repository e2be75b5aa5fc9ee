import { setTimeout as sleep } from 'node:timers/promises'
import { asterisk } from './asterisk.ts'
import { Cluster } from './cluster.ts'
import { products } from './products.ts'
import type { Bench, Suite } from './suite.ts'

const group = (count: number): string => count.toLocaleString('en')

/** Nodes start, and libp2p and gossipsub connect them, in the first moments. */
const restMs = 1000

/** `running` are the numbers of the nodes that start. Default: all. */
async function withNodes(
  bench: Bench,
  count: number,
  measure: (cluster: Cluster) => Promise<void>,
  running?: readonly number[],
): Promise<void> {
  const cluster = new Cluster('Lampfield', bench.lampfield, count)
  await cluster.start(running)
  await sleep(restMs)
  await measure(cluster)
  await cluster.stop()
}

/** From a change by one participant until all others show it. Slow products make fewer changes. */
async function singleChanges(cluster: Cluster, count: number): Promise<number[]> {
  const others = [...cluster.hosts.keys()].slice(1)
  await warmUp(cluster)
  let number = 0
  async function sample(countMax: number, limitMs: number): Promise<number[]> {
    const times: number[] = []
    for (const end = performance.now() + limitMs; times.length < countMax && performance.now() < end; number += 1) {
      const value = number % 2 === 0 ? 'INUSE' : 'NOT_INUSE'
      const seen = cluster.expect('Single', value, others)
      // All processes rest between two changes, as they do in a real cluster.
      await sleep(15)
      const { at } = await cluster.hosts[0]!.tell({ do: 'set', key: 'Single', value })
      times.push((await seen) - at)
    }
    return times
  }
  // A slow product still works on what it got before.
  await sample(30, 1000)
  return sample(count, 3000)
}

/**
 * V8 compiles the code of a change while it runs for the first 2,000 times. A server that works all day has that behind it, so each
 * product makes that many single changes before it is measured.
 */
async function warmUp(cluster: Cluster): Promise<void> {
  const changes = 2000
  await cluster.hosts[0]!.tell({ do: 'change', key: 'Single', changes, pauseMs: 4 })
}

/** Changes per second, from the first one until all participants show the last one. */
async function storm(cluster: Cluster, changes: number, first = 0): Promise<number> {
  const seen = cluster.count(first + changes)
  const { at } = await cluster.hosts[0]!.tell({ do: 'write', changes, keys: changes, first })
  return (changes / ((await seen) - at)) * 1000
}

/** So long a burst may take at most. */
const burstMs = 20_000

/** From the end of the last participant, or of its connection, until all others know. */
async function loss(cluster: Cluster, isKilled: boolean): Promise<number> {
  const last = cluster.hosts.length - 1
  const gone = cluster.expect(`Node/${last}`, undefined, [...cluster.hosts.keys()].slice(0, last))
  const at = isKilled ? cluster.hosts[last]!.kill() : cluster.hosts[last]!.plug(false)
  return (await gone) - at
}

export const suites: Readonly<Record<string, Suite>> = {
  asterisk,

  convergence: {
    title: 'From a single change until all other nodes show it',
    async run(bench) {
      for (const count of [3, 8]) {
        bench.progress(`${count} nodes`)
        await withNodes(bench, count, async (cluster) =>
          bench.add('single change (ms)', `${count} nodes`, ...(await singleChanges(cluster, 100))),
        )
      }
    },
  },

  throughput: {
    title: 'One node changes distinct keys as fast as it can, until all of 3 nodes show them',
    async run(bench) {
      await withNodes(bench, 3, async (cluster) => {
        let first = 0
        for (const changes of [1000, 20_000, 20_000, 20_000]) {
          bench.progress(`${group(changes)} changes`)
          bench.add('changes per second', `${group(changes)} keys`, await storm(cluster, changes, first))
          first += changes
        }
      })
    },
  },

  death: {
    title: 'From the end of one of 3 nodes until the others have dropped its states',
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
      'A cut separates one of 3 nodes until both sides have given each other up, and both change keys. From the end of the cut until all show all changes',
    async run(bench) {
      await withNodes(bench, 3, async (cluster) => {
        const changes = 100
        for (let keys = 0; keys < 3 * 2 * changes; keys += 2 * changes) {
          bench.progress(`${changes} changes on each side`)
          cluster.hosts[2]!.plug(false)
          await Promise.all([
            cluster.expect('Node/2', undefined, [0, 1]),
            cluster.expect('Node/0', undefined, [2]),
            cluster.expect('Node/1', undefined, [2]),
          ])
          await cluster.hosts[0]!.tell({ do: 'write', changes, keys: changes, first: keys })
          await cluster.hosts[2]!.tell({ do: 'write', changes, keys: changes, first: keys + changes })
          await cluster.count(keys + changes)
          const at = cluster.hosts[2]!.plug(true)
          bench.add('equal again (ms)', `${changes} changes on each side`, (await cluster.count(keys + 2 * changes)) - at)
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
              const [completeAt, contactAt] = await Promise.all([cluster.count(keys, [2]), cluster.expect('Contact', 'INUSE', [2])])
              bench.add('from its first contact (ms)', `${group(keys)} entries`, completeAt - contactAt)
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
          const { heapBytes: before } = await reader!.tell({ do: 'usage' })
          await writer!.tell({ do: 'write', changes, keys, first: 0 })
          await writer!.tell({ do: 'set', key: 'Last', value: 'BUSY' })
          await cluster.expect('Last', 'BUSY', [1])
          await sleep(3000)
          const { heapBytes: after } = await reader!.tell({ do: 'usage' })
          bench.add('heap (MB)', `${group(changes)} changes of ${group(keys)} keys`, (after! - before!) / 1e6)
        })
      }
    },
  },

  names: {
    title: 'One of 3 nodes sets and withdraws names that never return. The largest heap of a node, after a garbage collection',
    async run(bench) {
      await withNodes(bench, 3, async (cluster) => {
        const [writer] = cluster.hosts
        const calls = 10_000
        let first = 0
        for (const names of [calls, 1_000_000]) {
          bench.progress(`${group(names)} names`)
          for (; first < names; first += calls) await writer!.tell({ do: 'call', calls, first })
          await writer!.tell({ do: 'set', key: `After/${names}`, value: 'BUSY' })
          await cluster.expect(`After/${names}`, 'BUSY', [1, 2])
          await sleep(3000)
          const usages = await Promise.all(cluster.hosts.map((host) => host.tell({ do: 'usage' })))
          bench.add(
            'whole heap (MB)',
            `after ${group(names)} withdrawn names`,
            Math.max(...usages.map(({ heapBytes }) => heapBytes!)) / 1e6,
          )
        }
      })
    },
  },

  scale: {
    title: 'What a node needs while nothing changes, with all nodes on this machine',
    async run(bench) {
      for (const count of [3, 30]) {
        bench.progress(`${count} nodes start`)
        await withNodes(bench, count, async (cluster) => {
          bench.progress(`${count} nodes are idle`)
          await sleep(3000)
          const usages = () => Promise.all(cluster.hosts.map((host) => host.tell({ do: 'usage' })))
          const before = await usages()
          await sleep(4000)
          const after = await usages()
          for (const [index, { at, cpuMs, writtenBytes }] of after.entries()) {
            const ms = at - before[index]!.at
            bench.add('processor (% of a core)', `${count} nodes`, ((cpuMs! - before[index]!.cpuMs!) / ms) * 100)
            bench.add('traffic (bytes/s)', `${count} nodes`, ((writtenBytes! - before[index]!.writtenBytes!) / ms) * 1000)
          }
        })
      }
    },
  },

  versus: {
    title:
      'Three participants of each product, each on a host of its own. All keep states in memory only, and no writer waits for an acknowledgement: a change counts when all show it',
    about: {
      encryption: (row) => products[row]?.encryption ?? '',
      'state kept by': (row) => products[row]?.keeper ?? '',
    },
    async run(bench) {
      for (const [name, product] of bench.products) {
        bench.progress(name)
        await withProduct(bench, name, async (cluster) => {
          bench.add('single change (ms)', name, ...(await singleChanges(cluster, 100)))
          if (product.takesBursts) await bursts(bench, cluster, name)
        })
        if (!product.reportsDeath) continue
        bench.progress(`${name}, cable pulled`)
        await withProduct(bench, name, async (cluster) => bench.add('silent host noticed (ms)', name, await loss(cluster, false)))
      }
    },
  },
}

/** Three participants of a product, and its server if it has one. A product that fails is left out with the reason. */
async function withProduct(bench: Bench, name: string, measure: (cluster: Cluster) => Promise<void>): Promise<void> {
  const cluster = new Cluster(name, bench.lampfield, 3, products[name]?.serve !== undefined)
  try {
    await cluster.start()
    await sleep(restMs)
    await measure(cluster)
  } catch (error) {
    bench.leaveOut(name, (error as Error).message)
  }
  await cluster.stop()
}

/** All products get the same bursts. Some lose changes of a large one, so the large ones come last. */
async function bursts(bench: Bench, cluster: Cluster, name: string): Promise<void> {
  let first = 0
  for (const changes of [300, 20_000]) {
    const size = `${group(changes)} at once`
    const results: number[] = []
    for (let round = 0; round < 3; round += 1) {
      const perSecond = await Promise.race([storm(cluster, changes, first), sleep(burstMs, undefined)])
      if (perSecond === undefined) {
        return bench.leaveOut(`${name}, ${size}`, `not all participants showed all changes within ${burstMs / 1000} s`)
      }
      results.push(perSecond)
      first += changes
    }
    bench.add(`changes per second, ${size}`, name, ...results)
  }
}
