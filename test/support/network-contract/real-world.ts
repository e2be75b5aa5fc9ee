/**
 * Runs a scenario of the network contract on libp2p. Each node is a process, each host a network
 * namespace, and each fault an nftables rule.
 */
import { execFileSync, spawn, type ChildProcess } from 'node:child_process'
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import type { Direction, FirewallAction } from '../../../src/testing/virtual-line.ts'
import { bundle } from '../bundle.ts'
import { ip, Lan, type Lifetime } from '../lan.ts'
import { sleep } from '../wait.ts'
import { addRouter, WanLink } from '../wan-link.ts'
import type { Call, Reply } from './driver-process.ts'
import type { NetworkEvent } from './driver.ts'
import type { Scenario } from './scenarios.ts'
import {
  lanHosts,
  World,
  type DriverProcess,
  type HostName,
  type LanHost,
  type Layout,
} from './world.ts'

const program = await bundle('test/support/network-contract/driver-process.ts')

const verdicts = {
  drop: 'drop',
  reject: 'reject with icmp type port-unreachable',
  reset: 'reject with tcp reset',
}
const newConnections = 'tcp flags & (syn | ack) == syn'
const lanIpOf = (host: LanHost): string => `10.77.0.${lanHosts.indexOf(host) + 1}`
const routerIp = `10.77.0.${lanHosts.length + 1}`

/**
 * Scenarios wait concurrently, but take turns to build their networks and to start their processes.
 * Otherwise the load would delay the scenarios that are already running.
 */
let lastTurn: Promise<unknown> = Promise.resolve()
function inTurn<Result>(work: () => Promise<Result>): Promise<Result> {
  const turn = lastTurn.then(work)
  lastTurn = turn.catch(() => {})
  return turn
}

export async function runOnLibp2p({ layout = {}, run }: Scenario, test: Lifetime): Promise<void> {
  await run(await inTurn(() => RealWorld.create(layout, test)))
}

class RealWorld extends World {
  readonly #namespaces = new Map<HostName | 'router', string>()
  readonly #processes: { readonly host: HostName; readonly child: ChildProcess }[] = []
  readonly #cutHosts = new Set<LanHost>()
  readonly #poweredOffHosts = new Set<HostName>()
  #link: WanLink | undefined

  private constructor(
    private readonly layout: Layout,
    private readonly lifetime: Lifetime,
  ) {
    super()
  }

  static async create(layout: Layout, lifetime: Lifetime): Promise<RealWorld> {
    const world = new RealWorld(layout, lifetime)
    const { hosts } = new Lan(lifetime, lanHosts.length + 1)
    for (const [index, host] of lanHosts.entries()) world.#namespaces.set(host, hosts[index]!)
    world.#namespaces.set('router', addRouter(hosts))
    if (layout.link !== undefined) await world.#addLink(layout.link)
    return world
  }

  async #addLink({ nat, ...options }: NonNullable<Layout['link']>): Promise<void> {
    this.#link = await WanLink.open(this.lifetime, this.#namespaces.get('router')!, options)
    const { host, address } = this.#link
    this.#namespaces.set('far', host)
    if (nat === undefined) return

