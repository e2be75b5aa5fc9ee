import {
  defineChannel,
  isFiniteNumber,
  maxReducer,
  sumReducer,
  type Channel,
  type Node,
} from 'lampfield'

/** Running jobs by queue: the sum of all workers. */
export const jobs: Channel<number> = defineChannel({
  name: 'jobs',
  value: isFiniteNumber,
  reducer: sumReducer,
})

/** How long the oldest job of a queue has waited, in milliseconds: the maximum of all workers. */
export const longestWait: Channel<number> = defineChannel({
  name: 'longest_wait',
  value: isFiniteNumber,
  reducer: maxReducer,
})

/** Reports what this worker does. When the worker ends, its reports no longer count. */
export async function report(
  node: Node,
  queue: string,
  load: { jobs: number; waitMs: number },
): Promise<void> {
  await node.set(jobs, queue, load.jobs)
  await node.set(longestWait, queue, load.waitMs)
}

/** One line for each queue. */
export function summary(node: Node): string[] {
  return node.list(jobs).map(({ key, value }) => {
    return `${key}: ${value} jobs, longest wait ${node.get(longestWait, key) ?? 0} ms`
  })
}
