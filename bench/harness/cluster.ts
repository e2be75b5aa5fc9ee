/** The participants of one product, each on a host of its own. */
import { setTimeout as sleep } from 'node:timers/promises'
import { NamespaceHost, serverAddress, tls, type Host } from './host.ts'
import type { Group, Place } from '../products/product.ts'
import type { Answer, Command } from './worker.ts'

/** Participants of one product, with numbers from 0. */
export class Cluster {
  readonly #server: Host | undefined
  readonly #group: Group | undefined

  /** `lampfield` is a file that `buildLampfield` returned. */
  constructor(
    readonly product: string,
    readonly lampfield: string,
    readonly hosts: readonly Host[],
    { hasServer = false, group }: { readonly hasServer?: boolean; readonly group?: Group } = {},
  ) {
    if (hasServer) this.#server = new NamespaceHost(serverAddress)
    this.#group = group
  }

  /** Starts the participants with these numbers, or all, and waits until all see each other. */
  async start(numbers: readonly number[] = [...this.hosts.keys()]): Promise<void> {
    if (this.#server?.isRunning === false) {
      await this.#server.start()
      await this.#server.tell({
        do: 'serve',
        product: this.product,
        place: this.#place(this.#server, -1),
      })
    }
    await Promise.all(numbers.map((number) => this.join(number)))
    await this.meet()
  }

  /**
   * Starts one participant. Returns the time at which it began to join, after its program was
   * loaded.
   */
  async join(number: number): Promise<number> {
    const host = this.hosts[number]!
    await host.start()
    return (
      await host.tell({ do: 'join', product: this.product, place: this.#place(host, number) })
    ).at
  }

  /**
   * Waits until each running participant sees each other one. Some products lose what is published
   * before all are connected, so it is repeated.
   */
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
      for (const number of numbers) {
        await this.hosts[number]!.tell({ do: 'set', key: `Node/${number}`, value: 'INUSE' })
      }
      await Promise.race([met, sleep(pauseMs)])
    }
  }

  /** Resolves with the time at which the last of these participants sees the value. */
  expect(key: string, value: string | undefined, numbers: readonly number[]): Promise<number> {
    return this.#last({ do: 'expect', key, value }, numbers)
  }

  /**
   * Resolves with the time at which the last of these participants has seen so many keys of storms.
   */
  count(keys: number, numbers?: readonly number[]): Promise<number> {
    return this.#last({ do: 'count', keys }, numbers)
  }

  /**
   * Each of these participants gives its own keys the value of this round. Resolves with the time
   * at which the first one began.
   */
  async fill(
    round: number,
    keys: number,
    numbers: readonly number[] = [...this.hosts.keys()],
  ): Promise<number> {
    const answers = await Promise.all(
      numbers.map((number) =>
        this.hosts[number]!.tell({ do: 'fill', round, keys, first: number * keys }),
      ),
    )
    return Math.min(...answers.map(({ at }) => at))
  }

  /**
   * Resolves with the time at which the last of these participants shows the value of this round
   * for exactly so many keys.
   */
  agree(round: number, keys: number, numbers?: readonly number[]): Promise<number> {
    return this.#last({ do: 'agree', round, keys }, numbers)
  }

  /** Of each running participant. */
  usages(): Promise<Required<Answer>[]> {
    const running = this.hosts.filter(({ isRunning }) => isRunning)
    return Promise.all(
      running.map((host) => host.tell({ do: 'usage' }) as Promise<Required<Answer>>),
    )
  }

  /** The sum over all running participants. */
  async total(what: 'suspicions' | 'losses' | 'accepted' | 'connections'): Promise<number> {
    return (await this.usages()).reduce((sum, each) => sum + each[what], 0)
  }

  async stop(): Promise<void> {
    for (const host of [...this.hosts, this.#server]) await host?.remove()
  }

  async #last(
    command: Command,
    numbers: readonly number[] = [...this.hosts.keys()],
  ): Promise<number> {
    const answers = await Promise.all(numbers.map((number) => this.hosts[number]!.tell(command)))
    return Math.max(...answers.map(({ at }) => at))
  }

  #place(host: Host, number: number): Place {
    const { address, directory } = host
    const [addresses, ports] = [
      this.hosts.map((each) => each.address),
      this.hosts.map((each) => each.port),
    ]
    return {
      number,
      address,
      addresses,
      ports,
      server: serverAddress,
      directory,
      tls,
      lampfield: this.lampfield,
      group: this.#group,
    }
  }
}