    this.#setRule('router', 'masq', 'nat hook postrouting', `ip saddr ${address} masquerade`)
    this.setLinkFirewall(undefined)
    if (nat === 'closed') return
    const forward = `iifname eth0 ip daddr ${routerIp} tcp dport 4001 dnat to ${address}`
    this.#setRule('router', 'port_forward', 'nat hook prerouting', forward)
  }

  /** Replaces the only rule of a chain. Without a rule, the chain is left empty. */
  #setRule(host: HostName | 'router', chain: string, hook: string, rule?: string): void {
    this.#nft(host, [
      `add chain ip contract ${chain} { type ${hook} priority 0; }`,
      `flush chain ip contract ${chain}`,
      ...(rule === undefined ? [] : [`add rule ip contract ${chain} ${rule}`]),
    ])
  }

  #nft(host: HostName | 'router', commands: readonly string[]): void {
    const script = ['add table ip contract', ...commands].join('; ')
    execFileSync('ip', ['netns', 'exec', this.#namespaces.get(host)!, 'nft', script])
  }

  now(): number {
    return performance.now()
  }

  sleep(ms: number): Promise<void> {
    return sleep(ms)
  }

  cut(from: LanHost, to: LanHost): void {
    this.#cutHosts.add(to)
    this.#setRule(to, 'cut', 'filter hook input', `ip saddr ${lanIpOf(from)} drop`)
  }

  heal(): void {
    for (const host of this.#cutHosts) this.#setRule(host, 'cut', 'filter hook input')
    this.#cutHosts.clear()
  }

  setFirewall(host: LanHost, action: FirewallAction | undefined): void {
    const rule = action && `iifname eth0 ${newConnections} ${verdicts[action]}`
    this.#setRule(host, 'firewall', 'filter hook input', rule)
  }

  setLinkFirewall(chosenAction: FirewallAction | undefined): void {
    const action = chosenAction ?? (this.layout.link?.nat === undefined ? undefined : 'drop')
    const rule = action && `iifname eth0 ${newConnections} ${verdicts[action]}`
    this.#setRule('router', 'to_router', 'filter hook input', rule)

    const exemption = this.layout.link?.nat === 'forwarded' ? 'ct status & dnat == 0 ' : ''
    this.#setRule('router', 'to_site', 'filter hook forward', rule && exemption + rule)
  }

  setOutage(action: FirewallAction | undefined): void {
    const rule = action && `meta l4proto tcp ${verdicts[action]}`
    this.#setRule('router', 'outage', 'filter hook forward', rule)
  }

  forgetConnections(resets?: Direction): void {
    this.#link!.forgetConnections(resets)
  }

  /** Moves the network interface to a new namespace, whose kernel knows no connection. */
  powerOff(host: LanHost): void {
    const oldNamespace = this.#namespaces.get(host)!
    const namespace = `${oldNamespace}-rebooted`
    ip(`netns add ${namespace}`)
    this.lifetime.onTestFinished(() => ip(`netns delete ${namespace}`))
    ip(`-n ${oldNamespace} link set eth0 netns ${namespace}`)

    this.#namespaces.set(host, namespace)
    this.#poweredOffHosts.add(host)
    for (const each of this.#processes) if (each.host === host) each.child.kill('SIGKILL')
  }

  protected spawn(host: HostName, report: (event: NetworkEvent) => void): Promise<DriverProcess> {
    return inTurn(async () => {
      const namespace = this.#namespaces.get(host)!
      if (this.#poweredOffHosts.delete(host)) {
        ip(`-n ${namespace} address add ${lanIpOf(host as LanHost)}/24 dev eth0`)
        for (const device of ['lo', 'eth0']) ip(`-n ${namespace} link set ${device} up`)
      }
      // Without an IPv6 address, mDNS cannot bypass the rules.
      if (host !== 'far') ip(`-n ${namespace} -6 address flush dev eth0`)
      this.#writeHostsFile(namespace)

      const flags = this.layout.hasDiscovery === true ? ['--mdns'] : []
      const child = spawn('ip', ['netns', 'exec', namespace, process.execPath, program, ...flags], {
        stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
        serialization: 'advanced',
      })
      this.#processes.push({ host, child })
      this.lifetime.onTestFinished(() => void child.kill('SIGKILL'))
      return attach(child, report)
    })
  }

  /** `ip netns exec` mounts the files of this directory over those in `/etc`. */
  #writeHostsFile(namespace: string): void {
    const directory = `/etc/netns/${namespace}`
    const lines = lanHosts.map((host) => `${lanIpOf(host)} ${host}\n`)
    const farIp = this.layout.link?.nat === 'forwarded' ? routerIp : this.#link?.address
    if (farIp !== undefined) lines.push(`${farIp} far\n`)

    mkdirSync(directory, { recursive: true })
    this.lifetime.onTestFinished(() => rmSync(directory, { recursive: true, force: true }))
    writeFileSync(`${directory}/hosts`, lines.join(''))
    writeFileSync(`${directory}/nsswitch.conf`, 'hosts: files\n')
  }
}

/** Resolves once the child process takes calls. */
async function attach(
  child: ChildProcess,
  report: (event: NetworkEvent) => void,
): Promise<DriverProcess> {
  const calls = new Map<number, { resolve(result: unknown): void; reject(error: Error): void }>()
  const replyTo = (id: number): Promise<unknown> =>
    new Promise((resolve, reject) => calls.set(id, { resolve, reject }))

  child.on('message', (reply: Reply) => {
    if ('event' in reply) report(reply.event)
    else if (reply.error === undefined) calls.get(reply.id)!.resolve(reply.result)
    else calls.get(reply.id)!.reject(new Error(reply.error))
  })
  // A call to a process that a scenario has killed never returns, as on the virtual network.
  child.on('exit', (code) => {
    if (code === null) return
    for (const { reject } of calls.values()) reject(new Error(`the process exited with ${code}`))
  })
  await replyTo(0)

  return {
    call(method, args) {
      const call: Call = { id: calls.size, method, args }
      child.send(call)
      return replyTo(call.id)
    },
    freeze: () => void child.kill('SIGSTOP'),
    thaw: () => void child.kill('SIGCONT'),
    crash: () => void child.kill('SIGKILL'),
  }
}
