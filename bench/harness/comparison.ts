/** The workload on which products are compared. */
import { setTimeout as sleep } from 'node:timers/promises'
import { sample, timeSingleChanges, type Bursts } from './measures.ts'
import type { Cluster } from './cluster.ts'
import { cpuMs } from './processes.ts'
import { counted, type Row } from './suite.ts'
import { now, within } from './time.ts'

/** V8 has compiled the code of a change after this many, as on a server that runs all day. */
const warmUpChanges = 2000
const burstTimeoutMs = 10_000

/** All bursts together stay below the default of `entries_max`. */
const small = { changes: 300, warmUps: 40, samples: 30 }
const large = { changes: 20_000, warmUps: 2, samples: 7 }

/** With many short samples, one garbage collection does not move the median. */
const idle = { samples: 5, eachMs: 1000 }

export async function warmUp(cluster: Cluster): Promise<void> {
  await cluster.first.call('warmUp', warmUpChanges)
}

/** The CPU time of all processes of the product, divided among its participants. */
export async function measureIdle(cluster: Cluster, row: Row): Promise<void> {
  for (let taken = 0; taken < idle.samples; taken += 1) {
    const before = { at: now(), cpuMs: cpuMs() }
    await sleep(idle.eachMs)
    const percent = (100 * (cpuMs() - before.cpuMs)) / (now() - before.at)
    row.add('idle: processor (% of a core)', percent / cluster.hosts.length)
  }
}

export async function measureSingleChanges(cluster: Cluster, row: Row): Promise<void> {
  row.add('single change (ms)', ...(await timeSingleChanges(cluster, { count: 100 })))
}

export async function measureSmallBursts(bursts: Bursts, row: Row): Promise<void> {
  for (const { elapsedMs } of await sampleBursts(bursts, small)) {
    row.add('300 at once (ms)', elapsedMs)
  }
}

export async function measureLargeBursts(bursts: Bursts, row: Row): Promise<void> {
  for (const { elapsedMs, processorMs } of await sampleBursts(bursts, large)) {
    row.add('20,000 at once (changes/s)', (1000 * large.changes) / elapsedMs)
    row.add('processor time per change (µs)', (1000 * processorMs) / large.changes)
  }
}

interface BurstCost {
  readonly elapsedMs: number
  readonly processorMs: number
}

async function sampleBursts(
  bursts: Bursts,
  { changes, warmUps, samples }: typeof small,
): Promise<BurstCost[]> {
  const what = `a burst of ${counted(changes, 'change')}`

  async function measureBurst(): Promise<BurstCost> {
    await sleep(30 + changes / 100)
    const cpuMsBefore = cpuMs()
    const elapsedMs = await within(burstTimeoutMs, what, bursts.time(changes))
    return { elapsedMs, processorMs: cpuMs() - cpuMsBefore }
  }

  // A slow product has time for fewer bursts. Its first one is still a warm-up.
  const all = await sample(measureBurst, { count: warmUps + samples, withinMs: burstTimeoutMs })
  return all.slice(1).slice(-samples)
}
