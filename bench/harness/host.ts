import type { ChildProcess, SpawnOptions } from 'node:child_process'
import { once } from 'node:events'
import { workerFile } from './build.ts'
import { MeasurementError } from './suite.ts'
import { now, withTimeout } from './time.ts'
import type { Commands } from './worker/commands.ts'
import type { Request, Response } from './worker/main.ts'

/** Further options of Node.js for each worker, such as `--cpu-prof`. */
const nodeOptions = (process.env['BENCH_NODE'] ?? '').split(' ').filter(Boolean)

/** No command takes this long, unless the product has lost a change. */
const commandTimeoutMs = 180_000
/** A join can start several nodes of a large cluster. */
const joinTimeoutMs = 600_000

/** The default serialization would turn an undefined argument into null. */
export const ipcSpawnOptions: SpawnOptions = {
  stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
  serialization: 'advanced',
}

export type CommandResult<Command extends keyof Commands> = Awaited<ReturnType<Commands[Command]>>

/** A place on a network, and the worker process that runs there. */
export abstract class Host {
  #worker: ChildProcess | undefined
  readonly #pending = new Map<number, (response: Response) => void>()
  #lastId = 0

  constructor(
    readonly address: string,
    readonly port: number,
    readonly directory: string,
  ) {}

  /** Starts a network partition between this host and all others. Returns the time. */
  abstract isolate(): number
  /** Heals the partition. Returns the time. */
  abstract reconnect(): number

  protected abstract spawnNode(args: readonly string[]): ChildProcess
  protected abstract killProcess(child: ChildProcess): void

  get isRunning(): boolean {
    return this.#worker !== undefined
  }

  /** Starts the worker. Node.js queues the commands until it is ready. */
  start(): void {
    const worker = this.spawnNode(['--expose-gc', ...nodeOptions, workerFile])
    this.#worker = worker

    worker.on('message', (response: Response) => this.#settle(response))
    worker.on('error', ({ message }) => this.#onFailure(worker, message))
    worker.on('exit', (code, signal) => this.#onFailure(worker, `it exited with ${signal ?? code}`))
  }

  /** Runs a command in the worker. */
  async call<Command extends keyof Commands>(
    command: Command,
    ...args: Parameters<Commands[Command]>
  ): Promise<CommandResult<Command>> {
    this.#lastId += 1
    const request: Request = { id: this.#lastId, command, args }
    const responded = new Promise<Response>((resolve) => this.#pending.set(request.id, resolve))
    this.#worker!.send(request)

    const timeoutMs = command === 'join' ? joinTimeoutMs : commandTimeoutMs
    const response = await withTimeout(timeoutMs, `the command ${command}`, responded)
    if ('error' in response) throw new MeasurementError(response.error)
    return response.result as CommandResult<Command>
  }

  /** Sends `SIGKILL` to all processes of the host. Returns the time. */
  kill(): number {
    const killedAt = now()
    if (this.#worker !== undefined) this.killProcess(this.#worker)

    this.#worker = undefined
    this.#pending.clear()
    return killedAt
  }

  async remove(): Promise<void> {
    // A process writes its profile only if it exits by itself.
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
