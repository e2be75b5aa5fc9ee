/** Runs the processes of hooks: their environment, their time limit, and their failures. */
import { spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import type { Socket } from 'node:net'
import { setTimeout } from 'node:timers/promises'
import type { Log } from '../../cluster/environment.ts'
import { hookFault } from './hook-file.ts'

/** What a hook sees of the environment of this process. */
const inherited = /^(PATH|HOME|USER|LANG|LC_.*|TZ)$/

const errorMaxCharacters = 500

/** The error output can arrive after the exit, and a background job can keep it open for ever. */
const errorWaitMs = 200

interface Run {
  readonly program: string
  readonly args: readonly string[]
  /** What the log calls the reason for this run. */
  readonly cause: string
  readonly timeLimitS: number
  /** Whether it reports what the node found at its start. */
  readonly isInitial?: boolean
}

export class HookRunner {
  /** Counters for the metrics. */
  readonly counts = { hook_runs: 0, hook_failures: 0, hook_changes_dropped: 0 }
  readonly #log: Log
  readonly #dataDirectory: string

  constructor(log: Log, dataDirectory: string) {
    this.#log = log
    this.#dataDirectory = dataDirectory
  }

  /** Logs a warning if the program cannot be started. */
  check(program: string): void {
    const fault = hookFault(program)
    if (fault !== undefined) this.#log.warn(`the hook ${program} cannot run: ${fault}`)
  }

  /** Resolves when the process has exited. A failure is logged. */
  async run({ program, args, cause, timeLimitS, isInitial }: Run): Promise<void> {
    const env = {
      ...Object.fromEntries(Object.entries(process.env).filter(([name]) => inherited.test(name))),
      LAMPFIELD_DATA_DIR: this.#dataDirectory,
      ...(isInitial === true && { LAMPFIELD_INITIAL: '1' }),
    }

    this.counts.hook_runs += 1
    try {
      // `detached` gives the hook a process group of its own.
      const child = spawn(program, args, {
        env,
        detached: true,
        stdio: ['ignore', 'ignore', 'pipe'],
      })
      await supervise(child, timeLimitS)
    } catch (error) {
      const reason = hookFault(program) ?? (error as Error).message
      this.counts.hook_failures += 1
      this.#log.error(`the hook ${program} failed for ${cause}: ${reason}`)
    }
  }
}

/** Waits for the exit, and throws the reason of a failure. Only the time limit kills children. */
async function supervise(child: ChildProcess, timeLimitS: number): Promise<void> {
  await once(child, 'spawn')

  // A background job would die of a closed pipe, so it stays open. It must not delay a stop.
  const stderr = (child.stderr as Socket).setEncoding('utf8').unref()
  let output = ''
  stderr.on('data', (part: string) => {
    output = (output + part).slice(0, errorMaxCharacters)
  })

  try {
    await once(child, 'exit', { signal: AbortSignal.timeout(timeLimitS * 1000) })
  } catch {
    process.kill(-child.pid!, 'SIGKILL')
    throw new Error(`it took longer than ${timeLimitS} s`)
  }
  if (child.exitCode === 0) return

  if (!stderr.readableEnded) await Promise.race([once(stderr, 'end'), setTimeout(errorWaitMs)])
  throw new Error(output.trim() || `it exited with ${child.exitCode ?? child.signalCode}`)
}
