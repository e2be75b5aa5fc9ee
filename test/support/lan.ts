/** Hosts for tests: network namespaces on one Ethernet switch. */
import { execFileSync } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { hasPrerequisites } from './machine.ts'

/** What ends with a test, or with all tests of a file. */
export interface Lifetime {
  onTestFinished(cleanup: () => void | Promise<void>): void
  skip?(): void
}

/**
 * Hosts on one Ethernet switch: 10.77.0.1, 10.77.0.2 ... with no other address or route. They are
 * removed with their lifetime.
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
      // A new IPv6 address is usable at once.
      ip(`-n ${host} address add ${address} dev eth0${address.includes(':') ? ' nodad' : ''}`)
      ip(`-n ${host} link set lo up`)
      ip(`-n ${host} link set eth0 up`)
    }
  }

  /**
   * Plugs a card of another namespace into the switch, as number 254 and the gateway of all hosts.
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

  /** Cuts the connections among these hosts. Each of them still reaches all others. */
  isolateFromEachOther(hosts: readonly string[]): void {
    for (const host of hosts) this.#setSwitchPort(host, 'type bridge_slave isolated on')
  }

  #setSwitchPort(host: string, setting: string): void {
    ip(`-n ${this.#switch} link set port${this.hosts.indexOf(host)} ${setting}`)
  }
}

/** Connects IPv4 networks by a router, which passes no multicast. */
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

/** Docker gives its bridge the same address on every host. */
export function addDockerBridge(host: string): void {
  ip(`-n ${host} link add docker0 up type veth peer name container`)
  ip(`-n ${host} link set container up`)
  ip(`-n ${host} address add 172.17.0.1/16 dev docker0`)
}

/** A container with the network that Docker gives it for "-p 4001:4001". It needs `nft`. */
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

/** Runs `ip` of iproute2. */
export function ip(command: string): void {
  execFileSync('ip', command.split(' '), { stdio: ['ignore', 'ignore', 'pipe'] })
}
