/**
 * Where a worker runs: on a port of the loopback interface, or in a network namespace on a switch.
 */
import { execFileSync, spawn, type ChildProcess } from 'node:child_process'
import { randomInt } from 'node:crypto'
import { once } from 'node:events'
import { mkdirSync } from 'node:fs'
import { createServer } from 'node:net'
import { workerFile } from './build.ts'
import type { Answer, Command } from './worker.ts'

const root = '/mnt'
/** The host of a product's central server, and its certificate. */
export const serverAddress = '10.77.0.250'
export const tls = { certificate: `${root}/certificate.pem`, key: `${root}/key.pem` }
/** Node's options for each worker, for example `--cpu-prof`. */
const nodeOptions = (process.env['BENCH_NODE'] ?? '').split(' ').filter(Boolean)
/**
 * No command takes so long, unless the product lost something. A join can start several nodes of a
 * large cluster.
 */
const limitMsOf = (command: Command): number => (command.do === 'join' ? 600_000 : 180_000)
/** Hosts get new names each time, because the kernel removes the old ones a moment later. */
let hostCount = 0

export const now = (): number => Number(process.hrtime.bigint()) / 1e6
const run = (command: string): string =>
  execFileSync(command.split(' ')[0]!, command.split(' ').slice(1), {
    stdio: ['ignore', 'pipe', 'pipe'],
    encoding: 'utf8',
  })

/**
 * Makes the switch. Call it only in the namespaces that `main.ts` makes for a suite: it mounts over
 * `/mnt` and `/run`.
 */
export function prepareNamespaces(): void {
  run(`mount -t tmpfs none ${root}`)
  run('mount -t tmpfs none /run')
  run('ip link add switch up type bridge forward_delay 0 mcast_snooping 0')
  const key = `-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout ${tls.key}`
  run(
    `openssl req -x509 ${key} -out ${tls.certificate} -subj /CN=bench -addext subjectAltName=IP:${serverAddress},DNS:localhost`,
  )
}

/** A host and the worker that runs on it. */
export abstract class Host {
  /** Only hosts in namespaces have it on disk. */
  readonly directory: string = `${root}/host${(hostCount += 1)}`
  #process: ChildProcess | undefined
  readonly #calls = new Map<number, { resolve(answer: Answer): void; reject(error: Error): void }>()
  #lastId = 0

  constructor(
    readonly address: string,
    readonly port: number,
  ) {}

  /** Starts a partition between this host and all others, or ends it. Returns the time. */
  abstract plug(isPlugged: boolean): number
  protected abstract spawn(nodeArguments: readonly string[]): ChildProcess
  protected abstract end(child: ChildProcess): void

  get isRunning(): boolean {
    return this.#process !== undefined
  }

