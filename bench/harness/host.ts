/**
 * The base class for benchmark hosts, and the IPC through which a suite controls the worker process
 * on each host.
 */
import type { ChildProcess, SpawnOptions } from 'node:child_process'
import { once } from 'node:events'
import { workerFile } from './build.ts'
import { MeasurementError } from './experiment.ts'
import { now, withTimeout } from './time.ts'
import type { Commands } from './worker/commands.ts'
import type { Request, Response } from './worker/main.ts'

/** Extra Node.js options for each worker process, such as `--cpu-prof`. */
const nodeOptions = (process.env['BENCH_NODE'] ?? '').split(' ').filter(Boolean)

/** Timeout for a worker command. It is only reached if the product has lost a change. */
const commandTimeoutMs = 180_000

/**
 * Options for spawning a child with an IPC channel. Advanced serialization is needed, because the
 * default (JSON) would turn an undefined argument into null.
 */
export const ipcSpawnOptions: SpawnOptions = {
  stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
  serialization: 'advanced',
}

export type CommandResult<Command extends keyof Commands> = Awaited<ReturnType<Commands[Command]>>

/**
 * A stand-in for one machine in a benchmark: a network address, and the worker process that runs
 * there.
 */
export abstract class Host {
  #worker: ChildProcess | undefined
  readonly #pending = new Map<number, (response: Response) => void>()
  #lastId = 0

  constructor(
    readonly address: string,
    readonly port: number,
    readonly directory: string,
  ) {}

  /**
   * Starts a network partition between this host and all others. Returns the time at which it
   * started.
   */
  abstract isolate(): number
  /**
   * Heals the network partition that `isolate` started. Returns the time at which it was healed.
   */
  abstract reconnect(): number

  protected abstract spawnNode(args: readonly string[]): ChildProcess
  protected abstract killProcess(child: ChildProcess): void

  get isRunning(): boolean {
    return this.#worker !== undefined
  }

  /**
   * Starts the worker process. Commands can be sent right away, because Node.js queues them until
   * the worker is ready.
   */
  start(): void {
    const worker = this.spawnNode(['--expose-gc', ...nodeOptions, workerFile])
    this.#worker = worker

    worker.on('message', (response: Response) => this.#settle(response))
    worker.on('error', ({ message }) => this.#onFailure(worker, message))
    worker.on('exit', (code, signal) => this.#onFailure(worker, `it exited with ${signal ?? code}`))
  }

  /**
   * Runs a command in the worker process and returns its result. Rejects with a `MeasurementError`
   * if the command fails or times out.
   */
  async call<Command extends keyof Commands>(
    command: Command,
    ...args: Parameters<Commands[Command]>
  ): Promise<CommandResult<Command>> {
    this.#lastId += 1
    const request: Request = { id: this.#lastId, command, args }
    const responded = new Promise<Response>((resolve) => this.#pending.set(request.id, resolve))
    this.#worker!.send(request)

    const response = await withTimeout(commandTimeoutMs, `the command ${command}`, responded)
    if ('error' in response) throw new MeasurementError(response.error)
    return response.result as CommandResult<Command>
  }

  /**
   * Simulates a crash by sending `SIGKILL` to all processes of the host. Returns the time of the
   * kill.
   */
  kill(): number {
    const killedAt = now()
    if (this.#worker !== undefined) this.killProcess(this.#worker)

    this.#worker = undefined
    this.#pending.clear()
    return killedAt
  }

  async remove(): Promise<void> {
    // The worker may be running under a profiler, so let it exit normally. A killed process would
    // not write its profile.
    if (nodeOptions.length > 0 && this.#worker?.connected === true) {
      this.#worker.disconnect()
      await once(this.#worker, 'exit')
    }
    this.kill()
  }

  #settle(response: Response): void {
    this.#pending.get(response.id)?.(response)
    this.#pending.delete(response.id)
  }

  #onFailure(worker: ChildProcess, reason: string): void {
    if (worker !== this.#worker) return
    for (const id of this.#pending.keys()) this.#settle({ id, error: `a worker failed: ${reason}` })
  }
}
