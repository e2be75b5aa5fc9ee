/**
 * Runs hooks, the programs that a user configures with `on_change` and `on_alarm`. Each hook gets a
 * minimal environment and a time limit, and its failures are logged.
 */
import { spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import type { Socket } from 'node:net'
import { setTimeout } from 'node:timers/promises'
import { allSettledOrAborted } from '../../../engine/basics/abort.ts'
import { systemClock } from '../../../engine/basics/clock.ts'
import type { Log } from '../../../engine/basics/log.ts'
import { hookErrorMessage } from './hook-file.ts'
import { accountHomeOf } from '../systemd.ts'
import { isWindows } from '../../user-io/platform.ts'

/** Matches the environment variables that a hook process inherits from the daemon. */
const inheritedEnvPattern = /^(PATH|USER|LANG|LC_.*|TZ)$/

const maxStderrLength = 500

/**
 * How long to wait for the rest of a failed hook's stderr, which can arrive after the process
 * exits. The wait is limited because a background job started by the hook may hold the pipe open
 * forever.
 */
const stderrTimeoutMs = 200

interface HookInvocation {
  readonly program: string
  readonly args: readonly string[]
  /** What triggered the hook, as shown in the log if it fails. */
  readonly cause: string
  readonly timeLimitS: number
  /** Whether the hook is reporting a state that the node found at startup, rather than a change. */
  readonly isInitial?: boolean
}

export class HookRunner {
  /** Counters that are exported as metrics. */
  readonly counts = { hook_runs: 0, hook_failures: 0, hook_changes_dropped: 0 }
  /**
   * The running hook processes. Each key is a controller that kills the process when aborted, and
   * each value is a promise that resolves when the hook has finished.
   */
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

  /** Runs a hook and resolves when its process has exited. Failures are logged, not thrown. */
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

  /** Waits for the running hooks until `deadline`, and then kills any that are left. */
  async stop(deadline: AbortSignal): Promise<void> {
    await allSettledOrAborted(this.#running.values(), deadline)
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
      HOME: accountHomeOf(process.env),
      LAMPFIELD_DATA_DIR: this.dataDirectory,
      ...(isInitial === true && { LAMPFIELD_INITIAL: '1' }),
    }

    this.counts.hook_runs += 1
    try {
      // `detached` puts the hook in a new process group, so that the hook and its child processes
      // can be killed together. Windows has no process groups.
      const child = spawn(program, args, {
        env,
        detached: !isWindows(),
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

/**
 * Waits for a hook process to exit, and throws if it failed. If `killSignal` aborts first, the
 * whole process group is killed. If the hook exits by itself, any background jobs that it started
 * continue to run.
 */
async function waitForExit(child: ChildProcess, killSignal: AbortSignal): Promise<void> {
  await once(child, 'spawn')

  // Leave the stderr pipe open, because closing it would kill the hook's background jobs with
  // SIGPIPE. Unref the pipe so that it cannot delay the daemon's exit.
  const stderr = (child.stderr as Socket).setEncoding('utf8').unref()
  let stderrText = ''
  stderr.on('data', (chunk: string) => {
    stderrText = (stderrText + chunk).slice(0, maxStderrLength)
  })

  try {
    await once(child, 'exit', { signal: killSignal })
  } catch (error) {
    // Unref the child, so that a process that cannot be killed does not stop the daemon exiting.
    child.unref()
    process.kill(isWindows() ? child.pid! : -child.pid!, 'SIGKILL')
    throw killSignal.reason ?? error
  }
  if (child.exitCode === 0) return

  if (!stderr.readableEnded) await Promise.race([once(stderr, 'end'), setTimeout(stderrTimeoutMs)])
  throw new Error(stderrText.trim() || `it exited with ${child.exitCode ?? child.signalCode}`)
}
