/** Runs one scenario on a virtual cluster of one release, and collects the measurements. */
import { once } from 'node:events'
import type { createNode, Node, NodeOptions } from 'lampfield'
import { entityIdOf, VirtualCluster, VirtualServer } from '../../../src/testing/virtual-cluster.ts'
import { networks } from './networks.ts'

export const loads = ['idle', 'busy'] as const
export const absences = ['complete', 'peer-off', 'peer-frozen'] as const

export interface ScenarioConditions {
  readonly network: keyof typeof networks
  readonly load: (typeof loads)[number]
  readonly absence: (typeof absences)[number]
}

/** The results of one scenario run. Lower is better for every field. */
export interface Measurements {
  /** The number of acknowledged writes that some running server is still missing at the end. */
  lost: number
  /** How often a server dropped a device state or shared value that nobody had removed. */
  flickers: number
  /**
   * The number of nodes that reported ready while missing a value that a running server already had
   * when they started.
   */
  stale: number
  /** The number of servers that some running server lists more than once at the end. */
  listedTwice: number
  /** The time for which two servers both ran the task, or named themselves as the leader. */
  twoLeadersMs: number
  /** The longest time that any node took from starting to having joined. */
  readyMs: number
  /** The longest time that any node took to stop. */
  stopMs: number
  /**
   * The time from the start of measuring until every server had all shared values and device
   * states.
   */
  convergedMs: number
  /** The traffic of all nodes until convergence, measured over at least `minTrafficWindowMs`. */
  bytes: number
}

const db = 'shared_db'
const lampsPerServer = 20
/** The interval at which each busy server changes a device state and writes a shared value. */
const busyIntervalMs = 500
const minTrafficWindowMs = 20_000
const maxWaitMs = 120_000
const stepMs = 25

const emptyMeasurements = (): Measurements => ({
  lost: 0,
  flickers: 0,
  stale: 0,
  listedTwice: 0,
  twoLeadersMs: 0,
  readyMs: 0,
  stopMs: 0,
  convergedMs: 0,
  bytes: 0,
})

const hasValue = (node: Node, key: string): boolean => node.get(db, key) !== undefined

export class ScenarioRun {
  readonly cluster: VirtualCluster
  /** The servers of the network. They are created stopped, and the scenario starts them. */
  readonly servers: readonly VirtualServer[]
  readonly #conditions: ScenarioConditions
  readonly #createNode: typeof createNode
  /**
   * An extra server that is powered off or frozen before measuring starts. All other servers list
   * it as a peer, except in `complete` cases, where it is unused.
   */
  readonly #absentPeer: VirtualServer
  readonly #running = new Set<VirtualServer>()
  /** The servers that run the task of `startTasks`. */
  readonly #workers = new Set<VirtualServer>()
  readonly #networks: VirtualServer['network'][] = []
  /** The keys of all shared values whose writes have been acknowledged. */
  readonly #writtenKeys: string[] = []
  #result = emptyMeasurements()
  #measurementStart = { at: 0, bytes: 0 }

  constructor(conditions: ScenarioConditions, release: typeof createNode, seed: number) {
    this.cluster = new VirtualCluster({ seed })
    this.#conditions = conditions
    this.#createNode = release

    const { hub } = this.cluster
    hub.isFaithful = true
    const peersByServer = Object.entries(networks[conditions.network](hub))
    const absentPeerNames = conditions.absence === 'complete' ? [] : ['absentee']
    this.servers = peersByServer.map(([name, peers], index) =>
      this.createServer(name, {
        entityId: entityIdOf(index + 1),
        peers: [...peers, ...absentPeerNames],
      }),
    )

    if (!conditions.network.endsWith('lan')) hub.line(['absentee'], { roundTripMs: 60 })
    this.#absentPeer = this.createServer('absentee', { entityId: entityIdOf(99) })
    if (conditions.load === 'busy') this.#generateLoad(0)
  }

  createServer(name: string, options: NodeOptions): VirtualServer {
    const server = new VirtualServer(this.cluster, name, {
      channels: ['device_state', db],
      ...options,
    })
    server.release = this.#createNode
    return server
  }

  /**
   * Starts the servers, writes 200 shared values and lets the cluster settle. Then powers off or
   * freezes the absent peer, if the case has one.
   */
  async establishCluster(servers = this.servers): Promise<void> {
    const { absence } = this.#conditions
    if (absence !== 'complete') await this.#absentPeer.start()
    await this.start(servers)
    if (servers.length > 0) await this.writeValues(servers[0]!, 200)
    await this.cluster.pass(10_000)

    if (absence === 'peer-off') this.#absentPeer.kill({ power: true })
    if (absence === 'peer-frozen') this.cluster.hub.pause('absentee')
    if (absence !== 'complete') await this.cluster.pass(25_000)
  }

  /** Resets the measurements, so that the preparation of the scenario is not counted. */
  startMeasuring(): void {
    this.#result = emptyMeasurements()
    this.#measurementStart = { at: this.cluster.clock.now(), bytes: this.#totalBytes() }
  }

