/**
 * Measures the processor time of the main thread, and the longest stall of its event loop. A stall
 * is counted in processor time too, so that other programs on the machine do not add to it.
 */
import { runInThisContext } from 'node:vm'

export interface ThreadCost {
  readonly cpuMs: number
  readonly stallMs: number
}

/**
 * The body of a function that starts the probe. It is source text, because a daemon gets it on its
 * command line.
 */
export const stallProbeSource = `
  const { readFileSync } = process.getBuiltinModule('node:fs')
  const readMs = () => {
    // This call makes the kernel bring the thread's counter up to date.
    process.cpuUsage()
    return parseInt(readFileSync('/proc/thread-self/schedstat', 'latin1')) / 1e6
  }
  const firstMs = readMs()
  let lastMs = firstMs
  let stallMs = 0
  const sample = () => {
    const nowMs = readMs()
    stallMs = Math.max(stallMs, nowMs - lastMs)
    lastMs = nowMs
  }
  const timer = setInterval(sample, 10)
  return () => {
    clearInterval(timer)
    sample()
    return { cpuMs: lastMs - firstMs, stallMs }
  }`

/** Starts the probe in this process, and returns the function that stops it. */
export const startStallProbe = (): (() => ThreadCost) =>
  runInThisContext(`(() => {${stallProbeSource}})()`)