  /** Starts the worker, and resolves when it accepts commands. */
  async start(): Promise<void> {
    const child = this.spawn(['--expose-gc', ...nodeOptions, workerFile])
    this.#process = child
    child.on('message', ({ id, answer, error }: { id: number; answer: Answer; error?: string }) => {
      if (error === undefined) this.#calls.get(id)?.resolve(answer)
      else this.#calls.get(id)?.reject(new Error(error))
      this.#calls.delete(id)
    })
    child.on('exit', () => {
      if (this.#process === child) {
        this.#calls.forEach(({ reject }) => reject(new Error('the worker ended')))
      }
    })
    await new Promise((resolve, reject) => this.#calls.set(0, { resolve, reject }))
  }

  tell(command: Command): Promise<Answer> {
    const [id, limitMs] = [(this.#lastId += 1), limitMsOf(command)]
    this.#process!.send({ id, command })
    return new Promise((resolve, reject) => {
      this.#calls.set(id, { resolve, reject })
      setTimeout(
        () => reject(new Error(`${command.do} took more than ${limitMs / 1000} s`)),
        limitMs,
      ).unref()
    })
  }

  /** Ends all processes of the host like kill -9. Returns the time. */
  kill(): number {
    const [at, child] = [now(), this.#process]
    this.#process = undefined
    if (child !== undefined) this.end(child)
    this.#calls.clear()
    return at
  }

  async remove(): Promise<void> {
    // A process writes its profile when it ends by itself.
    if (nodeOptions.length > 0 && this.#process !== undefined) {
      this.#process.disconnect()
      await once(this.#process, 'exit')
      this.#process = undefined
    }
    this.kill()
  }
}

/**
 * Needs no rights and no tools. A partition resets all connections of the worker, like a firewall
 * that rejects packets.
 */
export class LoopbackHost extends Host {
  /**
   * Below the ports that the kernel gives to outgoing connections, so that a port stays free while
   * its node restarts.
   */
  static #lastPort = randomInt(24_000, 32_000)

  static async open(): Promise<LoopbackHost> {
    const port = (this.#lastPort += 1)
    const server = createServer().listen(port, '127.0.0.1')
    try {
      await once(server, 'listening')
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'EADDRINUSE') return this.open()
      throw error
    }
    await once(server.close(), 'close')
    return new LoopbackHost('127.0.0.1', port)
  }

  plug(isPlugged: boolean): number {
    const at = now()
    void this.tell({ do: 'plug', isPlugged })
    return at
  }

  protected spawn(nodeArguments: readonly string[]): ChildProcess {
    return spawn(process.execPath, [...nodeArguments, '--firewall'], {
      stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
    })
  }

  protected end(child: ChildProcess): void {
    child.kill('SIGKILL')
  }
}

/**
 * Has a TCP stack of its own. A partition drops its packets without notice, like a pulled cable.
 */
export class NamespaceHost extends Host {
  readonly #name: string
  readonly #isGiven: boolean

  /** Without `namespace` it is a new one on the switch. */
  constructor(address: string, namespace?: string) {
    super(address, 4001)
    ;[this.#name, this.#isGiven] = [namespace ?? `host${hostCount}`, namespace !== undefined]
    mkdirSync(this.directory)
    if (this.#isGiven) return
    run(`ip netns add ${this.#name}`)
    run(`ip link add ${this.#name} up master switch type veth peer name eth0 netns ${this.#name}`)
    run(`ip -n ${this.#name} address add ${address}/24 dev eth0`)
    run(`ip -n ${this.#name} link set lo up`)
    run(`ip -n ${this.#name} link set eth0 up`)
  }

  /** New hosts with the addresses 10.77.0.1, 10.77.0.2 and so on. */
  static several(count: number): NamespaceHost[] {
    return Array.from({ length: count }, (_, number) => new NamespaceHost(`10.77.0.${number + 1}`))
  }

  plug(isPlugged: boolean): number {
    const at = now()
    run(`ip link set ${this.#name} ${isPlugged ? 'master switch' : 'nomaster'}`)
    return at
  }

  /**
   * From now on it drops incoming IP packets at random. On the way out, the kernel would tell TCP
   * of the loss.
   */
  dropPackets(percent: number): void {
    // Otherwise a virtual card passes many TCP segments as one packet.
    run(`ip -n ${this.#name} link set eth0 gso_max_segs 1`)
    const rule = `counter numgen random mod 1000000 < ${Math.round(percent * 10_000)} counter drop`
    run(
      `ip netns exec ${this.#name} nft flush ruleset; table ip loss { chain input { type filter hook input priority 0; ${rule}; }; }`,
    )
  }

  /** Since `dropPackets`. */
  get packets(): { readonly arrived: number; readonly dropped: number } {
    const [arrived, dropped] = run(`ip netns exec ${this.#name} nft list ruleset`).match(
      /(?<=packets )\d+/g,
    )!
    return { arrived: Number(arrived), dropped: Number(dropped) }
  }

  /** The program leads a process group, so that `killGroup` also stops its children. */
  spawnProgram(command: readonly string[], env: NodeJS.ProcessEnv): ChildProcess {
    return spawn('ip', ['netns', 'exec', this.#name, ...command], {
      stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
      detached: true,
      env,
    })
  }

  protected spawn(nodeArguments: readonly string[]): ChildProcess {
    const env = { ...process.env, NODE_EXTRA_CA_CERTS: tls.certificate }
    return this.spawnProgram([process.execPath, ...nodeArguments], env)
  }

  protected end(child: ChildProcess): void {
    killGroup(child)
  }

  override async remove(): Promise<void> {
    await super.remove()
    if (this.#isGiven) return
    // The kernel removes the namespace only a moment later. Until then the host would answer for
    // its address.
    run(`ip link delete ${this.#name}`)
    run(`ip netns delete ${this.#name}`)
  }
}

/** Kills a detached process and all that it has started. */
export function killGroup({ pid }: ChildProcess): void {
  try {
    process.kill(-pid!, 'SIGKILL')
  } catch {
    // All of them have already ended.
  }
}
