/** What the kernel knows of the processes in the namespace of a suite. */
import { readdirSync, readFileSync, readlinkSync } from 'node:fs'
import { basename } from 'node:path'

/** Reads from each process but this one. */
function ofOthers(read: (pid: number) => number[]): number[] {
  const pids = readdirSync('/proc').map(Number).filter(Number.isInteger)
  return pids.flatMap((pid) => {
    try {
      return pid === process.pid ? [] : read(pid)
    } catch {
      return [] // It has just ended.
    }
  })
}

/** The processor time of all other threads in milliseconds. With a name, of this program only. */
export function cpuMs(program?: string): number {
  const timesNs = ofOthers((pid) => {
    if (program !== undefined && readFileSync(`/proc/${pid}/comm`, 'latin1').trim() !== program) {
      return []
    }
    return readdirSync(`/proc/${pid}/task`).map((task) =>
      Number(readFileSync(`/proc/${pid}/task/${task}/schedstat`, 'latin1').split(' ')[0]),
    )
  })
  return timesNs.reduce((sum, ns) => sum + ns / 1e6, 0)
}

export function residentBytesOf(pid: number): number {
  const status = readFileSync(`/proc/${pid}/status`, 'latin1')
  return 1024 * Number(/^VmRSS:\s*(\d+)/m.exec(status)![1])
}

/**
 * The resident memory of the largest process of the running product. The workers count only if the
 * product has no programs of its own, because they are otherwise just its clients.
 */
export function largestResidentBytes(): number {
  const sizesOf = (isWanted: (program: string) => boolean): number[] =>
    ofOthers((pid) => (isWanted(readlinkSync(`/proc/${pid}/exe`)) ? [residentBytesOf(pid)] : []))
  const isWorker = (program: string): boolean => program === process.execPath

  // tsx runs esbuild to compile the bench.
  const programs = sizesOf((program) => !isWorker(program) && basename(program) !== 'esbuild')
  return Math.max(...(programs.length > 0 ? programs : sizesOf(isWorker)))
}
