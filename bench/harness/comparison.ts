/**
 * The workload used to compare Lampfield with other products: idle CPU, single changes, bursts and a
 * silent host.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { collectSamples, timeFailure, timeSingleChanges, type BurstWriter } from './measures.ts'
import { Cluster, settleMs } from './cluster.ts'
import { NamespaceHost } from './namespace-host.ts'
import { range } from './numbers.ts'
import { cpuMs } from './processes.ts'
import { formatCount, minQuotedSamples, type Bench, type Row } from './experiment.ts'
import { now, withTimeout } from './time.ts'

export const defaultParticipants = 3

/**
 * Number of changes made before measuring, so that V8 has optimised the write path as it would have
 * on a long-running server.
 */
const warmUpChanges = 2000
/** The time after which no further burst of one size is started, once three have completed. */
const burstSamplingMs = 10_000

/**
 * Number of changes in the small and large bursts, and how often each is repeated. Every change
 * creates a key, so the total must stay below Lampfield's default limit (`entries_max`).
 */
const smallBurst = { changes: 300, warmUps: 40, samples: 30, timeoutMs: 10_000 }
const largeBurst = { changes: 20_000, warmUps: 2, samples: 7, timeoutMs: 60_000 }

/**
 * Idle CPU is measured in several short samples, so that a single garbage collection does not
 * affect the median.
 */
const idle = { samples: 5, eachMs: 1000 }

export async function warmUp(cluster: Cluster): Promise<void> {
  await cluster.first.call('warmUp', warmUpChanges)
}

/** Measures the idle CPU usage per participant, summed over all of the product's processes. */
export async function measureIdle(cluster: Cluster, row: Row): Promise<void> {
  for (let sampleIndex = 0; sampleIndex < idle.samples; sampleIndex += 1) {
    const before = { at: now(), cpuMs: cpuMs() }
    await sleep(idle.eachMs)
    const percent = (100 * (cpuMs() - before.cpuMs)) / (now() - before.at)
    row.add('idle: processor (% of a core)', percent / cluster.hosts.length)
  }
}

export async function measureSingleChanges(cluster: Cluster, row: Row): Promise<void> {
  row.add('single change (ms)', ...(await timeSingleChanges(cluster, { count: 100 })))
}

export async function measureSmallBursts(bursts: BurstWriter, row: Row): Promise<void> {
  for (const { elapsedMs } of await sampleBursts(bursts, smallBurst)) {
    row.add('300 at once (ms)', elapsedMs)
  }
}

export async function measureLargeBursts(bursts: BurstWriter, row: Row): Promise<void> {
  for (const { elapsedMs, processorMs } of await sampleBursts(bursts, largeBurst)) {
    row.add('20,000 at once (changes/s)', (1000 * largeBurst.changes) / elapsedMs)
    row.add('processor time per change (µs)', (1000 * processorMs) / largeBurst.changes)
  }
}

/** Each sample has a new cluster, so that the recovery from one failure cannot affect the next. */
export async function measureSilentHosts(
  bench: Bench,
  row: Row,
  product: string,
  count: number,
): Promise<void> {
  const { faults = minQuotedSamples } = bench.sizes
  const { presenceIntervalMs = 0 } = bench.products.get(product)!

  for (const sample of range(faults)) {
    await using cluster = new Cluster(bench, NamespaceHost.createMany(count), { product })
    await cluster.start()

    // Spread the failures over the interval. One right after a renewal takes longest to detect.
    await sleep(settleMs + (presenceIntervalMs * sample) / faults)
    row.add('silent host detected (ms)', await timeFailure(cluster, 'isolate'))
  }
}

interface BurstCost {
  readonly elapsedMs: number
  readonly processorMs: number
}

async function sampleBursts(
  bursts: BurstWriter,
  { changes, warmUps, samples, timeoutMs }: typeof smallBurst,
): Promise<BurstCost[]> {
  const description = `a burst of ${formatCount(changes, 'change')}`

  async function measureBurst(): Promise<BurstCost> {
    await sleep(30 + changes / 100)
    const cpuMsBefore = cpuMs()
    const elapsedMs = await withTimeout(timeoutMs, description, bursts.time(changes))
    return { elapsedMs, processorMs: cpuMs() - cpuMsBefore }
  }

  // Use only the last samples, because the first bursts are a warm-up. A slow product completes
  // fewer bursts within the time limit, but at least its first one is discarded.
  const all = await collectSamples(measureBurst, {
    count: warmUps + samples,
    withinMs: burstSamplingMs,
  })
  return all.slice(1).slice(-samples)
}
