/**
 * How long nodes take to converge, and how many bytes they receive for it. These suites are
 * simulated, so they show the protocol and not the machine.
 */
import { setImmediate } from 'node:timers/promises'
import type { VirtualCluster } from 'lampfield/testing'
import type { Built } from '../harness/build.ts'
import { group } from '../harness/measures.ts'
import type { Bench, Question, Suite } from '../harness/suite.ts'

/** One point of a curve. */
interface Scene {
  readonly nodes: number
  readonly keys: number
  readonly lossPercent: number
}

/** What the curves have in common. Each varies one thing. */
const sceneOf = ({ nodes, keys = 10, lossPercent }: Question): Scene => ({
  nodes: nodes?.[0] ?? 10,
  keys,
  lossPercent: lossPercent?.[0] ?? 0,
})

const lossModel =
  'Loss model: a gossip message is lost for good and anti-entropy repairs it, whereas TCP would retransmit it'

function networkOf(question: Question): string {
  const { lossPercent } = sceneOf(question)
  const network =
    lossPercent === 0
      ? 'A message takes 0.2 to 2.2 ms'
      : `${lossPercent} % of the messages are lost. ${lossModel}`
  return `${network}. Seed ${question.seed}`
}

/** Large clusters take long to simulate, and their rounds differ little. */
const roundsFor = ({ nodes }: Scene, rounds: number): number => (nodes > 30 ? 1 : rounds)

async function startCluster(bench: Bench, { nodes, lossPercent }: Scene): Promise<VirtualCluster> {
  const cluster = new ((await import(bench.lampfield)) as Built).VirtualCluster({
    seed: bench.question.seed,
  })
  await cluster.add(nodes)
  await cluster.settle(60_000)
  await cluster.pass(5000)
  cluster.hub.loss = lossPercent / 100
  return cluster
}

/** Each node gives all its keys the state of this round. Returns these entries. */
function change(
  { servers }: VirtualCluster,
  keys: number,
  round: number,
): { keys: string[]; value: string } {
  const value = (['INUSE', 'RINGING', 'BUSY'] as const)[round % 3]!
  const changed = servers.flatMap(({ node, name }) =>
    Array.from({ length: keys }, (_, number) => {
      void node.set('device_state', `${name}/${number}`, value)
      return `${name}/${number}`
    }),
  )
  return { keys: changed, value }
}

/** Adds the time from now until all nodes show these entries, and the bytes of this time. */
async function measure(
  bench: Bench,
  cluster: VirtualCluster,
  row: string,
  { keys, value }: ReturnType<typeof change>,
): Promise<void> {
  const nodes = cluster.servers.map(({ node }) => node)
  const bytes = (): number => nodes.reduce((sum, node) => sum + node.stats()['bytes_in']!, 0)
  const before = bytes()
  let behind = nodes
  const areEqual = (): boolean =>
    (behind = behind.filter((node) => keys.some((key) => node.get('device_state', key) !== value)))
      .length === 0
  const ms = await cluster.until(areEqual, 120_000, 0.5)
  // Simulated time never returns to the event loop, where this process learns that the bench was
  // killed.
  await setImmediate()
  if (ms === undefined) {
    return bench.leaveOut(`a round of ${row}`, 'the nodes did not converge within 120 s')
  }
  bench.add('time to converge (ms)', row, ms)
  bench.add('received by each node (kB)', row, (bytes() - before) / nodes.length / 1000)
}

/** A suite with a row for each point. */
function curve(
  title: (scene: Scene, question: Question) => string,
  pointsOf: (question: Question) => readonly number[],
  unit: string,
  measurePoint: (bench: Bench, row: string, scene: Scene, point: number) => Promise<void>,
): Suite {
  return {
    title: (question) => title(sceneOf(question), question),
    network: 'simulated',
    rows: (question) => pointsOf(question).map((point) => `${point} ${unit}`),
    isCurve: true,
    async run(bench) {
      for (const point of pointsOf(bench.question)) {
        bench.progress(`${point} ${unit}`)
        await measurePoint(bench, `${point} ${unit}`, sceneOf(bench.question), point)
      }
    },
  }
}

async function bursts(bench: Bench, row: string, scene: Scene, rounds: number): Promise<void> {
  const cluster = await startCluster(bench, scene)
  for (let round = 0; round < roundsFor(scene, rounds); round += 1) {
    if (round > 0) await cluster.pass(1000 + 1000 * cluster.random())
    await measure(bench, cluster, row, change(cluster, scene.keys, round))
  }
}

export const convergence: Suite = curve(
  ({ keys }, question) =>
    `Each node changes ${group(keys)} keys at the same moment. ${networkOf(question)}`,
  ({ nodes, isQuick }) => nodes ?? (isQuick ? [3, 10, 30, 100] : [3, 10, 30, 100, 200]),
  'nodes',
  (bench, row, scene, nodes) => bursts(bench, row, { ...scene, nodes }, 9),
)

export const packetLoss: Suite = curve(
  ({ nodes, keys }, { seed }) =>
    `Each of ${nodes} nodes changes ${group(keys)} keys at the same moment. ${lossModel}. Seed ${seed}`,
  ({ lossPercent }) => lossPercent ?? [0, 0.2, 1, 2, 5, 10, 20],
  '% loss',
  (bench, row, scene, lossPercent) => bursts(bench, row, { ...scene, lossPercent }, 21),
)

export const cuts: Suite = curve(
  ({ nodes, keys }, question) =>
    `A partition splits ${nodes} nodes in half, and each changes ${group(keys)} keys every 10 s. Times are from its end. ${networkOf(question)}`,
  ({ partitionSeconds }) => partitionSeconds ?? [1, 10, 60, 600],
  's partition',
  async (bench, row, scene, seconds) => {
    const cluster = await startCluster(bench, scene)
    // The longest partitions take most of the time of a run.
    const times = roundsFor(scene, bench.question.isQuick && seconds > 60 ? 1 : 5)
    for (let time = 0; time < times; time += 1) {
      if (time > 0) await cluster.pass(10_000 + 1000 * cluster.random())
      cluster.hub.partition(cluster.servers.slice(0, scene.nodes / 2).map(({ name }) => name))
      let changed!: ReturnType<typeof change>
      for (let left = seconds; left > 0; left -= 10) {
        // The last state differs from that before the partition, so an old copy cannot pass for a
        // new one.
        changed = change(cluster, scene.keys, time + Math.ceil(left / 10))
        await cluster.pass(1000 * Math.min(10, left))
      }
      cluster.hub.heal()
      await measure(bench, cluster, row, changed)
    }
  },
)
