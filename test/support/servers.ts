/** Runs real nodes in child processes for tests, either on loopback or in network namespaces. */
import { spawn, type ChildProcess } from 'node:child_process'
import { availableParallelism, loadavg } from 'node:os'
import { expect, type TestContext } from 'vitest'
import type { NodeOptions } from '../../src/index.ts'
import { bundle } from './bundle.ts'
import { ownClusterName } from './cluster-name.ts'
import type { ProcessContext, Task } from './server-process.ts'
import { toTuple, type Tuple } from './tuple.ts'
import { bareEnv } from './home.ts'

const program = await bundle('test/support/server-process.ts')

const loopbackOptions = { listen: ['127.0.0.1:0'], cluster: ownClusterName }

interface PendingCall {
  resolve(result: any): void
  reject(reason: Error): void
}

/** A node in a child process, which is killed when the test finishes. */
export class NodeProcess {
  readonly #process: ChildProcess
  readonly #pendingCalls = new Map<number, PendingCall>()
  #lastId = 0

  private constructor(test: TestContext, { host, nodeFlags = [], ...options }: NodeProcessOptions) {
    const command = [
      ...(host === undefined ? [] : ['ip', 'netns', 'exec', host]),
      process.execPath,
      ...nodeFlags,
      program,
    ]
    this.#process = spawn(command[0]!, command.slice(1), {
      env: bareEnv(),
      stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
      serialization: 'advanced',
    })
    this.#process.on(
      'message',
      ({ id, result, error }: { id: number; result?: unknown; error?: string }) => {
        if (error === undefined) this.#pendingCalls.get(id)!.resolve(result)
        else this.#pendingCalls.get(id)!.reject(new Error(error))
        this.#pendingCalls.delete(id)
      },
    )
    this.#process.on('exit', () =>
      this.#pendingCalls.forEach(({ reject }) => reject(new Error('the process ended'))),
    )
    this.#process.send({
      mdns: false,
      ...(host === undefined && loopbackOptions),
      ...options,
    })
    test.onTestFinished(() => this.signal('SIGKILL'))
  }

  /** Spawns the process, and resolves once its node has started. */
  static async start(test: TestContext, options: NodeProcessOptions = {}): Promise<NodeProcess> {
    const server = new NodeProcess(test, options)
    await new Promise((resolve, reject) => server.#pendingCalls.set(0, { resolve, reject }))
    return server
  }

  /**
   * Runs a function in the child process. The function is sent as source text, so it can use only
   * its arguments and no variables from the surrounding scope.
   */
  run<Args extends unknown[], Result>(
    task: (context: ProcessContext, ...args: Args) => Result,
    ...args: Args
  ): Promise<Awaited<Result>> {
    return this.#call({ source: String(task), args, isCondition: false })
  }

  /**
   * Polls a function in the child process until it returns true. As with `run`, it cannot be a
   * closure.
   */
  async until<Args extends unknown[]>(
    condition: (context: ProcessContext, ...args: Args) => boolean | Promise<boolean>,
    ...args: Args
  ): Promise<void> {
    await this.#call({ source: String(condition), args, isCondition: true })
  }

  signal(signal: NodeJS.Signals): void {
    this.#process.kill(signal)
  }

  #call(task: Omit<Task, 'id'>): Promise<any> {
    const id = (this.#lastId += 1)
    this.#process.send({ id, ...task })
    return new Promise((resolve, reject) => this.#pendingCalls.set(id, { resolve, reject }))
  }
}

/**
 * Starts one node per element of `options`, with the first as the seed, and waits until all have
 * joined.
 */
export async function startCluster<const Options extends readonly NodeProcessOptions[]>(
  test: TestContext,
  options: Options,
): Promise<Tuple<NodeProcess, Options['length']>> {
  const first = await NodeProcess.start(test, options[0])
  const peers = await first.run(({ node }) => node.addresses())
  const servers = [
    first,
    ...(await Promise.all(
      options.slice(1).map((serverOptions) => NodeProcess.start(test, { peers, ...serverOptions })),
    )),
  ]
  await Promise.all(servers.map((server) => server.until(hasJoined, servers.length)))
  return toTuple<NodeProcess, Options['length']>(options.length, servers)
}

/**
 * Returns whether the node has the complete state of exactly `count` live servers, including
 * itself.
 */
export const hasJoined = ({ node }: ProcessContext, count: number): boolean =>
  node
    .members()
    .filter(({ status, complete }) => complete && (status === 'alive' || status === 'self'))
    .length === count

/**
 * Asserts that `work` finishes within `limitMs`, and prints how long it took. The limit grows with
 * the machine's load average, up to four times.
 */
export async function expectWithin(
  limitMs: number,
  description: string,
  work: Promise<unknown>,
): Promise<void> {
  const startedAt = performance.now()
  await work
  const ms = performance.now() - startedAt
  process.stderr.write(`${description}: ${Math.round(ms)} ms\n`)
  expect(ms, description).toBeLessThan(
    limitMs * Math.min(4, Math.max(1, loadavg()[0]! / availableParallelism())),
  )
}

export interface NodeProcessOptions extends NodeOptions {
  /** The network namespace to run in, from `Lan.hosts`. By default the node runs on loopback. */
  readonly host?: string
  /** Command-line flags for Node.js itself. */
  readonly nodeFlags?: readonly string[]
}
