/**
 * Runs the built daemon (`lampfield start`) on a host, and drives it as an administrator would,
 * with CLI commands and HTTP requests.
 */
import { execFile, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { request, type IncomingMessage } from 'node:http'
import { json } from 'node:stream/consumers'
import { promisify } from 'node:util'
import { daemonEnvironmentOf, executableOf } from './build.ts'
import { acceptsConnections } from './control-socket.ts'
import type { NamespaceHost } from './namespace-host.ts'
import { cpuMsOf, killGroup, memoryOf, type Memory } from './processes.ts'
import { stallProbeSource, type ThreadCost } from './stall-probe.ts'
import { MeasurementError, type Bench } from './experiment.ts'
import { poll } from './time.ts'

const timeoutMs = 120_000
export const daemonClusterKey: string = '01'.repeat(32)

/**
 * A script that Node.js preloads into the daemon. On the IPC message `heap` it forces a garbage
 * collection and replies with its memory usage. It sets the flag only then, because a flag on the
 * command line would change how Node.js starts.
 */
const heapProbe = `process.on('message', (message) => {
  if (message !== 'heap') return
  process.getBuiltinModule('node:v8').setFlagsFromString('--expose-gc')
  // Buffers are freed in the background, and a second collection waits for that.
  process.getBuiltinModule('node:vm').runInNewContext('gc(); gc()')
  process.send(process.memoryUsage())
})`

/** A second script, for which the IPC message `stall` starts the stall probe or stops it. */
const stallProbe = `let stop
process.on('message', (message) => {
  if (message !== 'stall') return
  const cost = stop?.()
  stop = cost === undefined ? (() => {${stallProbeSource}})() : undefined
  process.send(cost ?? 'started')
})`

export class Daemon implements AsyncDisposable {
  readonly #executable: string
  readonly #socketPath: string
  readonly #env: NodeJS.ProcessEnv
  readonly #process: ChildProcess

  /** Starts a daemon. Resolves once it responds to requests and has joined its `peers`. */
  static async start(bench: Bench, host: NamespaceHost, ...peers: Daemon[]): Promise<Daemon> {
    const daemon = new Daemon(bench, host, peers)

    await daemon.#until('the start of a daemon', async () => {
      if (!(await acceptsConnections(daemon.#socketPath))) return false
      return (await daemon.countAlive()) === peers.length + 1
    })
    return daemon
  }

  private constructor(
    bench: Bench,
    readonly host: NamespaceHost,
    peers: readonly Daemon[],
  ) {
    const { directory, address } = host
    this.#executable = executableOf(bench.lampfield)
    this.#socketPath = `${directory}/control.sock`
    this.#env = { PATH: process.env['PATH'], LAMPFIELD_DATA_DIR: directory }

    const configuration = `${directory}/lampfield.conf`
    const settings = ['[general]', `name = ${address}`, 'key_file = key', 'log_level = error']
    for (const peer of peers) settings.push(`peer = ${peer.host.address}`)
    writeFileSync(configuration, `${settings.join('\n')}\n`)
    writeFileSync(`${directory}/key`, daemonClusterKey, { mode: 0o600 })

    const probe = `--import=data:text/javascript,${encodeURIComponent(`${heapProbe}\n${stallProbe}`)}`
    const command = [this.#executable, 'start', '--config', configuration]
    this.#process = host.spawnNode([probe, ...command], {
      ...this.#env,
      ...daemonEnvironmentOf(bench.lampfield),
    })
  }

  /** Runs a `lampfield` CLI command against this daemon. */
  async run(...args: readonly string[]): Promise<void> {
    const options = { env: this.#env, maxBuffer: Infinity }
    await promisify(execFile)(process.execPath, [this.#executable, ...args], options)
  }

  /**
   * Sends a request to the daemon's control socket. A relative `path` is below `/api/v1/`. Rejects
   * unless the response status indicates success.
   */
  async request(method: 'GET' | 'PUT', path: string): Promise<IncomingMessage> {
    const fullPath = path.startsWith('/') ? path : `/api/v1/${path}`
    const options = { socketPath: this.#socketPath, method, path: fullPath, agent: false }
    const [response] = (await once(request(options).end(), 'response')) as [IncomingMessage]
    if (response.statusCode! < 300) return response

    response.resume()
    throw new MeasurementError(`${method} ${path} returned the status ${response.statusCode}`)
  }

  /** Waits until the daemon has exactly this many shared values. */
  untilValues(count: number): Promise<void> {
    return this.untilKeys('shared_db', count)
  }

  untilKeys(channel: string, count: number): Promise<void> {
    return this.#until(`the wait for ${count} keys of ${channel}`, async () => {
      const views = await this.#get<{ channel: string; keys: number }[]>('channels')
      return (views.find((view) => view.channel === channel)?.keys ?? 0) === count
    })
  }

  /** Returns the number of live servers, including the daemon itself. */
  async countAlive(): Promise<number> {
    return (await this.#get<{ members_alive: number }>('stats')).members_alive
  }

  /** Makes the daemon read its configuration file again. */
  reload(): void {
    this.#process.kill('SIGHUP')
  }

  /** Starts the stall probe in the daemon, and returns the function that stops it. */
  async startStallProbe(): Promise<() => Promise<ThreadCost>> {
    const toggle = async (): Promise<ThreadCost> => {
      this.#process.send('stall')
      const [cost] = (await once(this.#process, 'message')) as [ThreadCost]
      return cost
    }
    await toggle()
    return toggle
  }

  cpuMs(): number {
    return cpuMsOf(this.#process.pid!)
  }

  memory(): Memory {
    return memoryOf(this.#process.pid!)
  }

  /** Returns the size of the daemon's heap after a forced garbage collection. */
  async heapBytes(): Promise<number> {
    return (await this.collectedMemory()).heapUsed
  }

  /** Returns the daemon's memory usage after a forced garbage collection. */
  async collectedMemory(): Promise<NodeJS.MemoryUsage> {
    this.#process.send('heap')
    const [usage] = (await once(this.#process, 'message')) as [NodeJS.MemoryUsage]
    return usage
  }

  async [Symbol.asyncDispose](): Promise<void> {
    killGroup(this.#process)
    await this.host.remove()
  }

  async #get<Body>(path: string): Promise<Body> {
    return (await json(await this.request('GET', path))) as Body
  }

  #until(description: string, isDone: () => Promise<boolean>): Promise<void> {
    return poll(timeoutMs, description, () => {
      const { exitCode } = this.#process
      if (exitCode !== null) throw new MeasurementError(`a daemon exited with ${exitCode}`)
      return isDone()
    })
  }
}
