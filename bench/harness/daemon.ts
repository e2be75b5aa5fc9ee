/** The built `lampfield start` on a host, driven as an administrator does: by commands and HTTP. */
import { execFile, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { request, type IncomingMessage } from 'node:http'
import { json } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { programOf } from './build.ts'
import { killGroup, type NamespaceHost } from './host.ts'
import { residentBytesOf } from './processes.ts'

const waitMaxMs = 120_000

/** Node.js loads this before the daemon. It answers each message with the size of the heap. */
const heapProbe = `process.on('message', () => {
  gc()
  process.send(process.memoryUsage().heapUsed)
})`

export class Daemon {
  readonly #program: string
  readonly #env: NodeJS.ProcessEnv
  readonly #process: ChildProcess

  /** Starts a daemon on each host, and waits until all have joined the first one. */
  static async startAll(lampfield: string, hosts: readonly NamespaceHost[]): Promise<Daemon[]> {
    const daemons: Daemon[] = []
    for (const host of hosts) {
      const daemon = new Daemon(lampfield, host, daemons[0]?.host)
      daemons.push(daemon)

      await daemon.#until('joined', async () => {
        const stats = await daemon.#get<{ members_alive: number }>('stats').catch(() => undefined)
        return stats?.members_alive === daemons.length
      })
    }
    return daemons
  }

  private constructor(
    lampfield: string,
    readonly host: NamespaceHost,
    peer?: NamespaceHost,
  ) {
    const { directory, address } = host
    const settings = ['[general]', `name = ${address}`, 'key_file = key', 'log_level = error']
    if (peer !== undefined) settings.push(`peer = ${peer.address}`)
    writeFileSync(`${directory}/lampfield.conf`, `${settings.join('\n')}\n`)
    writeFileSync(`${directory}/key`, '01'.repeat(32), { mode: 0o600 })

    this.#program = programOf(lampfield)
    this.#env = { PATH: process.env['PATH'], LAMPFIELD_DATA_DIR: directory }
    const probe = `data:text/javascript,${encodeURIComponent(heapProbe)}`
    this.#process = host.spawnProgram(
      [this.#program, 'start', '--config', `${directory}/lampfield.conf`],
      { ...this.#env, NODE_OPTIONS: `--expose-gc --import=${probe}` },
    )
  }

  /** Runs a command of `lampfield`. */
  async run(...args: readonly string[]): Promise<void> {
    await promisify(execFile)(this.#program, args, { env: this.#env })
  }

  /** `path` follows `/api/v1/`. Rejects unless the status is a success. */
  async request(method: 'GET' | 'PUT', path: string): Promise<IncomingMessage> {
    const socketPath = `${this.host.directory}/control.sock`
    const sent = request({ socketPath, method, path: `/api/v1/${path}`, agent: false }).end()
    const [response] = (await once(sent, 'response')) as [IncomingMessage]
    if (response.statusCode! < 300) return response
    throw new Error(`${method} ${path} was answered with ${response.resume().statusCode}`)
  }

  /** Waits until the daemon shows exactly so many shared values. */
  untilValues(count: number): Promise<void> {
    return this.#until(`shown ${count} shared values`, async () => {
      const channels = await this.#get<{ channel: string; keys: number }[]>('channels')
      return (channels.find(({ channel }) => channel === 'shared_db')?.keys ?? 0) === count
    })
  }

  residentBytes(): number {
    return residentBytesOf(this.#process.pid!)
  }

  /** Collects the garbage first. */
  async heapBytes(): Promise<number> {
    this.#process.send('heap')
    const [bytes] = (await once(this.#process, 'message')) as [number]
    return bytes
  }

  kill(): void {
    killGroup(this.#process)
  }

  async #get<Answer>(path: string): Promise<Answer> {
    return (await json(await this.request('GET', path))) as Answer
  }

  async #until(goal: string, isReached: () => Promise<boolean>): Promise<void> {
    const endMs = performance.now() + waitMaxMs
    while (!(await isReached())) {
      if (this.#process.exitCode !== null) throw new Error(`a daemon exited before it had ${goal}`)
      if (performance.now() > endMs) {
        throw new Error(`a daemon had not ${goal} after ${waitMaxMs / 1000} s`)
      }
      await sleep(200)
    }
  }
}
