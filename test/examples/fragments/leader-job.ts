/** A job that only the leader runs. */
import { defineChannel, isFiniteNumber, type Node } from 'lampfield'

export const jobs = defineChannel({ name: 'jobs', value: isFiniteNumber })

export function runIfLeader(node: Node, job: () => void): void {
  const leader = node.leader(jobs, { servers: 3 })
  if (leader?.status === 'self') job()
}
