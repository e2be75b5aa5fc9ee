/**
 * Timing measurements that several suites make on a running cluster. All times are in milliseconds.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Cluster } from './cluster.ts'
import { MeasurementError } from './experiment.ts'
import { now } from './time.ts'

/**
 * Largest number of node processes for a timing suite. With more, the results would mostly reflect
 * contention for the machine's cores.
 */
const maxProcesses = 16
/**
 * The time in which a node's pings, heartbeats and attempts to reconnect all repeat. A result
 * depends on where in this cycle a fault begins or ends, so the suites choose that point at random.
 */
export const timerCycleMs = 2000

export function assertFitsMachine(nodes: number): void {
  if (nodes > maxProcesses) {
    throw new MeasurementError(
      `this suite runs at most ${maxProcesses} nodes: --only large-clusters emulates more`,
    )
  }
}

/**
 * Measures the latency of single changes, from the first participant's write until all the others
 * have it. With `gapMs`, each timed change comes that long after a change to another key. A slow
 * product may yield fewer than `count` samples.
 */
export async function timeSingleChanges(
  cluster: Cluster,
  { count, gapMs }: { readonly count: number; readonly gapMs?: number },
): Promise<number[]> {
  const writer = cluster.first
  const key = gapMs === undefined ? 'Single' : 'Second'
  let value = 'NOT_INUSE'

  async function timeChange(): Promise<number> {
    value = value === 'INUSE' ? 'NOT_INUSE' : 'INUSE'
    const shown = cluster.untilValue(key, value, cluster.othersThan(writer))

    // Pause so that all processes go idle between changes, as they do in a real cluster.
    await sleep(25 + cluster.throttleMs)
    const setAt =
      gapMs === undefined
        ? await writer.call('set', key, value)
        : await writer.call('setSecond', key, value, gapMs)
    return (await shown) - setAt
  }

  // Discard the first samples, because a slow product may still be processing earlier changes.
  await collectSamples(timeChange, { count: 0.3 * count, withinMs: 1000 })
  return collectSamples(timeChange, { count, withinMs: 4000 })
}

/**
 * Makes all participants change their keys at the same moment, and returns the time until every
 * participant has all the changes.
 */
export async function timeRound(cluster: Cluster, round: number, keys: number): Promise<number> {
  const converged = cluster.untilRound(round, keys * cluster.hosts.length)
  const startedAt = await cluster.writeRound(round, keys)
  return (await converged) - startedAt
}

/**
 * Times bursts: the first participant writes a batch of new keys, and the clock runs until all
 * participants have them.
 */
export class BurstWriter {
  #written = 0

  constructor(readonly cluster: Cluster) {}

  async time(keys: number): Promise<number> {
    const first = this.#written
    this.#written += keys

    const shown = this.cluster.untilBurst(this.#written)
    const startedAt = await this.cluster.first.call('writeBurst', { first, keys })
    return (await shown) - startedAt
  }
}

/**
 * Kills or isolates the last participant, and returns the time until all the others have dropped
 * its states.
 */
export async function timeFailure(cluster: Cluster, failure: 'kill' | 'isolate'): Promise<number> {
  if (failure === 'isolate') await sleep(Math.random() * timerCycleMs)
  const dropped = cluster.untilDropped(cluster.last)
  const failedAt = cluster.last[failure]()
  return (await dropped) - failedAt
}

/**
 * Measures how long network partitions take to heal. For each sample, the last participant is
 * isolated until both sides have dropped each other's states and written new keys. The time runs
 * from the end of the partition until all participants have all keys.
 */
export function timePartitions(
  cluster: Cluster,
  { count, keys }: { readonly count: number; readonly keys: number },
): Promise<number[]> {
  async function timePartition(index: number): Promise<number> {
    cluster.last.isolate()
    await cluster.untilSplit(cluster.last)

    const written = 2 * keys * index
    await cluster.first.call('writeBurst', { first: written, keys })
    await cluster.last.call('writeBurst', { first: written + keys, keys })
    await cluster.untilBurst(written + keys)
    await sleep((timerCycleMs * (index + Math.random())) / count)

    const healedAt = cluster.last.reconnect()
    const convergedAt = await cluster.untilBurst(written + 2 * keys)
    await cluster.exchangePresence()
    return convergedAt - healedAt
  }

  return collectSamples(timePartition, { count })
}

interface SampleLimits {
  readonly count: number
  /**
   * Time budget for sampling. Once it is used up, sampling stops early, but not before there are
   * three samples.
   */
  readonly withinMs?: number
}

/**
 * Calls `takeSample` sequentially until there are `count` samples or the time budget is used up.
 */
export async function collectSamples<TSample>(
  takeSample: (index: number) => Promise<TSample>,
  { count, withinMs = Infinity }: SampleLimits,
): Promise<TSample[]> {
  const deadline = now() + withinMs
  const samples: TSample[] = []
  while (samples.length < count) {
    samples.push(await takeSample(samples.length))
    if (samples.length >= 3 && now() > deadline) break
  }
  return samples
}
