/** Measures tasks in CPU time of the main thread, to which other programs add little. Needs Linux. */
import { openSync, readSync } from 'node:fs'
import { getHeapStatistics } from 'node:v8'
import type { TaskMeter } from './scheduler.ts'

/**
 * The most that a task costs if a garbage collection interrupted it. The heap is that of all hosts,
 * so the pause is far longer than any of them would have.
 */
const maxCollectedTaskMs = 1

/** A rough reading is repeated for this long. The system calls would otherwise add to the task. */
const roughReadingNs = 100_000n

export function createTaskMeter(): TaskMeter {
  const schedstat = openSync('/proc/thread-self/schedstat', 'r')
  const buffer = Buffer.alloc(64)

  const readCpuMs = (): number => {
    // This call makes the kernel bring the thread's counter up to date.
    process.cpuUsage()
    const length = readSync(schedstat, buffer, 0, buffer.length, 0)
    return Number.parseInt(buffer.toString('latin1', 0, length)) / 1e6
  }

  return () => {
    const heapBefore = getHeapStatistics().used_heap_size
    const startMs = readCpuMs()
    let readAt = process.hrtime.bigint()
    let cpuMs = 0

    return (precision) => {
      if (precision === 'rough' && process.hrtime.bigint() < readAt + roughReadingNs) return cpuMs

      cpuMs = readCpuMs() - startMs
      const wasCollected =
        cpuMs > maxCollectedTaskMs && getHeapStatistics().used_heap_size < heapBefore
      if (wasCollected) cpuMs = maxCollectedTaskMs
      readAt = process.hrtime.bigint()
      return cpuMs
    }
  }
}
