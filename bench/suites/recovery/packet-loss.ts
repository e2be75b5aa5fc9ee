import { setTimeout as sleep } from 'node:timers/promises'
import { Cluster } from '../../harness/cluster.ts'
import { assertFitsMachine, timeRound } from '../../harness/measures.ts'
import { NamespaceHost } from '../../harness/namespace-host.ts'
import { range, sum } from '../../harness/numbers.ts'
import {
  formatCount,
  type Bench,
  type Row,
  type Sizes,
  type Experiment,
} from '../../harness/experiment.ts'

const warmUps = 3
const rounds = 21
const rowName = (percent: number): string => `${percent} % loss`

function withDefaults({ nodes, keys = 10, lossPercent, isPublished }: Sizes) {
  const defaults = isPublished ? [5, 20] : [0, 1, 5, 20]
  return { nodes: nodes?.[0] ?? 5, keys, lossPercent: lossPercent ?? defaults }
}

export const packetLoss: Experiment = {
  title(sizes) {
    const { nodes, keys } = withDefaults(sizes)
    return `Each of ${nodes} nodes changes ${formatCount(keys, 'key')} at the same moment, ${rounds} times. nftables drops IP packets at random in both directions, and TCP retransmits them`
  },
  network: 'namespaces',
  flags: ['nodes', 'keys', 'loss'],
  needs: ['nft'],
  curves: [{ label: 'packet loss (%)', scale: 'linear' }],

  plan(sizes) {
    const { nodes, lossPercent } = withDefaults(sizes)
    return { rows: lossPercent.map(rowName), nodesMax: nodes }
  },

  async run(bench) {
    for (const percent of withDefaults(bench.sizes).lossPercent) {
      const row = bench.beginRow(rowName(percent))
      await row.attempt(() => measureLoss(bench, row, percent))
    }
  },
}

async function measureLoss(bench: Bench, row: Row, percent: number): Promise<void> {
  const { nodes, keys } = withDefaults(bench.sizes)
  assertFitsMachine(nodes)

  // Use new hosts for each loss rate, because the kernel's TCP stack remembers earlier losses.
  const hosts = NamespaceHost.createMany(nodes)
  await using cluster = new Cluster(bench, hosts)
  await cluster.start()
  for (const round of range(warmUps)) await timeRound(cluster, round, keys)
  for (const host of hosts) host.dropPackets(percent)

  // Report the times only after all rounds have succeeded. If a round times out, the samples before
  // it would make the result look too good.
  const timesMs: number[] = []
  for (const round of range(rounds)) {
    await sleep(300)
    timesMs.push(await timeRound(cluster, warmUps + round, keys))
  }
  row.add('time to converge (ms)', ...timesMs)

  const packets = hosts.map((host) => host.countPackets())
  const dropped = sum(packets.map((counts) => counts.dropped))
  const arrived = sum(packets.map((counts) => counts.arrived))
  row.add('packets dropped (%)', (100 * dropped) / arrived)
  row.add('suspicions', await cluster.total('suspicions'))
  row.add('states that disappeared', await cluster.total('droppedStates'))
}
