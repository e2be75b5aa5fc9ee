/** What has happened to the servers and their network, and so what each node can know by now. */
import type { VirtualCluster } from '../../../src/testing/virtual-cluster.ts'
import type { Publication, TrackedServer } from './tracked-server.ts'

/**
 * Between two nodes that stay connected, everything is right within this time: a heartbeat, and a
 * question that can wait for another one.
 */
export const directSettleMs = 2000
/** Nodes without a direct connection reach each other within this time. */
export const indirectSettleMs = 12_000
/** A node shows the entries of a dead or unreachable one for at most this time. */
export const maxStaleMs = 5000
/**
 * Two nodes that can reach each other know the same lasting values within this time, also where
 * others must pass them on.
 */
export const lastingSettleMs = 12_000
/** Up to this share of lost packets, no healthy server is dropped. A value can arrive later. */
const maxToleratedLoss = 0.02

/** What two servers have in common. */
interface Reachability {
  /** Whether messages can travel between them, directly or through others, and since when. */
  isReachable: boolean
  since: number
  /** When the direct path between them was cut last. */
  partitionedAt: number
}

export class World {
  readonly healTimes: number[] = []
  /** What all servers published for lasting keys. */
  readonly lastingPublications = new Map<string, Publication[]>()
  readonly #reachability = new Map<TrackedServer, Map<TrackedServer, Reachability>>()
  /** When anything in the network changed last. */
  #networkChangedAt = 0
  readonly #lossEndedAt = { any: 0, much: 0 }

  constructor(
    readonly cluster: VirtualCluster,
    readonly servers: readonly TrackedServer[],
  ) {}

  get running(): TrackedServer[] {
    return this.servers.filter(({ isRunning }) => isRunning)
  }

  get now(): number {
    return this.cluster.clock.now()
  }

  /** When packets were lost last: any, or more than `lossMax`. */
  lastPacketLossAt(kind: 'any' | 'much'): number {
    return this.cluster.hub.loss > (kind === 'any' ? 0 : maxToleratedLoss)
      ? this.now
      : this.#lossEndedAt[kind]
  }

  /**
   * When a suspended node continued last. For a moment it believes what was true before, and tells
   * it to others.
   */
  get continuedAt(): number {
    return Math.max(...this.servers.map(({ resumedAt }) => resumedAt))
  }

  /** Call it before and after each change of the network. */
  recordNetworkChange(): void {
    const now = (this.#networkChangedAt = this.now)
    for (const kind of ['any', 'much'] as const) {
      this.#lossEndedAt[kind] = this.lastPacketLossAt(kind)
    }
    const groups = this.#connectedGroups()
    for (const a of this.servers) {
      for (const b of this.servers) {
        const isReachable = groups.get(a) !== undefined && groups.get(a) === groups.get(b)
        const reachability = this.reachability(a, b)
        if (reachability.isReachable !== isReachable) {
          Object.assign(reachability, { isReachable, since: now })
        }
      }
    }
  }

  /** Whether two running nodes had time to exchange everything. */
  isSettled(
    a: TrackedServer,
    b: TrackedServer,
    forMs = directSettleMs,
    loss: 'any' | 'much' = 'any',
  ): boolean {
    if (a.status !== 'running' || b.status !== 'running') return false
    const before = this.now - (a.isOutranked || b.isOutranked ? maxStaleMs + forMs : forMs)
    if (a === b) return !a.isOutranked || a.startedAt < before
    const { isReachable, since, partitionedAt } = this.reachability(a, b)
    if (!isReachable || Math.max(since, this.lastPacketLossAt(loss)) > before) return false
    if (this.#networkChangedAt < this.now - indirectSettleMs) return true
    const [forwardConnection, reverseConnection] = [
      a.virtual.network.connections.get(b.virtual.network.peer),
      b.virtual.network.connections.get(a.virtual.network.peer),
    ]
    return (
      Math.max(
        partitionedAt,
        forwardConnection?.openedAt ?? Infinity,
        reverseConnection?.openedAt ?? Infinity,
      ) < before
    )
  }

  /** Other servers with the same entity ID that run, or did so a short time ago. */
  sameEntityServers(
    server: TrackedServer,
    sinceMs: number = this.now - indirectSettleMs,
  ): TrackedServer[] {
    const isRecent = ({ status, endedAt }: TrackedServer): boolean =>
      status !== 'down' || Math.max(endedAt, this.continuedAt) > sinceMs
    return this.servers.filter(
      (other) => other !== server && other.entity === server.entity && isRecent(other),
    )
  }

  reachability(a: TrackedServer, b: TrackedServer): Reachability {
    let reachabilityByServer = this.#reachability.get(a)
    if (reachabilityByServer === undefined) {
      this.#reachability.set(a, (reachabilityByServer = new Map()))
    }
    let reachability = reachabilityByServer.get(b)
    if (reachability === undefined) {
      reachabilityByServer.set(
        b,
        (reachability = { isReachable: false, since: 0, partitionedAt: -Infinity }),
      )
    }
    if (this.cluster.hub.isCut(a.name, b.name)) reachability.partitionedAt = this.now
    return reachability
  }

  /** Running servers between which messages can travel have the same number. */
  #connectedGroups(): Map<TrackedServer, number> {
    const groups = new Map<TrackedServer, number>()
    const visit = (server: TrackedServer, group: number): void => {
      if (groups.has(server) || server.status !== 'running') return
      groups.set(server, group)
      for (const other of this.servers) {
        if (!this.cluster.hub.isCut(server.name, other.name)) visit(other, group)
      }
    }
    for (const [index, server] of this.servers.entries()) visit(server, index)
    return groups
  }
}
