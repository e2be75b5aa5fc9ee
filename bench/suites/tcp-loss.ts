/** How long real nodes take to converge while the kernel drops packets and TCP retransmits them. */
import { setTimeout as sleep } from 'node:timers/promises'
import { Cluster } from '../harness/cluster.ts'
import { NamespaceHost } from '../harness/host.ts'
import { changeAll, group, restMs } from '../harness/measures.ts'
import type { Question, Suite } from '../harness/suite.ts'

/** Each node is a process. More of them would measure how the machine shares its cores. */
const nodesMax = 16
const rounds = 21

const sizesOf = ({ nodes, keys = 10, lossPercent = [0, 1, 5, 20] }: Question) => ({
  count: nodes?.[0] ?? 5,
  keys,
  lossPercent,
})
const rowOf = (percent: number): string => `${percent} % loss`

export const tcpLoss: Suite = {
  title(question) {
    const { count, keys } = sizesOf(question)
    return `Each of ${count} nodes changes ${group(keys)} keys at the same moment, ${rounds} times. Loss model: nftables drops IP packets at random in both directions, and TCP retransmits them`
  },
  needs: ['nft'],
  rows: (question) => sizesOf(question).lossPercent.map(rowOf),
  isCurve: true,
  async run(bench) {
    const { count, keys, lossPercent } = sizesOf(bench.question)
    if (count > nodesMax) return bench.leaveOut('tcp-loss', `it runs at most ${nodesMax} nodes`)
    for (const percent of lossPercent) {
      const row = rowOf(percent)
      bench.progress(row)
      // TCP remembers losses, so each row has new hosts.
      const hosts = NamespaceHost.several(count)
      const cluster = new Cluster('Lampfield', bench.lampfield, hosts)
      try {
        await cluster.start()
        await sleep(restMs)
        for (let round = 0; round < 3; round += 1) await changeAll(cluster, round, keys)
        for (const host of hosts) host.dropPackets(percent)
        // Only a row with all its rounds is reported: one without its slowest would look too good.
        const timesMs: number[] = []
        for (let round = 3; timesMs.length < rounds; round += 1) {
          await sleep(300)
          timesMs.push(await changeAll(cluster, round, keys))
        }
        const packets = hosts.map((host) => host.packets)
        const sum = (what: 'arrived' | 'dropped'): number =>
          packets.reduce((total, each) => total + each[what], 0)
        bench.add('time to converge (ms)', row, ...timesMs)
        bench.add('packets dropped (%)', row, (100 * sum('dropped')) / sum('arrived'))
        bench.add('suspicions', row, await cluster.total('suspicions'))
        bench.add('states that disappeared', row, await cluster.total('losses'))
      } catch (error) {
        bench.leaveOut(row, (error as Error).message)
      }
      await cluster.stop()
    }
  },
}
