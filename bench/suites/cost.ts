/**
 * What a node of a large real cluster spends, when it is idle and for each change. The kernel
 * counts, so duplicates and headers are included.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { Cluster } from '../harness/cluster.ts'
import { NamespaceHost, now } from '../harness/host.ts'
import { changeAll, group } from '../harness/measures.ts'
import type { Bench, Question, Suite } from '../harness/suite.ts'

/**
 * The same at each size, because the nodes of a process share its compiled code and its wake-ups.
 */
const nodesPerProcess = 8
const idleMinMs = 10_000
/** Single changes: those during which V8 compiles the code, and those of one sample. */
const changes = { warming: 300, sample: 100, samples: 5 }

/** All processes have the same number of nodes, so a size can be rounded. */
function sizesOf({
  nodes = [16, 64],
}: Question): { row: string; processes: number; each: number }[] {
  return nodes.map((count) => {
    const processes = Math.ceil(count / nodesPerProcess)
    const each = Math.round(count / processes)
    return { row: `${processes * each} nodes`, processes, each }
  })
}

export const cost: Suite = {
  title: ({ keys = 10, heartbeatMs }) =>
    `Nodes start one after the other, up to ${nodesPerProcess} in a process, with a heartbeat of ${group(heartbeatMs)} ms. In a burst each changes ${group(keys)} keys. Costs are for one node, and those of a change are without the idle ones`,
  rows: (question) => sizesOf(question).map(({ row }) => row),
  isCurve: true,
  async run(bench) {
    for (const { row, processes, each } of sizesOf(bench.question)) {
      bench.progress(row)
      const options = { group: { nodes: each, heartbeatMs: bench.question.heartbeatMs } }
      const cluster = new Cluster(
        'Lampfield',
        bench.lampfield,
        NamespaceHost.several(processes),
        options,
      )
      try {
        for (let number = 0; number < processes - 1; number += 1) await cluster.join(number)

        // Each node of a process starts when the one before it has connected with all others.
        const startedAt = await cluster.join(processes - 1)
        bench.add('a new node connects with all (s)', row, (now() - startedAt) / each / 1000)
        await measure(bench, row, cluster, each)
      } catch (error) {
        bench.leaveOut(row, (error as Error).message)
      }
      await cluster.stop()
    }
  },
}

async function measure(
  bench: Bench,
  row: string,
  cluster: Cluster,
  nodesEach: number,
): Promise<void> {
  const [nodes, keys] = [cluster.hosts.length * nodesEach, (bench.question.keys ?? 10) * nodesEach]

  /** The averages over all nodes. */
  async function spentOn(
    work: () => Promise<unknown>,
  ): Promise<{ ms: number; bytes: number; cpuMs: number }> {
    const before = await cluster.usages()
    await work()
    const after = await cluster.usages()
    const growth = (what: 'at' | 'sentBytes' | 'cpuMs'): number =>
      after.reduce((sum, each, index) => sum + each[what] - before[index]![what], 0)
    return {
      ms: growth('at') / after.length,
      bytes: growth('sentBytes') / nodes,
      cpuMs: growth('cpuMs') / nodes,
    }
  }

  let written = 0
  /**
   * Each change waits for the one before it, so each has a message of its own. Returns their times.
   */
  async function change(count: number): Promise<number[]> {
    const timesMs: number[] = []
    for (; timesMs.length < count; written += 1) {
      const seen = cluster.count(written + 1)
      const { at } = await cluster.hosts[0]!.tell({
        do: 'write',
        changes: 1,
        keys: 1,
        first: written,
      })
      timesMs.push((await seen) - at)
    }
    return timesMs
  }

  // Nodes go on dialling after they have joined.
  for (
    let [tries, accepted] = [0, -1];
    accepted !== (accepted = await cluster.total('accepted'));
    tries += 1
  ) {
    if (tries === 60) throw new Error('the nodes were still opening connections after 180 s')
    await sleep(3000)
  }
  await changeAll(cluster, 0, keys)
  await change(changes.warming)
  await sleep(3000)

  const suspicions = await cluster.total('suspicions')
  // A burst aligns the heartbeats of all nodes, so only whole intervals give their average. The
  // interval grows from 10 nodes on.
  const intervalMs = bench.question.heartbeatMs * Math.max(1, nodes / 10)
  const idle = await spentOn(() => sleep(intervalMs * Math.ceil(idleMinMs / intervalMs)))
  for (let sample = 0; sample < changes.samples; sample += 1) {
    const { ms, bytes, cpuMs } = await spentOn(async () =>
      bench.add('single change (ms)', row, ...(await change(changes.sample))),
    )
    bench.add(
      'sent for a change (bytes)',
      row,
      (bytes - (idle.bytes * ms) / idle.ms) / changes.sample,
    )
    bench.add(
      'processor for a change (µs)',
      row,
      (1000 * (cpuMs - (idle.cpuMs * ms) / idle.ms)) / changes.sample,
    )
  }
  for (let round = 1; round <= 5; round += 1) {
    await sleep(300)
    bench.add('burst, time to converge (ms)', row, await changeAll(cluster, round, keys))
  }
  bench.add('idle: sent (kbit/s)', row, (8 * idle.bytes) / idle.ms)
  bench.add('idle: processor (% of a core)', row, (100 * idle.cpuMs) / idle.ms)
  bench.add('connections', row, (await cluster.total('connections')) / nodes)
  bench.add('suspicions after the start', row, (await cluster.total('suspicions')) - suspicions)
}
