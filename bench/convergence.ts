/** How long nodes take to become equal, and how many bytes they receive for it. These suites run in virtual time, so they show the protocol and not the machine. */
import type { VirtualCluster } from 'lampfield/testing'
import type { Built } from './cluster.ts'
import type { Bench, Suite } from './suite.ts'

const keysPerNode = 10

async function startCluster(bench: Bench, count: number): Promise<VirtualCluster> {
  const cluster = new ((await import(bench.lampfield)) as Built).VirtualCluster({ seed: 1 })
  await cluster.add(count)
  await cluster.settle(60_000)
  await cluster.pass(5000)
  return cluster
}

/** Each node gives all its keys the state of this round. */
function change({ servers }: VirtualCluster, round: number): void {
  for (const { node, name } of servers)
    for (let key = 0; key < keysPerNode; key += 1) void node.set('device_state', `${name}/${key}`, round % 2 === 0 ? 'INUSE' : 'RINGING')
}

/** Adds the time from now until all nodes show what all have set, and the bytes of this time. */
async function measure(bench: Bench, cluster: VirtualCluster, row: string): Promise<void> {
  const nodes = cluster.servers.map(({ node }) => node)
  const bytes = (): number => nodes.reduce((sum, node) => sum + node.stats()['bytes_in']!, 0)
  const wanted = cluster.servers.flatMap(({ node, name }) => node.list('device_state', `${name}/*`))
  const before = bytes()
  let behind = nodes
  const areEqual = (): boolean =>
    (behind = behind.filter((node) => wanted.some(({ key, value }) => node.get('device_state', key) !== value))).length === 0
  const ms = await cluster.until(areEqual, 120_000, 0.5)
  if (ms === undefined) return bench.leaveOut(row, 'the nodes were not equal within 120 s')
  bench.add('until all are equal (ms)', row, ms)
  bench.add('received by each node meanwhile (kB)', row, (bytes() - before) / nodes.length / 1000)
}

async function rounds(bench: Bench, cluster: VirtualCluster, row: string, count: number): Promise<void> {
  bench.progress(row)
  for (let round = 0; round < count; round += 1) {
    change(cluster, round)
    await measure(bench, cluster, row)
    await cluster.pass(1000 + 1000 * cluster.random())
  }
}

export const convergence: Suite = {
  title: `Each node changes ${keysPerNode} keys at the same moment, in virtual time. A message takes 0.2 to 2.2 ms, and work takes no time`,
  isCurve: true,
  async run(bench) {
    for (const count of [3, 10, 30, 100, 200]) await rounds(bench, await startCluster(bench, count), `${count} nodes`, count > 30 ? 1 : 9)
  },
}

export const packetLoss: Suite = {
  title: 'The same with 10 nodes on a network that loses packets. A gossip message is lost with its packet, which TCP would send again',
  isCurve: true,
  async run(bench) {
    for (const percent of [0, 0.2, 1, 2, 5, 10, 20]) {
      const cluster = await startCluster(bench, 10)
      cluster.hub.loss = percent / 100
      await rounds(bench, cluster, `${percent} %`, 21)
    }
  },
}

export const cuts: Suite = {
  title: 'A cut separates 5 nodes from 5 others, and each changes its keys every 10 s. From the end of the cut, in virtual time',
  isCurve: true,
  async run(bench) {
    for (const seconds of [1, 10, 60, 600]) {
      bench.progress(`${seconds} s`)
      const cluster = await startCluster(bench, 10)
      for (let [time, round] = [0, 0]; time < 5; time += 1) {
        cluster.hub.partition(cluster.servers.slice(0, 5).map(({ name }) => name))
        for (let left = seconds; left > 0; left -= 10) {
          change(cluster, (round += 1))
          await cluster.pass(1000 * Math.min(10, left))
        }
        cluster.hub.heal()
        await measure(bench, cluster, `${seconds} s`)
        await cluster.pass(10_000 + 1000 * cluster.random())
      }
    }
  },
}
