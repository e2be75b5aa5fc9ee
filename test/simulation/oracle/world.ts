/** What has happened to the servers and their network, and so what each node can know by now. */
import type { VirtualCluster } from '../../../src/testing/virtual-cluster.ts'
import type { Publication, Server } from './server.ts'

/**
 * Between two nodes that stay connected, everything is right within this time: a heartbeat, and a
 * question that can wait for another one.
 */
export const settledMs = 2000
/** Nodes without a direct connection reach each other within this time. */
export const foundMs = 12_000
/** A node shows the entries of a dead or unreachable one for at most this time. */
export const staleMs = 5000
/**
 * Two nodes that can reach each other know the same lasting values within this time, also where
 * others must pass them on.
 */
export const lastingMs = 12_000
/** Up to this share of lost packets, no healthy server is dropped. A value can arrive later. */
const lossMax = 0.02

/** What two servers have in common. */
interface Relation {
  /** Whether messages can travel between them, directly or through others, and since when. */
  isReachable: boolean
  since: number
  /** When the direct path between them was cut last. */
  cutAt: number
}

export class World {
  readonly healsAt: number[] = []
  /** What all servers published for lasting keys. */
  readonly lasting = new Map<string, Publication[]>()
  readonly #relations = new Map<Server, Map<Server, Relation>>()
  /** When anything in the network changed last. */
  #disturbedAt = 0
  readonly #lossEndedAt = { any: 0, much: 0 }

  constructor(
    readonly cluster: VirtualCluster,
    readonly servers: readonly Server[],
  ) {}

  get running(): Server[] {
    return this.servers.filter(({ isRunning }) => isRunning)
  }

  get now(): number {
    return this.cluster.clock.now()
  }

  /** When packets were lost last: any, or more than `lossMax`. */
  lostAt(kind: 'any' | 'much'): number {
    return this.cluster.hub.loss > (kind === 'any' ? 0 : lossMax)
      ? this.now
      : this.#lossEndedAt[kind]
  }

  /**
   * When a suspended node continued last. For a moment it believes what was true before, and tells
   * it to others.
   */
  get continuedAt(): number {
    return Math.max(...this.servers.map(({ continuedAt }) => continuedAt))
  }

  /** Call it before and after each change of the network. */
  disturb(): void {
    const now = (this.#disturbedAt = this.now)
    for (const kind of ['any', 'much'] as const) this.#lossEndedAt[kind] = this.lostAt(kind)
    const groups = this.#groups()
    for (const a of this.servers) {
      for (const b of this.servers) {
        const isReachable = groups.get(a) !== undefined && groups.get(a) === groups.get(b)
        const relation = this.relation(a, b)
        if (relation.isReachable !== isReachable) {
          Object.assign(relation, { isReachable, since: now })
        }
      }
    }
  }

  /** Whether two running nodes had time to exchange everything. */
  isSettled(a: Server, b: Server, forMs = settledMs, loss: 'any' | 'much' = 'any'): boolean {
    if (a.status !== 'running' || b.status !== 'running') return false
    const before = this.now - (a.isOutranked || b.isOutranked ? staleMs + forMs : forMs)
    if (a === b) return !a.isOutranked || a.startedAt < before
    const { isReachable, since, cutAt } = this.relation(a, b)
    if (!isReachable || Math.max(since, this.lostAt(loss)) > before) return false
    if (this.#disturbedAt < this.now - foundMs) return true
    const [there, back] = [
      a.virtual.network.connections.get(b.virtual.network.peer),
      b.virtual.network.connections.get(a.virtual.network.peer),
    ]
    return Math.max(cutAt, there?.since ?? Infinity, back?.since ?? Infinity) < before
  }

  /** Other servers with the same entity ID that run, or did so a short time ago. */
  rivals(server: Server, sinceMs: number = this.now - foundMs): Server[] {
    const isRecent = ({ status, endedAt }: Server): boolean =>
      status !== 'down' || Math.max(endedAt, this.continuedAt) > sinceMs
    return this.servers.filter(
      (other) => other !== server && other.entity === server.entity && isRecent(other),
    )
  }

  relation(a: Server, b: Server): Relation {
    let relations = this.#relations.get(a)
    if (relations === undefined) this.#relations.set(a, (relations = new Map()))
    let relation = relations.get(b)
    if (relation === undefined) {
      relations.set(b, (relation = { isReachable: false, since: 0, cutAt: -Infinity }))
    }
    if (this.cluster.hub.isCut(a.name, b.name)) relation.cutAt = this.now
    return relation
  }

  /** Running servers between which messages can travel have the same number. */
  #groups(): Map<Server, number> {
    const groups = new Map<Server, number>()
    const visit = (server: Server, group: number): void => {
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
