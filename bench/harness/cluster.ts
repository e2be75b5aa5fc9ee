import { setTimeout as sleep } from 'node:timers/promises'
import type { ParticipantOptions } from '../products/product.ts'
import { executableOf } from './build.ts'
import type { Host, CommandResult } from './host.ts'
import { NamespaceHost, serverAddress, tls } from './namespace-host.ts'
import { sum } from './numbers.ts'
import type { Bench } from './suite.ts'
import { repeatUntil } from './time.ts'

/** libp2p and gossipsub finish the setup of a connection within this time. */
export const settleMs = 1000

export type Usage = CommandResult<'usage'>

export interface ClusterOptions extends Pick<ParticipantOptions, 'group' | 'mdns'> {
  /** The default is the library. */
  readonly product?: string
}

/**
 * The participants of one product, each on its own host. Each `until…` method resolves with the
 * time at which the last host met the condition. By default it waits for all running hosts.
 */
export class Cluster implements AsyncDisposable {
  readonly #lampfield: string
  readonly #product: string
  readonly #options: ClusterOptions
  readonly #server: Host | undefined

  constructor(
    bench: Bench,
    readonly hosts: readonly Host[],
    { product = 'Lampfield', ...options }: ClusterOptions = {},
  ) {
    this.#lampfield = bench.lampfield
    this.#product = product
    this.#options = options

    const hasServer = bench.products.get(product)?.serve !== undefined
    this.#server = hasServer ? new NamespaceHost(serverAddress) : undefined
  }

  get first(): Host {
    return this.hosts[0]!
  }

  get last(): Host {
    return this.hosts.at(-1)!
  }

  get running(): Host[] {
    return this.hosts.filter(({ isRunning }) => isRunning)
  }

  othersThan(host: Host): Host[] {
    return this.running.filter((other) => other !== host)
  }

  /** Starts participants, and lets them settle. Returns the time at which all saw each other. */
  async start(hosts = this.hosts): Promise<number> {
    if (this.#server?.isRunning === false) {
      this.#server.start()
      await this.#server.call('serve', this.#product, this.#participantOptionsOf(this.#server))
    }

    await Promise.all(hosts.map((host) => this.join(host)))
    const metAt = await this.exchangePresence()
    await sleep(settleMs)
    return metAt
  }

  /** Starts one participant. Returns the time at which its worker began to load the product. */
  join(host: Host): Promise<number> {
    host.start()
    return host.call('join', this.#product, this.#participantOptionsOf(host))
  }

  /** Each participant publishes its presence until all others see it. Returns that time. */
  async exchangePresence(): Promise<number> {
    const met = latestTime(this.running, (host) => this.untilSeesOthers(host))

    // Some products lose what is published before all are connected.
    await repeatUntil(met, () =>
      latestTime(this.running, (host) => host.call('set', this.#presenceKeyOf(host), 'INUSE')),
    )
    return met
  }

  /**
   * Nodes of Lampfield converge through relays, and go on with their handshakes afterwards. This
   * waits until each pair has a direct connection.
   */
  async untilFullMesh(): Promise<void> {
    const others = this.running.length - 1
    await Promise.all(this.running.map((host) => host.call('untilConnected', others)))
  }

  untilSeesOthers(host: Host): Promise<number> {
    return latestTime(this.othersThan(host), (other) =>
      host.call('untilValue', this.#presenceKeyOf(other), 'INUSE'),
    )
  }

  /** Waits until the observers have dropped the states of a host. */
  untilDropped(host: Host, observers = this.othersThan(host)): Promise<number> {
    return this.untilValue(this.#presenceKeyOf(host), undefined, observers)
  }

  /** Waits until an isolated host and the others have dropped each other's states. */
  async untilSplit(isolated: Host): Promise<number> {
    const droppedAt = await this.untilDropped(isolated)
    const aloneAt = await latestTime(this.othersThan(isolated), (other) =>
      this.untilDropped(other, [isolated]),
    )
    return Math.max(droppedAt, aloneAt)
  }

  untilValue(key: string, value: string | undefined, hosts = this.running): Promise<number> {
    return latestTime(hosts, (host) => host.call('untilValue', key, value))
  }

  /** `keys` is the total of all bursts so far. */
  untilBurst(keys: number, hosts = this.running): Promise<number> {
    return latestTime(hosts, (host) => host.call('untilBurst', keys))
  }

  /** Waits until exactly this many keys have the value of the round. */
  untilRound(round: number, keys: number, hosts = this.running): Promise<number> {
    return latestTime(hosts, (host) => host.call('untilRound', round, keys))
  }

  /** Each host gives its own keys the value of the round. Returns when the first one began. */
  async writeRound(round: number, keys: number, hosts = this.running): Promise<number> {
    const writes = hosts.map((host) =>
      host.call('writeRound', round, { first: this.hosts.indexOf(host) * keys, keys }),
    )
    return Math.min(...(await Promise.all(writes)))
  }

  usages(): Promise<Usage[]> {
    return Promise.all(this.running.map((host) => host.call('usage')))
  }

  async total(counter: keyof Usage): Promise<number> {
    const usages = await this.usages()
    return sum(usages.map((usage) => usage[counter]))
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const host of this.hosts) await host.remove()
    await this.#server?.remove()
  }

  #presenceKeyOf(host: Host): string {
    return `Node/${this.hosts.indexOf(host)}`
  }

  #participantOptionsOf(host: Host): ParticipantOptions {
    return {
      ...this.#options,
      number: this.hosts.indexOf(host),
      address: host.address,
      directory: host.directory,
      addresses: this.hosts.map(({ address }) => address),
      ports: this.hosts.map(({ port }) => port),
      server: serverAddress,
      tls,
      lampfield: this.#lampfield,
      executable: executableOf(this.#lampfield),
    }
  }
}

async function latestTime(
  hosts: readonly Host[],
  timeOf: (host: Host) => Promise<number>,
): Promise<number> {
  return Math.max(...(await Promise.all(hosts.map(timeOf))))
}
