/**
 * Benchmark hosts in Linux network namespaces, connected by a bridge that is isolated from all
 * other networks.
 */
import { execFileSync, spawn, type ChildProcess } from 'node:child_process'
import { mkdirSync } from 'node:fs'
import { Host, ipcSpawnOptions } from './host.ts'
import { range } from './numbers.ts'
import { mountPrivateRun } from './private-run.ts'
import { killGroup } from './processes.ts'
import { now } from './time.ts'

/** Holds the files of all hosts. It is in memory, and exists only in the suite's mount namespace. */
const scratchDirectory = '/run/lampfield-bench'
/** Address of the central server, for products that have one (such as Redis). */
export const serverAddress = '10.77.0.250'
export const tls = {
  certificate: `${scratchDirectory}/certificate.pem`,
  key: `${scratchDirectory}/key.pem`,
}
const workerEnv: NodeJS.ProcessEnv = { ...process.env, NODE_EXTRA_CA_CERTS: tls.certificate }

/**
 * Counter that gives each namespace a unique name. Names are never reused, because the kernel
 * removes a namespace asynchronously.
 */
let hostCount = 0

/**
 * Sets up the temporary file system, the network bridge and the TLS certificate that the hosts
 * use. It mounts over `/run`, so call it only inside the private namespaces that `job.ts` creates.
 */
export function prepareNamespaces(): void {
  // `ip netns` writes to `/run`, and a checkout on a removable disk can be below `/run/media`.
  mountPrivateRun(process.cwd())
  mkdirSync(scratchDirectory)
  run('ip link add switch up type bridge forward_delay 0 mcast_snooping 0')

  const key = `-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout ${tls.key}`
  const subject = `-subj /CN=bench -addext subjectAltName=IP:${serverAddress},DNS:localhost`
  run(`openssl req -x509 ${key} ${subject} -out ${tls.certificate}`)
}

/**
 * A host in a network namespace, with its own TCP stack. A partition silently drops its packets,
 * like a pulled cable.
 */
export class NamespaceHost extends Host {
  readonly #namespace: string
  readonly #ownsNamespace: boolean

  /** Creates `count` hosts with the addresses 10.77.0.1, 10.77.0.2 and so on. */
  static createMany(count: number): NamespaceHost[] {
    return range(count).map((number) => new NamespaceHost(`10.77.0.${number + 1}`))
  }

  /**
   * Creates a host in an existing network namespace or, if `namespace` is omitted, in a new one
   * attached to the bridge.
   */
  constructor(address: string, namespace?: string) {
    hostCount += 1
    super(address, 4001, `${scratchDirectory}/host${hostCount}`)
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

  /**
   * Randomly drops a percentage of this host's incoming IP packets. Dropping outgoing packets would
   * be unrealistic, because the kernel reports such a loss to the local TCP stack.
   */
  dropPackets(percent: number): void {
    // Disable segmentation offload, with which the virtual interface would pass many TCP segments
    // as a single packet.
    run(`ip -n ${this.#namespace} link set eth0 gso_max_segs 1`)

    const rule = `counter numgen random mod 1000000 < ${Math.round(percent * 10_000)} counter drop`
    const chain = `chain input { type filter hook input priority 0; ${rule}; }`
    run(`ip netns exec ${this.#namespace} nft flush ruleset; table ip loss { ${chain}; }`)
  }

  /**
   * Returns how many packets have arrived and how many were dropped since `dropPackets` was called.
   */
  countPackets(): { readonly arrived: number; readonly dropped: number } {
    const rules = run(`ip netns exec ${this.#namespace} nft list ruleset`)
    const [arrived, dropped] = rules.match(/(?<=packets )\d+/g)!
    return { arrived: Number(arrived), dropped: Number(dropped) }
  }

  /**
   * Spawns Node.js in this host's namespace. The process gets its own process group, so that
   * `killGroup` also kills its children.
   */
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

    // Delete the link explicitly. Namespaces are removed asynchronously, and until then the old
    // host would keep responding on its address.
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
    // Add a default route, because mDNS multicast queries are sent along it.
    run(`ip -n ${name} route add default dev eth0`)
  }
}

function run(commandLine: string): string {
  const [command, ...args] = commandLine.split(' ')
  return execFileSync(command!, args, { stdio: ['ignore', 'pipe', 'pipe'], encoding: 'utf8' })
}
