/** Measures the CPU time and network traffic that a workload costs each node. */
import type { Cluster, Usage } from './cluster.ts'
import { sum } from './numbers.ts'

/** The bytes sent and the CPU time used by the average node during `elapsedMs`. */
export interface ResourceUsage {
  readonly elapsedMs: number
  readonly bytes: number
  readonly cpuMs: number
}

export async function usageDuring(
  cluster: Cluster,
  nodes: number,
  work: () => Promise<void>,
): Promise<ResourceUsage> {
  const before = await cluster.usages()
  await work()
  const after = await cluster.usages()

  const increaseOf = (counter: keyof Usage): number =>
    sum(after.map((usage, index) => usage[counter] - before[index]![counter]))
  return {
    elapsedMs: increaseOf('at') / after.length,
    bytes: increaseOf('sentBytes') / nodes,
    cpuMs: increaseOf('cpuMs') / nodes,
  }
}

export function subtractIdle(
  { elapsedMs, bytes, cpuMs }: ResourceUsage,
  idle: ResourceUsage,
): ResourceUsage {
  const share = elapsedMs / idle.elapsedMs
  return { elapsedMs, bytes: bytes - share * idle.bytes, cpuMs: cpuMs - share * idle.cpuMs }
}
