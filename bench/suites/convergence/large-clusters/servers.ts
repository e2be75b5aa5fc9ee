/** The nodes of an emulated cluster, and what an observer outside it knows of them. */
import { randomInt } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import type { DeviceState, Node } from 'lampfield'
import { EmulatedHost, type Lan } from '../../../harness/emulation/lan.ts'
import type { Scheduler } from '../../../harness/emulation/scheduler.ts'
import type { BuiltLibrary } from '../../../harness/library.ts'
import { sum } from '../../../harness/numbers.ts'
import { MeasurementError } from '../../../harness/experiment.ts'
import { FalseVerdicts } from './false-verdicts.ts'

const timeoutMs = 120_000
const maxNamedLinks = 10

/** A checksum of a set of states, which makes it cheap to compare the sets of many nodes. */
class Checksum {
  static readonly #codes = new Map<string, number>()
  value = 0

  /** Adds a state to the set, or removes it if it is there. */
  toggle(key: string, state: unknown): void {
    if (state === undefined) return

    const entry = `${key} ${String(state)}`
    if (!Checksum.#codes.has(entry)) Checksum.#codes.set(entry, randomInt(1, 2 ** 31))
    this.value ^= Checksum.#codes.get(entry)!
  }
}

export class Server {
  node: Node | undefined
  /** True from a fault of this server until the cluster has settled after it. */
  isFaulty = false
  /** When the task ended in which the node last changed a state. */
  changedAt = 0

  readonly shown = new Checksum()
  readonly written = new Checksum()
  readonly #states = new Map<string, DeviceState>()

  constructor(
    readonly name: string,
    readonly host: EmulatedHost,
  ) {}

  /** Sets the first `count` keys of a group. The node of a new server does so once it has started. */
  write(group: string, count: number, state: DeviceState): void {
    const keys = Array.from({ length: count }, (_, index) => `${group}/${this.name}-${index}`)
    for (const key of keys) {
      this.written.toggle(key, this.#states.get(key))
      this.written.toggle(key, state)
      this.#states.set(key, state)
    }

    if (this.node === undefined) return
    this.host.enqueue(() => this.#publish(keys))
  }

  onStarted(node: Node): void {
    this.node = node
    this.#publish([...this.#states.keys()])
  }

  #publish(keys: readonly string[]): void {
    for (const key of keys) void this.node!.set('device_state', key, this.#states.get(key)!)
  }
}

/** Call the methods from a processor that takes no time, so that observing disturbs no host. */
export class Servers {
  readonly falseVerdicts = new FalseVerdicts()

  readonly #running = new Map<string, Server>()
  readonly #lan: Lan = new Map()
  /** Includes the hosts that were killed. */
  readonly #hosts: EmulatedHost[] = []

  constructor(
    private readonly library: BuiltLibrary,
    private readonly scheduler: Scheduler,
    private readonly slowdown: number,
  ) {}

  get all(): Server[] {
    return [...this.#running.values()]
  }

  /** The time for which the processor of the average running server has been busy. */
  get busyMs(): number {
    return sum(this.all.map(({ host }) => host.busyMs)) / this.#running.size
  }

  get longestTaskMs(): number {
    return Math.max(...this.#hosts.map(({ taskPeaks }) => taskPeaks.since(0)))
  }

  /** Starts a node with default settings and a cluster key, on a new host. */
  start(number: number): Server {
    const host = new EmulatedHost(this.scheduler, this.slowdown, this.#lan, `10.9.0.${number}`)
    const server = new Server(`node${number}`, host)
    this.#running.set(server.name, server)
    this.#hosts.push(host)

    host.enqueue(() => {
      const node = this.library.createNode({
        clusterKey: new Uint8Array(32).fill(1),
        name: server.name,
        entityId: this.library.entityIdOf(number),
        listen: [`${host.address}:4001`],
      })
      this.#observe(server, node)
      void node.start({ waitForJoin: false }).then(() => server.onStarted(node))
    })
    return server
  }

  kill(server: Server): void {
    this.#running.delete(server.name)
    server.host.kill()
  }

  /**
   * Waits until each of the servers shows exactly the states that they have written, and returns
   * the time from this call until the last one did.
   */
  async timeAgreement(servers = this.all): Promise<number> {
    const startedAt = this.scheduler.now
    const expected = servers.reduce((checksum, { written }) => checksum ^ written.value, 0)

    await this.#until('agreeing', 5, () => servers.every(({ shown }) => shown.value === expected))
    return Math.max(...servers.map(({ changedAt }) => changedAt)) - startedAt
  }

  async untilReady(): Promise<void> {
    await this.#until('becoming ready', 100, () => this.all.every(({ node }) => node?.isReady()))
  }

  async untilFullMesh(): Promise<void> {
    await this.#untilAllMembers('connecting', ({ connected }) => connected)
  }

  /** Waits until all nodes use the timeouts of a LAN for each other, and ends all faults. */
  async untilSettled(): Promise<void> {
    await this.#untilAllMembers(
      'settling',
      ({ connected, distance }) => connected && distance === 'near',
    )
    for (const server of this.all) server.isFaulty = false
  }

  #observe(server: Server, node: Node): void {
    const { host } = server

    node.addEventListener('change', ({ detail: { key, before, after } }) => {
      host.afterTask(() => {
        server.shown.toggle(key, before)
        server.shown.toggle(key, after)
        server.changedAt = this.scheduler.now
      })
    })

    node.addEventListener('member', ({ detail: { name, to } }) => {
      const member = this.#running.get(name)
      if (server.isFaulty || member?.isFaulty !== false) return
      if (to === 'suspect' || to === 'dead') {
        this.falseVerdicts.record(to, { observer: server, member, at: this.scheduler.now })
      }
    })
  }

  #untilAllMembers(description: string, holds: (member: Member) => boolean): Promise<void> {
    const servers = this.all
    const holdsFor = ({ node }: Server): boolean =>
      node?.members().filter((member) => member.status === 'alive' && holds(member)).length ===
      servers.length - 1
    const describeRest = (): string => {
      const links = servers.flatMap((server) => findLinksWithout(server, servers, holds))
      return `, for ${links.length} links: ${links.slice(0, maxNamedLinks).join(', ')}`
    }
    return this.#until(description, 100, () => servers.every(holdsFor), describeRest)
  }

  async #until(
    description: string,
    pollIntervalMs: number,
    isDone: () => boolean,
    describeRest = (): string => '',
  ): Promise<void> {
    const deadline = this.scheduler.now + timeoutMs
    while (!isDone()) {
      if (this.scheduler.now > deadline) {
        throw new MeasurementError(
          `${description} took more than ${timeoutMs / 1000} s${describeRest()}`,
        )
      }
      await sleep(pollIntervalMs)
    }
  }
}

type Member = ReturnType<Node['members']>[number]

/** Describes each link from `viewer` to another server for which `holds` is false. */
function findLinksWithout(
  viewer: Server,
  servers: readonly Server[],
  holds: (member: Member) => boolean,
): string[] {
  const members = viewer.node?.members() ?? []
  return servers
    .filter((server) => server !== viewer)
    .flatMap(({ name, node }) => {
      const member = members.find(({ peer }) => peer === node?.peer)
      if (member === undefined) return `${viewer.name} to ${name} (unknown)`
      if (member.status === 'alive' && holds(member)) return []

      const path = member.connected ? 'connected' : 'relayed'
      return `${viewer.name} to ${name} (${member.status}, ${path}, ${member.distance})`
    })
}
