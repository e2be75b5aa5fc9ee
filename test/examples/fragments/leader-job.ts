/** A job that only the leader runs. */
import { defineChannel, isFiniteNumber, type Node } from 'lampfield'

export const jobs = defineChannel({ name: 'jobs', value: isFiniteNumber })

export function runOnLeader(
  node: Node,
  job: (leading: AbortSignal) => Promise<void>,
  signal?: AbortSignal,
) {
  return node.lead(jobs, { servers: 3, signal }, job)
}
