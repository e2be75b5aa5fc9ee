/** Builds test networks from Linux network namespaces, each of which acts as one host. */
import { execFileSync } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { hasPrerequisites } from './machine.ts'
import { toTuple, type Tuple } from './tuple.ts'

/** A scope in which to register cleanups: either one test, or all tests of a file. */
export interface Lifetime {
  onTestFinished(cleanup: () => void | Promise<void>): void
  skip?(): void
}

/**
 * A set of hosts on one Ethernet switch. By default they have the addresses 10.77.0.1, 10.77.0.2
 * and so on, and no other address or route. The hosts are removed when `lifetime` finishes.
 */
export class Lan {
  readonly #switch: string = `lampfield-${randomUUID()}`
  readonly #addressOf: (number: number) => string
  readonly hosts: string[]

  constructor(
    lifetime: Lifetime,
    hostCount: number,
    addressOf = (number: number): string => `10.77.0.${number}/24`,
  ) {
    this.#addressOf = addressOf
    this.hosts = Array.from({ length: hostCount }, (_, index) => `${this.#switch}-${index + 1}`)
    if (!hasPrerequisites('root', 'ip')) lifetime.skip?.()
    ip(`netns add ${this.#switch}`)
    lifetime.onTestFinished(() =>
      [this.#switch, ...this.hosts].forEach((namespace) => ip(`netns delete ${namespace}`)),
    )
    ip(`-n ${this.#switch} link add switch up type bridge forward_delay 0 mcast_snooping 0`)
    for (const [index, host] of this.hosts.entries()) {
      ip(`netns add ${host}`)
      ip(
        `-n ${this.#switch} link add port${index} up master switch type veth peer name eth0 netns ${host}`,
      )
      const address = addressOf(index + 1)
      // `nodad` skips duplicate address detection, so that an IPv6 address is usable immediately.
      ip(`-n ${host} address add ${address} dev eth0${address.includes(':') ? ' nodad' : ''}`)
      ip(`-n ${host} link set lo up`)
      ip(`-n ${host} link set eth0 up`)
    }
  }

  /**
   * Connects the namespace `router` to the switch as host 254, and makes it the default gateway of
   * all hosts.
   */
  addGateway(router: string, interfaceName: string): void {
    const address = this.#addressOf(254)
    ip(
      `-n ${this.#switch} link add gateway up master switch type veth peer name ${interfaceName} netns ${router}`,
    )
    ip(`-n ${router} address add ${address} dev ${interfaceName}`)
    ip(`-n ${router} link set ${interfaceName} up`)
    for (const host of this.hosts) ip(`-n ${host} route add default via ${address.split('/')[0]}`)
  }

  unplug(host: string): void {
    this.#setSwitchPort(host, 'nomaster')
  }

  plug(host: string): void {
    this.#setSwitchPort(host, 'master switch')
  }

  /** Blocks all traffic among the given hosts. Each of them can still reach the remaining hosts. */
  isolateFromEachOther(hosts: readonly string[]): void {
    for (const host of hosts) this.#setSwitchPort(host, 'type bridge_slave isolated on')
  }

  #setSwitchPort(host: string, setting: string): void {
    ip(`-n ${this.#switch} link set port${this.hosts.indexOf(host)} ${setting}`)
  }
}

/** Creates a LAN that the test does not rewire, and returns its hosts. */
export function createHosts<Count extends number>(
  lifetime: Lifetime,
  count: Count,
): Tuple<string, Count> {
  return toTuple(count, new Lan(lifetime, count).hosts)
}

/** Connects IPv4 LANs through a router, which does not forward multicast. */
export function connectByRouter(lifetime: Lifetime, lans: readonly Lan[]): void {
  const router = `lampfield-${randomUUID()}`
  ip(`netns add ${router}`)
  lifetime.onTestFinished(() => ip(`netns delete ${router}`))
  execFileSync('ip', [
    'netns',
    'exec',
    router,
    'sh',
    '-c',
    'echo 1 > /proc/sys/net/ipv4/ip_forward',
  ])
  for (const [index, lan] of lans.entries()) lan.addGateway(router, `eth${index}`)
}

/** Adds a `docker0` interface with Docker's default address, which is the same on every host. */
export function addDockerBridge(host: string): void {
  ip(`-n ${host} link add docker0 up type veth peer name container`)
  ip(`-n ${host} link set container up`)
  ip(`-n ${host} address add 172.17.0.1/16 dev docker0`)
}

/**
 * Creates a namespace behind NAT on a host, with the network of `docker run -p 4001:4001`. Requires
 * `nft`.
 */
export function createContainer(lifetime: Lifetime, host: string): string {
  const container = `${host}-container`
  ip(`netns add ${container}`)
  lifetime.onTestFinished(() => ip(`netns delete ${container}`))
  ip(
    `-n ${host} link add docker0 up type veth peer name eth0 address 02:42:ac:11:00:02 netns ${container}`,
  )
  ip(`-n ${host} address add 172.17.0.1/16 dev docker0`)
  ip(`-n ${container} address add 172.17.0.2/16 dev eth0`)
  ip(`-n ${container} link set lo up`)
  ip(`-n ${container} link set eth0 up`)
  ip(`-n ${container} route add default via 172.17.0.1`)
  const inHost = (...command: string[]): void =>
    void execFileSync('ip', ['netns', 'exec', host, ...command])
  inHost('sh', '-c', 'echo 1 > /proc/sys/net/ipv4/ip_forward')
  const portForwardChain =
    'chain prerouting { type nat hook prerouting priority -100; iifname eth0 tcp dport 4001 dnat to 172.17.0.2; };'
  const masqueradeChain =
    'chain postrouting { type nat hook postrouting priority 100; oifname eth0 masquerade; };'
  inHost('nft', `table ip nat { ${portForwardChain} ${masqueradeChain} }`)
  return container
}

/** Runs an `ip` command from iproute2. */
export function ip(command: string): void {
  execFileSync('ip', command.split(' '), { stdio: ['ignore', 'ignore', 'pipe'] })
}
