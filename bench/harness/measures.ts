/** The measurements that several suites make on a running cluster. All return milliseconds. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Cluster } from './cluster.ts'
import { MeasurementError } from './suite.ts'
import { now } from './time.ts'

/** With more processes, a suite would only measure how the machine shares its cores. */
const maxProcesses = 16
/** Healing depends on when a partition ends within a dial, which lasts this long. */
const dialMs = 1500

export function assertFitsMachine(nodes: number): void {
  if (nodes > maxProcesses) {
    throw new MeasurementError(
      `this suite runs at most ${maxProcesses} nodes: --only cost runs more`,
    )
  }
}

/**
 * Times changes of the first participant, each until all others show it. With `gapMs`, each follows
 * a change of another key by that time. A slow product gives fewer samples than `count`.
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

    // All processes are idle between two changes, as they are in a real cluster.
    await sleep(25)
    const setAt =
      gapMs === undefined
        ? await writer.call('set', key, value)
        : await writer.call('setSecond', key, value, gapMs)
    return (await shown) - setAt
  }

  // The first samples are discarded, because a slow product still works on earlier changes.
  await collectSamples(timeChange, { count: 0.3 * count, withinMs: 1000 })
  return collectSamples(timeChange, { count, withinMs: 4000 })
}

/** All participants change their keys at the same moment, until each shows all changes. */
export async function timeRound(cluster: Cluster, round: number, keys: number): Promise<number> {
  const converged = cluster.untilRound(round, keys * cluster.hosts.length)
  const startedAt = await cluster.writeRound(round, keys)
  return (await converged) - startedAt
}

/** The first participant sets new keys, until all show them. */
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

/** The last participant fails, until all others have dropped its states. */
export async function timeFailure(cluster: Cluster, failure: 'kill' | 'isolate'): Promise<number> {
  const dropped = cluster.untilDropped(cluster.last)
  const failedAt = cluster.last[failure]()
  return (await dropped) - failedAt
}

/**
 * Isolates the last participant until both sides have dropped each other's states and have set new
 * keys. Each time is from the end of a partition until all show all keys.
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
    await sleep((dialMs * index) / count)

    const healedAt = cluster.last.reconnect()
    const convergedAt = await cluster.untilBurst(written + 2 * keys)
    await cluster.exchangePresence()
    return convergedAt - healedAt
  }

  return collectSamples(timePartition, { count })
}

interface SampleLimits {
  readonly count: number
  /** After this time, sampling stops as soon as it has three samples. */
  readonly withinMs?: number
}

/** Takes one sample after the other. */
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
