/** The processes of a suite, as the kernel reports them in the suite's PID namespace. */
import type { ChildProcess } from 'node:child_process'
import { readdirSync, readFileSync, readlinkSync } from 'node:fs'
import { basename } from 'node:path'
import { sum } from './numbers.ts'

export function hasCode(error: unknown, ...codes: readonly string[]): boolean {
  return codes.includes((error as NodeJS.ErrnoException).code ?? '')
}

/** Kills a detached process and all that it has started. */
export function killGroup({ pid }: ChildProcess): void {
  unlessExited(() => process.kill(-pid!, 'SIGKILL'))
}

/** The CPU time of all threads of a process. */
export function cpuMsOf(pid: number): number {
  const timesNs = readdirSync(`/proc/${pid}/task`).flatMap((task) =>
    unlessExited(() =>
      Number.parseInt(readFileSync(`/proc/${pid}/task/${task}/schedstat`, 'latin1')),
    ),
  )
  return sum(timesNs) / 1e6
}

/** The CPU time of all other processes, or of those that run one executable. */
export function cpuMs(executable?: string): number {
  const selected = otherProcesses().filter(
    ({ name }) => executable === undefined || name === executable,
  )
  return sum(selected.flatMap(({ pid }) => unlessExited(() => cpuMsOf(pid))))
}

export interface Memory {
  readonly residentBytes: number
  readonly peakBytes: number
}

export function memoryOf(pid: number): Memory {
  const status = readFileSync(`/proc/${pid}/status`, 'latin1')
  const bytesOf = (field: RegExp): number => 1024 * Number(field.exec(status)?.[1] ?? 0)
  return { residentBytes: bytesOf(/^VmRSS:\s*(\d+)/m), peakBytes: bytesOf(/^VmHWM:\s*(\d+)/m) }
}

/**
 * The resident memory of the largest process of the running product. If the product has daemons,
 * the workers are only their clients, and are ignored.
 */
export function largestResidentBytes(): number {
  // tsx runs esbuild to compile the bench.
  const all = otherProcesses().filter(({ name }) => name !== 'esbuild')
  const daemons = all.filter(({ pid }) => !isWorker(pid))
  const selected = daemons.length > 0 ? daemons : all
  return Math.max(...selected.flatMap(({ pid }) => unlessExited(() => memoryOf(pid).residentBytes)))
}

function isWorker(pid: number): boolean {
  const commandLines = unlessExited(() => readFileSync(`/proc/${pid}/cmdline`, 'latin1'))
  return commandLines.some((line) => line.includes('/worker.mjs'))
}

function otherProcesses(): { pid: number; name: string }[] {
  return readdirSync('/proc')
    .map(Number)
    .filter((pid) => Number.isInteger(pid) && pid !== process.pid)
    .flatMap((pid) =>
      unlessExited(() => ({ pid, name: basename(readlinkSync(`/proc/${pid}/exe`)) })),
    )
}

/** The list has the result, or is empty if the process has exited meanwhile. */
function unlessExited<Result>(action: () => Result): Result[] {
  try {
    return [action()]
  } catch (error) {
    if (hasCode(error, 'ENOENT', 'ESRCH')) return []
    throw error
  }
}
