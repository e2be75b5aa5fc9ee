/** Runs the processes of hooks: their environment, their time limit, and their failures. */
import { spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import type { Socket } from 'node:net'
import { setTimeout } from 'node:timers/promises'
import { settledOrAborted, systemClock, type Log } from '../cluster/environment.ts'
import { hookErrorMessage } from './hook-file.ts'

/** What a hook sees of the environment of this process. */
const inheritedEnvPattern = /^(PATH|HOME|USER|LANG|LC_.*|TZ)$/

const maxStderrLength = 500

/** The error output can arrive after the exit, and a background job can keep it open for ever. */
const stderrTimeoutMs = 200

interface HookInvocation {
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
  /** The end of each run in progress, by the controller that kills its process. */
  readonly #running = new Map<AbortController, Promise<void>>()

  constructor(
    private readonly log: Log,
    private readonly dataDirectory: string,
  ) {}

  /** Logs a warning if the program cannot be started. */
  warnIfNotRunnable(program: string): void {
    const errorMessage = hookErrorMessage(program)
    if (errorMessage !== undefined) this.log.warn(`the hook ${program} cannot run: ${errorMessage}`)
  }

  /** Resolves when the process has exited. A failure is logged. */
  async run(invocation: HookInvocation): Promise<void> {
    const killController = new AbortController()
    const timeoutError = new Error(`it took longer than ${invocation.timeLimitS} s`)
    const cancelTimeout = systemClock.after(invocation.timeLimitS * 1000, () =>
      killController.abort(timeoutError),
    )

    const finished = this.#spawn(invocation, killController.signal)
    this.#running.set(killController, finished)
    await finished
    this.#running.delete(killController)
    cancelTimeout()
  }

  /** Lets the running hooks finish until the deadline, and kills the others. */
  async stop(deadline: AbortSignal): Promise<void> {
    await settledOrAborted(this.#running.values(), deadline)
    for (const killController of this.#running.keys()) {
      killController.abort(new Error('it was killed because the node stopped'))
    }
    await Promise.all(this.#running.values())
  }

  async #spawn(
    { program, args, cause, isInitial }: HookInvocation,
    killSignal: AbortSignal,
  ): Promise<void> {
    const env = {
      ...Object.fromEntries(
        Object.entries(process.env).filter(([name]) => inheritedEnvPattern.test(name)),
      ),
      LAMPFIELD_DATA_DIR: this.dataDirectory,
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
      await waitForExit(child, killSignal)
    } catch (error) {
      const reason = hookErrorMessage(program) ?? (error as Error).message
      this.counts.hook_failures += 1
      this.log.error(`the hook ${program} failed for ${cause}: ${reason}`)
    }
  }
}

/** Waits for the exit, and throws the reason of a failure. Only the signal kills children. */
async function waitForExit(child: ChildProcess, killSignal: AbortSignal): Promise<void> {
  await once(child, 'spawn')

  // A background job would die of a closed pipe, so it stays open. It must not delay a stop.
  const stderr = (child.stderr as Socket).setEncoding('utf8').unref()
  let stderrText = ''
  stderr.on('data', (chunk: string) => {
    stderrText = (stderrText + chunk).slice(0, maxStderrLength)
  })

  try {
    await once(child, 'exit', { signal: killSignal })
  } catch (error) {
    // A process that cannot be killed must not keep this one alive.
    child.unref()
    process.kill(-child.pid!, 'SIGKILL')
    throw killSignal.reason ?? error
  }
  if (child.exitCode === 0) return

  if (!stderr.readableEnded) await Promise.race([once(stderr, 'end'), setTimeout(stderrTimeoutMs)])
  throw new Error(stderrText.trim() || `it exited with ${child.exitCode ?? child.signalCode}`)
}
