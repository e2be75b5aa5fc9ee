/** Starts and drives a cluster of real processes for a benchmark. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { ParticipantOptions } from '../products/product.ts'
import { daemonEnvironmentOf, executableOf } from './build.ts'
import type { Host, CommandResult } from './host.ts'
import { NamespaceHost, serverAddress, tls } from './namespace-host.ts'
import { sum } from './numbers.ts'
import type { Bench } from './experiment.ts'
import { repeatUntil } from './time.ts'

/** Time allowed for libp2p and gossipsub to finish setting up a new connection. */
export const settleMs = 1000

export type Usage = CommandResult<'usage'>

export interface ClusterOptions extends Pick<ParticipantOptions, 'mdns' | 'backupAddresses'> {
  /** Name of the product to benchmark. Defaults to the Lampfield library. */
  readonly product?: string
}

/**
 * A cluster of participants (instances of the product being benchmarked), each on its own host.
 * Most `until…` methods wait for a condition on several hosts, and resolve with the time at which
 * the last host met it.
 */
export class Cluster implements AsyncDisposable {
  /** See `Product.throttleMs`. */
  readonly throttleMs: number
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
    this.throttleMs = bench.products.get(product)?.throttleMs ?? 0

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

  /**
   * Starts a participant on each host, and waits for their connections to settle. Returns the time
   * at which all participants had seen each other.
   */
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

  /**
   * Starts a participant on one host. Returns the time at which its worker process began to load
   * the product.
   */
  join(host: Host): Promise<number> {
    host.start()
    return host.call('join', this.#product, this.#participantOptionsOf(host))
  }

  /**
   * Makes each participant publish a key that announces its presence, such as `Node/1`, until all
   * the others have received it. Returns the time at which they all had.
   */
  async exchangePresence(): Promise<number> {
    const met = latestTime(this.running, (host) => this.untilSeesOthers(host))

    // Publish repeatedly, because some products lose messages that are sent before all participants
    // are connected.
    await repeatUntil(met, () =>
      latestTime(this.running, (host) => host.call('set', this.#presenceKeyOf(host), 'INUSE')),
    )
    return met
  }

  /**
   * Waits until every pair of Lampfield nodes has a direct connection. Convergence does not imply
   * this, because nodes can converge through relays while their handshakes are still in progress.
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

  /** Waits until the observers have noticed that a host is gone, and have dropped its states. */
  untilDropped(host: Host, observers = this.othersThan(host)): Promise<number> {
    return this.untilValue(this.#presenceKeyOf(host), undefined, observers)
  }

  /**
   * Waits until both sides of a partition have noticed it: the isolated host and the other hosts
   * have dropped each other's states.
   */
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

  /**
   * Waits until the hosts have received the keys written by `writeBurst`. `keys` is the cumulative
   * total of all bursts so far.
   */
  untilBurst(keys: number, hosts = this.running): Promise<number> {
    return latestTime(hosts, (host) => host.call('untilBurst', keys))
  }

  /**
   * Waits until each host has received a round of writes (see `writeRound`), meaning that exactly
   * `keys` keys have that round's value.
   */
  untilRound(round: number, keys: number, hosts = this.running): Promise<number> {
    return latestTime(hosts, (host) => host.call('untilRound', round, keys))
  }

  /**
   * Makes each host set its own `keys` keys to a value derived from the round number. Returns the
   * time at which the first host started writing.
   */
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
      daemonEnvironment: daemonEnvironmentOf(this.#lampfield),
    }
  }
}

async function latestTime(
  hosts: readonly Host[],
  timeOf: (host: Host) => Promise<number>,
): Promise<number> {
  return Math.max(...(await Promise.all(hosts.map(timeOf))))
}
