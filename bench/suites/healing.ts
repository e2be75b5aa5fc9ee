/** The keys that differ between real nodes over time, through a partition and its healing. */
import { setTimeout as sleep } from 'node:timers/promises'
import { Cluster } from '../harness/cluster.ts'
import { LoopbackHost } from '../harness/host.ts'
import { restMs } from '../harness/measures.ts'
import type { Suite } from '../harness/suite.ts'
import { timelineOf, type Moment } from '../report/timeline.ts'
import type { Sighting } from '../harness/worker.ts'

const nodes = 3
const keysEach = 100
/** Longer than a change takes, so that connected nodes are equal between two changes. */
const changeIntervalMs = 100
/** The plot omits `warming`, in which a new neighbour can still have the timeout of a far one. */
const phasesMs = { warming: 4000, before: 2000, dropped: 2000, after: 2000 }

export const healing: Suite = {
  title: `Each of ${nodes} processes has ${keysEach} keys, and changes one every ${changeIntervalMs} ms. A partition isolates one process until ${phasesMs.dropped / 1000} s after both sides have dropped each other's states`,
  network: 'loopback',
  async run(bench) {
    const row = 'a partition'
    bench.progress(row)
    const hosts = await Promise.all(Array.from({ length: nodes }, () => LoopbackHost.open()))
    const cluster = new Cluster('Lampfield', bench.lampfield, hosts)
    await cluster.start()
    for (const host of hosts) await host.tell({ do: 'record' })
    await cluster.fill(0, keysEach)
    await cluster.agree(0, nodes * keysEach)

    const timer = keepChanging(hosts)
    await sleep(phasesMs.warming + phasesMs.before)
    const cutAt = hosts[0]!.plug(false)
    await Promise.all([
      cluster.expect('Node/0', undefined, [1, 2]),
      cluster.expect('Node/1', undefined, [0]),
      cluster.expect('Node/2', undefined, [0]),
    ])
    await sleep(phasesMs.dropped)
    const healedAt = hosts[0]!.plug(true)
    await cluster.meet()
    await sleep(phasesMs.after)
    clearInterval(timer)
    await sleep(restMs)

    const answers = await Promise.all(hosts.map((host) => host.tell({ do: 'record' })))
    await cluster.stop()

    const startAt = cutAt - phasesMs.before
    const moments = differencesOf(answers.map(({ sightings }) => sightings!))
    const equalAt = moments.find(({ at, keys }) => at > healedAt && keys === 0)?.at
    if (equalAt === undefined) throw new Error('the nodes still differed after the last change')

    const shown = moments.filter(({ at }) => at >= startAt)
    bench.add('most keys that differ', row, Math.max(...shown.map(({ keys }) => keys)))
    bench.add('equal again after its end (ms)', row, equalAt - healedAt)
    const title = `Keys that differ between ${nodes} real nodes, while each changes ${1000 / changeIntervalMs} keys a second`
    bench.draw(timelineOf(title, shown, { startAt, cutAt, healedAt, equalAt }))
  },
}

/** Each host changes its keys in turn, until the timer is cleared. */
function keepChanging(hosts: readonly LoopbackHost[]): NodeJS.Timeout {
  let changes = 0
  return setInterval(() => {
    const round = 1 + Math.floor(changes / keysEach)
    for (const [number, host] of hosts.entries()) {
      const first = number * keysEach + (changes % keysEach)
      void host.tell({ do: 'fill', round, keys: 1, first })
    }
    changes += 1
  }, changeIntervalMs)
}

/** After each change on any node, the number of keys for which not all nodes show the same. */
export function differencesOf(sightingsByNode: readonly (readonly Sighting[])[]): Moment[] {
  const states = sightingsByNode.map(() => new Map<string, string | undefined>())
  const sightings = sightingsByNode
    .flatMap((ofNode, node) => ofNode.map((sighting) => ({ ...sighting, state: states[node]! })))
    .sort((a, b) => a.at - b.at)

  const differing = new Set<string>()
  return sightings.map(({ at, key, value, state }) => {
    state.set(key, value)
    if (states.every((other) => other.get(key) === value)) differing.delete(key)
    else differing.add(key)
    return { at, keys: differing.size }
  })
}
