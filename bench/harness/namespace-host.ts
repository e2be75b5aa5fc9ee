/** Hosts in Linux network namespaces, on a bridge that has no link to any other network. */
import { execFileSync, spawn, type ChildProcess } from 'node:child_process'
import { mkdirSync } from 'node:fs'
import { Host, ipcSpawnOptions } from './host.ts'
import { range } from './numbers.ts'
import { killGroup } from './processes.ts'
import { now } from './time.ts'

const mountPoint = '/mnt'
/** The host of a product's central server. */
export const serverAddress = '10.77.0.250'
export const tls = { certificate: `${mountPoint}/certificate.pem`, key: `${mountPoint}/key.pem` }
const workerEnv: NodeJS.ProcessEnv = { ...process.env, NODE_EXTRA_CA_CERTS: tls.certificate }

/** No name is used twice, because the kernel removes a namespace with a delay. */
let hostCount = 0

/** Call it only inside the namespaces of a job, because it mounts over `/mnt` and `/run`. */
export function prepareNamespaces(): void {
  run(`mount -t tmpfs none ${mountPoint}`)
  run('mount -t tmpfs none /run')
  run('ip link add switch up type bridge forward_delay 0 mcast_snooping 0')

  const key = `-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout ${tls.key}`
  const subject = `-subj /CN=bench -addext subjectAltName=IP:${serverAddress},DNS:localhost`
  run(`openssl req -x509 ${key} ${subject} -out ${tls.certificate}`)
}

/** A host with its own TCP stack. A partition drops its packets, like a pulled cable. */
export class NamespaceHost extends Host {
  readonly #namespace: string
  readonly #ownsNamespace: boolean

  /** New hosts with the addresses 10.77.0.1, 10.77.0.2 and so on. */
  static createMany(count: number): NamespaceHost[] {
    return range(count).map((number) => new NamespaceHost(`10.77.0.${number + 1}`))
  }

  /** Without `namespace`, the host gets a new one on the bridge. */
  constructor(address: string, namespace?: string) {
    hostCount += 1
    super(address, 4001, `${mountPoint}/host${hostCount}`)
    this.#namespace = namespace ?? `host${hostCount}`
    this.#ownsNamespace = namespace === undefined

    mkdirSync(this.directory)
    if (this.#ownsNamespace) this.#createNamespace()
  }

  isolate(): number {
    const isolatedAt = now()
    run(`ip link set ${this.#namespace} nomaster`)
    return isolatedAt
  }

  reconnect(): number {
    const healedAt = now()
    run(`ip link set ${this.#namespace} master switch`)
    return healedAt
  }

  /** Drops incoming IP packets at random. The kernel would report an outgoing loss to TCP. */
  dropPackets(percent: number): void {
    // A virtual interface otherwise passes many TCP segments as one packet.
    run(`ip -n ${this.#namespace} link set eth0 gso_max_segs 1`)

    const rule = `counter numgen random mod 1000000 < ${Math.round(percent * 10_000)} counter drop`
    const chain = `chain input { type filter hook input priority 0; ${rule}; }`
    run(`ip netns exec ${this.#namespace} nft flush ruleset; table ip loss { ${chain}; }`)
  }

  /** The counters start with `dropPackets`. */
  countPackets(): { readonly arrived: number; readonly dropped: number } {
    const rules = run(`ip netns exec ${this.#namespace} nft list ruleset`)
    const [arrived, dropped] = rules.match(/(?<=packets )\d+/g)!
    return { arrived: Number(arrived), dropped: Number(dropped) }
  }

  /** The process leads a group, so that `killGroup` also kills its children. */
  spawnNode(args: readonly string[], env = workerEnv): ChildProcess {
    return spawn('ip', ['netns', 'exec', this.#namespace, process.execPath, ...args], {
      ...ipcSpawnOptions,
      detached: true,
      env,
    })
  }

  protected killProcess(child: ChildProcess): void {
    killGroup(child)
  }

  override async remove(): Promise<void> {
    await super.remove()
    if (!this.#ownsNamespace) return

    // With its link, the host would answer for its address until the namespace is gone.
    run(`ip link delete ${this.#namespace}`)
    run(`ip netns delete ${this.#namespace}`)
  }

  #createNamespace(): void {
    const name = this.#namespace
    run(`ip netns add ${name}`)
    run(`ip link add ${name} up master switch type veth peer name eth0 netns ${name}`)
    run(`ip -n ${name} address add ${this.address}/24 dev eth0`)
    run(`ip -n ${name} link set lo up`)
    run(`ip -n ${name} link set eth0 up`)
    // The queries of mDNS follow the default route.
    run(`ip -n ${name} route add default dev eth0`)
  }
}

function run(commandLine: string): string {
  const [command, ...args] = commandLine.split(' ')
  return execFileSync(command!, args, { stdio: ['ignore', 'pipe', 'pipe'], encoding: 'utf8' })
}
