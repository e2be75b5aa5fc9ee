/**
 * Participants on hosts of their own. The hosts are network namespaces on one switch. The bench runs in namespaces too (see the script `bench`
 * in package.json), and the kernel removes all processes, networks and files with the first process of them, whatever ends it.
 */
import { execFileSync, spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, readdirSync, readFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { build } from 'esbuild'
import type { Place } from './products/product.ts'
import type { Answer, Command } from './worker.ts'

const cache = `${process.cwd()}/node_modules/.cache/lampfield-bench`
const root = '/mnt'
const server = '10.77.0.250'
const tls = { certificate: `${root}/certificate.pem`, key: `${root}/key.pem` }
/** Node's options for each worker, for example `--cpu-prof`. */
const nodeOptions = (process.env['BENCH_NODE'] ?? '').split(' ').filter(Boolean)
/** No command takes so long, unless the product lost something. */
const commandMs = 180_000
/** Hosts get new names each time, because the kernel removes the old ones a moment later. */
let hostCount = 0

const run = (command: string): void =>
  void execFileSync(command.split(' ')[0]!, command.split(' ').slice(1), { stdio: ['ignore', 'ignore', 'pipe'] })

export function prepareMachine(): void {
  run(`mount -t tmpfs none ${root}`)
  run('mount -t tmpfs none /run')
  run('ip link add switch up type bridge forward_delay 0 mcast_snooping 0')
  const key = `-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout ${tls.key}`
  run(`openssl req -x509 ${key} -out ${tls.certificate} -subj /CN=bench -addext subjectAltName=IP:${server},DNS:localhost`)
}

/** What the built file of a checkout exports. */
export type Built = typeof import('lampfield') & typeof import('lampfield/testing') & typeof import('../src/control/server.ts')

/**
 * Builds Lampfield from a checkout, as one file with its libraries, because a process starts faster so. Returns the file. The program lies beside it:
 * see `programOf`.
 */
export async function buildLampfield(checkout: string, name: string): Promise<string> {
  const banner = "import { createRequire } from 'node:module'; const require = createRequire(import.meta.url)"
  const outfile = `${cache}/${name}.mjs`
  const common = { bundle: true, platform: 'node', format: 'esm', logLevel: 'warning' } as const
  const whole = { ...common, external: ['classic-level'], banner: { js: banner } }
  const contents = ['index', 'testing', 'control/server'].map((file) => `export * from './src/${file}.ts'`).join('\n')
  await build({ ...whole, stdin: { contents, resolveDir: resolve(checkout) }, outfile })
  await build({ ...whole, entryPoints: [`${checkout}/src/cli/main.ts`], outfile: programOf(outfile) })
  await build({ ...common, entryPoints: ['bench/worker.ts'], packages: 'external', outfile: `${cache}/worker.mjs` })
  return outfile
}

/** It finds `package.json` two directories above itself. */
export const programOf = (lampfield: string): string => lampfield.replace('lampfield-bench/', 'lampfield-bench-')

/** The processor time of all threads that the bench has started, daemons among them, in milliseconds. With a name, of this program only. */
export function cpuMs(program?: string): number {
  const ofProcess = (pid: string): number[] => {
    try {
      if (program !== undefined && readFileSync(`/proc/${pid}/comm`, 'latin1').trim() !== program) return []
      return readdirSync(`/proc/${pid}/task`).map((task) =>
        Number(readFileSync(`/proc/${pid}/task/${task}/schedstat`, 'latin1').split(' ')[0]),
      )
    } catch {
      return [] // It has just ended.
    }
  }
  const pids = readdirSync('/proc').filter((name) => /^\d+$/.test(name) && Number(name) !== process.pid)
  return pids.flatMap(ofProcess).reduce((sum, ns) => sum + ns / 1e6, 0)
}

/** A host and the worker that runs on it. */
export class Host {
  readonly #name: string
  readonly #isGiven: boolean
  readonly directory: string = `${root}/host${(hostCount += 1)}`
  #process: ChildProcess | undefined
  readonly #calls = new Map<number, { resolve(answer: Answer): void; reject(error: Error): void }>()
  #lastId = 0

  /** Without `namespace` it is a new one on the switch. */
  constructor(
    readonly address: string,
    namespace?: string,
  ) {
    ;[this.#name, this.#isGiven] = [namespace ?? `host${hostCount}`, namespace !== undefined]
    mkdirSync(this.directory)
    if (this.#isGiven) return
    run(`ip netns add ${this.#name}`)
    run(`ip link add ${this.#name} up master switch type veth peer name eth0 netns ${this.#name}`)
    run(`ip -n ${this.#name} address add ${address}/24 dev eth0`)
    run(`ip -n ${this.#name} link set lo up`)
    run(`ip -n ${this.#name} link set eth0 up`)
  }

  get isRunning(): boolean {
    return this.#process !== undefined
  }

  /** Starts the worker, and resolves when it accepts commands. */
  async start(): Promise<void> {
    const args = ['netns', 'exec', this.#name, process.execPath, '--expose-gc', ...nodeOptions, `${cache}/worker.mjs`]
    // It leads a process group, so that its daemons end with it.
    const child = spawn('ip', args, {
      stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
      detached: true,
      env: { ...process.env, NODE_EXTRA_CA_CERTS: tls.certificate },
    })
    this.#process = child
    child.on('message', ({ id, answer, error }: { id: number; answer: Answer; error?: string }) => {
      if (error === undefined) this.#calls.get(id)?.resolve(answer)
      else this.#calls.get(id)?.reject(new Error(error))
      this.#calls.delete(id)
    })
    child.on('exit', () => {
      if (this.#process === child) this.#calls.forEach(({ reject }) => reject(new Error('the worker ended')))
    })
    await new Promise((resolve, reject) => this.#calls.set(0, { resolve, reject }))
  }

  tell(command: Command): Promise<Answer> {
    const id = (this.#lastId += 1)
    this.#process!.send({ id, command })
    return new Promise((resolve, reject) => {
      this.#calls.set(id, { resolve, reject })
      setTimeout(() => reject(new Error(`${command.do} took more than ${commandMs / 1000} s`)), commandMs).unref()
    })
  }

  /** Ends all processes of the host like kill -9. Returns the time. */
  kill(): number {
    const at = Number(process.hrtime.bigint()) / 1e6
    const child = this.#process
    this.#process = undefined
    try {
      if (child !== undefined) process.kill(-child.pid!, 'SIGKILL')
    } catch {
      // All processes of the host have already ended.
    }
    this.#calls.clear()
    return at
  }

  /** Pulls the network cable, or plugs it in again. Returns the time. */
  plug(isPlugged: boolean): number {
    const at = Number(process.hrtime.bigint()) / 1e6
    run(`ip link set ${this.#name} ${isPlugged ? 'master switch' : 'nomaster'}`)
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
    if (this.#isGiven) return
    // The kernel removes the namespace only a moment later. Until then the host would answer for its address.
    run(`ip link delete ${this.#name}`)
    run(`ip netns delete ${this.#name}`)
  }
}

/** Participants of one product, with numbers from 0. */
export class Cluster {
  readonly hosts: Host[]
  readonly #server: Host | undefined

  /** `lampfield` is a file that `buildLampfield` returned. */
  constructor(
    readonly product: string,
    readonly lampfield: string,
    hosts: number | Host[],
    hasServer = false,
  ) {
    this.hosts = Array.isArray(hosts) ? hosts : Array.from({ length: hosts }, (_, number) => new Host(`10.77.0.${number + 1}`))
    if (hasServer) this.#server = new Host(server)
  }

  /** Starts the participants with these numbers, or all, and waits until all see each other. */
  async start(numbers: readonly number[] = [...this.hosts.keys()]): Promise<void> {
    if (this.#server?.isRunning === false) {
      await this.#server.start()
      await this.#server.tell({ do: 'serve', product: this.product, place: this.#place(this.#server, -1) })
    }
    await Promise.all(numbers.map((number) => this.join(number)))
    await this.meet()
  }

  /** Starts one participant. Returns the time at which it began to join, after its program was loaded. */
  async join(number: number): Promise<number> {
    const host = this.hosts[number]!
    await host.start()
    return (await host.tell({ do: 'join', product: this.product, place: this.#place(host, number) })).at
  }

  /** Waits until each running participant sees each other one. Some products lose what is published before all are connected, so it is repeated. */
  async meet(): Promise<void> {
    const numbers = [...this.hosts.keys()].filter((number) => this.hosts[number]!.isRunning)
    let haveMet = false
    const meeting = Promise.all(
      numbers.map((other) =>
        this.expect(
          `Node/${other}`,
          'INUSE',
          numbers.filter((number) => number !== other),
        ),
      ),
    )
    const met = meeting.then(() => (haveMet = true))
    for (let pauseMs = 500; !haveMet; pauseMs *= 2) {
      for (const number of numbers) await this.hosts[number]!.tell({ do: 'set', key: `Node/${number}`, value: 'INUSE' })
      await Promise.race([met, sleep(pauseMs)])
    }
  }

  /** Resolves with the time at which the last of these participants sees the value. */
  async expect(key: string, value: string | undefined, numbers: readonly number[]): Promise<number> {
    const answers = await Promise.all(numbers.map((number) => this.hosts[number]!.tell({ do: 'expect', key, value })))
    return Math.max(...answers.map(({ at }) => at))
  }

  /** Resolves with the time at which the last of these participants has seen so many keys of storms. */
  async count(keys: number, numbers: readonly number[] = [...this.hosts.keys()]): Promise<number> {
    const answers = await Promise.all(numbers.map((number) => this.hosts[number]!.tell({ do: 'count', keys })))
    return Math.max(...answers.map(({ at }) => at))
  }

  /** Of each running participant. */
  usages(): Promise<Required<Answer>[]> {
    const running = this.hosts.filter(({ isRunning }) => isRunning)
    return Promise.all(running.map((host) => host.tell({ do: 'usage' }) as Promise<Required<Answer>>))
  }

  async stop(): Promise<void> {
    for (const host of [...this.hosts, this.#server]) await host?.remove()
  }

  #place(host: Host, number: number): Place {
    const { address, directory } = host
    return { number, address, addresses: this.hosts.map((each) => each.address), server, directory, tls, lampfield: this.lampfield }
  }
}
