/** The measurements that several suites make on running participants. */
import { setTimeout as sleep } from 'node:timers/promises'
import { Cluster } from './cluster.ts'
import { NamespaceHost } from './host.ts'
import type { Bench } from './suite.ts'

export const group = (count: number): string => count.toLocaleString('en')

/** Nodes start, and libp2p and gossipsub connect them, in the first moments. */
export const restMs = 1000

/** `running` are the numbers of the nodes that start. Default: all. */
export async function withNodes(
  bench: Bench,
  count: number,
  measure: (cluster: Cluster) => Promise<void>,
  running?: readonly number[],
): Promise<void> {
  const cluster = new Cluster('Lampfield', bench.lampfield, NamespaceHost.several(count))
  await cluster.start(running)
  await sleep(restMs)
  await measure(cluster)
  await cluster.stop()
}

/**
 * From a change by one participant until all others show it. With `afterMs`, another change was
 * made so long before. Slow products make fewer changes.
 */
export async function singleChanges(
  cluster: Cluster,
  count: number,
  afterMs?: number,
): Promise<number[]> {
  const others = [...cluster.hosts.keys()].slice(1)
  let number = 0
  async function sample(countMax: number, limitMs: number): Promise<number[]> {
    const times: number[] = []
    for (
      const end = performance.now() + limitMs;
      times.length < countMax && performance.now() < end;
      number += 1
    ) {
      const [key, value] = [`Single${afterMs ?? ''}`, number % 2 === 0 ? 'INUSE' : 'NOT_INUSE']
      const seen = cluster.expect(key, value, others)
      // All processes rest between two changes, as they do in a real cluster.
      await sleep(25)
      const { at } = await cluster.hosts[0]!.tell(
        afterMs === undefined ? { do: 'set', key, value } : { do: 'second', key, value, afterMs },
      )
      times.push((await seen) - at)
    }
    return times
  }
  // A slow product still works on what it got before.
  await sample(30, 1000)
  return sample(count, 4000)
}

/**
 * V8 compiles the code of a change while it runs for the first 2,000 times. A server that works all
 * day has that behind it, so each product makes that many single changes before it is measured.
 */
export async function warmUp(cluster: Cluster): Promise<void> {
  const changes = 2000
  await cluster.hosts[0]!.tell({ do: 'change', key: 'Warm', changes, pauseMs: 4 })
}

/**
 * All participants change so many keys at the same moment. From then until each shows all changes.
 */
export async function changeAll(cluster: Cluster, round: number, keys: number): Promise<number> {
  const [agreedAt, at] = await Promise.all([
    cluster.agree(round, keys * cluster.hosts.length),
    cluster.fill(round, keys),
  ])
  return agreedAt - at
}

/** Changes per second, from the first one until all participants show the last one. */
export async function storm(cluster: Cluster, changes: number, first = 0): Promise<number> {
  const seen = cluster.count(first + changes)
  const { at } = await cluster.hosts[0]!.tell({ do: 'write', changes, keys: changes, first })
  return (changes / ((await seen) - at)) * 1000
}

/** From the end of the last participant, or of its connection, until all others know. */
export async function loss(cluster: Cluster, isKilled: boolean): Promise<number> {
  const last = cluster.hosts.length - 1
  const gone = cluster.expect(`Node/${last}`, undefined, [...cluster.hosts.keys()].slice(0, last))
  const at = isKilled ? cluster.hosts[last]!.kill() : cluster.hosts[last]!.plug(false)
  return (await gone) - at
}