  /** Starts the servers and waits until all have joined, recording `readyMs` and `stale`. */
  async start(servers: readonly VirtualServer[], { isStandby = false } = {}): Promise<void> {
    const running = [...this.#running]
    const existingKeys = this.#writtenKeys.filter((key) =>
      running.some(({ node }) => hasValue(node, key)),
    )

    for (const server of servers) {
      const prepare = async (): Promise<void> => {
        if (isStandby) server.node.standBy(true)
        for (const lamp of this.#lampsOf(server)) {
          await server.node.set('device_state', lamp, 'INUSE')
        }
      }
      await server.start({ prepare }, (node) => this.#countFlickers(node))
      this.#running.add(server)
      this.#networks.push(server.network)
    }

    const joining = new Set(servers.map(({ node }) => node))
    const tookMs = await this.#timeUntil(() => {
      for (const node of joining) {
        if (!node.hasJoined()) continue

        joining.delete(node)
        if (!existingKeys.every((key) => hasValue(node, key))) this.#result.stale += 1
      }
      return joining.size === 0
    })
    this.#result.readyMs = Math.max(this.#result.readyMs, tookMs)
  }

  async stop(server: VirtualServer, options?: Parameters<Node['stop']>[0]): Promise<void> {
    this.#running.delete(server)
    const tookMs = await this.timeCall(server.node.stop(options))
    this.#result.stopMs = Math.max(this.#result.stopMs, tookMs)
  }

  crash(server: VirtualServer): void {
    this.#running.delete(server)
    server.kill()
  }

  /** Lets all servers call `lead`, the youngest first, and waits until one runs the task. */
  async startTasks(): Promise<void> {
    for (const server of this.servers.toReversed()) {
      void server.node.lead(db, { servers: this.servers.length }, async (leading) => {
        this.#workers.add(server)
        await once(leading, 'abort')
        this.#workers.delete(server)
      })
      await this.cluster.pass(10)
    }
    await this.#timeUntil(() => this.#workers.size > 0)
  }

  /** Pulls the leader's cable until another server has replaced it, recording `twoLeadersMs`. */
  async cutOffLeader(): Promise<void> {
    const { servers, cluster } = this
    const isLeading = (server: VirtualServer): boolean =>
      this.#workers.has(server) ||
      server.node.leader(db, { servers: servers.length })?.status === 'self'
    const leader = servers.find(isLeading)!

    cluster.hub.partition([leader.name])
    await this.#timeUntil(() => servers.some((server) => server !== leader && isLeading(server)))
    this.#result.twoLeadersMs = await this.#timeUntil(() => !isLeading(leader))
    cluster.hub.heal()
  }

  /** Writes `count` new shared values on a server. */
  async writeValues({ name, node }: VirtualServer, count: number): Promise<void> {
    for (let number = 0; number < count; number += 1) {
      const key = `cidname/${name}-${this.#writtenKeys.length}`
      await node.set(db, key, `Customer ${this.#writtenKeys.length}`)
      this.#writtenKeys.push(key)
    }
  }

  /**
   * Advances virtual time until `call` settles, and returns the time taken, at most `maxWaitMs`.
   */
  async timeCall(call: Promise<unknown>): Promise<number> {
    let outcome: PromiseSettledResult<unknown> | undefined
    void Promise.allSettled([call]).then(([settled]) => (outcome = settled))

    const tookMs = await this.#timeUntil(() => outcome !== undefined)
    if (outcome?.status === 'rejected') throw outcome.reason
    return tookMs
  }

  async finish(): Promise<Measurements> {
    const { clock } = this.cluster
    const running = [...this.#running]
    const isMissing = ([channel, key]: readonly [string, string]): boolean =>
      running.some(({ node }) => node.get(channel, key) === undefined)
    let missing = [
      ...this.#writtenKeys.map((key) => [db, key] as const),
      ...running
        .flatMap((server) => this.#lampsOf(server))
        .map((key) => ['device_state', key] as const),
    ]
    await this.#timeUntil(() => {
      if (missing.length > 0 && !isMissing(missing[0]!)) missing = missing.filter(isMissing)
      return missing.length === 0
    })

    const lost = missing.filter(isMissing).length
    const convergedMs = clock.now() - this.#measurementStart.at
    await this.cluster.pass(Math.max(0, minTrafficWindowMs - convergedMs))
    return {
      ...this.#result,
      lost,
      listedTwice: this.servers.filter((server) => this.#isListedTwice(server)).length,
      convergedMs,
      bytes: this.#totalBytes() - this.#measurementStart.bytes,
    }
  }

  #isListedTwice(server: VirtualServer): boolean {
    return [...this.#running].some(
      ({ node }) => node.members().filter(({ name }) => name === server.name).length > 1,
    )
  }

  async #timeUntil(condition: () => boolean): Promise<number> {
    return (await this.cluster.until(condition, maxWaitMs, stepMs)) ?? maxWaitMs
  }

  /**
   * Returns the devices that a server publishes. The temporary node of the `job` scenario has none.
   */
  #lampsOf(server: VirtualServer): string[] {
    const length = this.servers.includes(server) ? lampsPerServer : 0
    return Array.from({ length }, (_, number) => `PJSIP/${server.name}-${number}`)
  }

  #countFlickers(node: Node): void {
    node.addEventListener('change', ({ detail: { key, after } }) => {
      if (after === undefined && !key.endsWith('-calls')) this.#result.flickers += 1
    })
  }

  /** Makes one server write and schedules the next turn, so that the servers write round-robin. */
  #generateLoad(turn: number): void {
    const { length } = this.servers
    const server = this.servers[turn % length]!
    if (this.#running.has(server)) {
      const state = Math.floor(turn / length) % 2 === 0 ? 'RINGING' : 'INUSE'
      void server.node.set('device_state', `PJSIP/${server.name}-calls`, state)
      void this.writeValues(server, 1)
    }
    this.cluster.clock.after(busyIntervalMs / length, () => this.#generateLoad(turn + 1))
  }

  #totalBytes(): number {
    return this.#networks.reduce((sum, network) => sum + network.stats()['bytes_in']!, 0)
  }
}
