import type { Cluster, Usage } from './cluster.ts'
import { sum } from './numbers.ts'

/** What the average node spent in some time. */
export interface Spending {
  readonly elapsedMs: number
  readonly bytes: number
  readonly cpuMs: number
}

export async function spendingDuring(
  cluster: Cluster,
  nodes: number,
  work: () => Promise<void>,
): Promise<Spending> {
  const before = await cluster.usages()
  await work()
  const after = await cluster.usages()

  const growthOf = (counter: keyof Usage): number =>
    sum(after.map((usage, index) => usage[counter] - before[index]![counter]))
  return {
    elapsedMs: growthOf('at') / after.length,
    bytes: growthOf('sentBytes') / nodes,
    cpuMs: growthOf('cpuMs') / nodes,
  }
}

export function withoutIdle({ elapsedMs, bytes, cpuMs }: Spending, idle: Spending): Spending {
  const share = elapsedMs / idle.elapsedMs
  return { elapsedMs, bytes: bytes - share * idle.bytes, cpuMs: cpuMs - share * idle.cpuMs }
}
