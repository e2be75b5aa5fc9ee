/**
 * The servers that this node has known, with their addresses. Unlike the memberlist it is on disk,
 * and nothing in it expires: a partition of any length heals, and `forget` finds a server after a
 * restart.
 */
import { isLive } from './membership/failure-detector.ts'
import type { Member } from './membership/member.ts'
import type { KnownServer, NodeStore } from './storage/node-store.ts'

/**
 * Of more servers, those that have left are dropped first, and then those that were heard longest
 * ago.
 */
const serversMax = 256

export class Roster {
  #servers: readonly KnownServer[]

  constructor(readonly store: Pick<NodeStore, 'servers' | 'keepServers'>) {
    this.#servers = store.servers
  }

  get servers(): readonly KnownServer[] {
    return this.#servers
  }

  get addresses(): string[] {
    return this.#servers.flatMap(({ addresses }) => addresses)
  }

  /** The servers that have not left and should be back, and are none of these. */
  missing(listed: readonly { readonly entity: string; readonly name: string }[]): KnownServer[] {
    const isListed = ({ entity, name }: KnownServer): boolean =>
      listed.some((each) => each.entity === entity || each.name === name)
    return this.#servers.filter(
      (server) => server.addresses.length > 0 && server.isTemporary === false && !isListed(server),
    )
  }

  /**
   * Takes the other members, and the peers that an administrator has dropped. Returns whether
   * anything changed.
   */
  update(members: readonly Member[], forgotten: ReadonlySet<string>): boolean {
    const live = members.filter(isLive).flatMap(({ peer, description }): KnownServer[] => {
      const { entity, name, addresses, isTemporary } = description ?? {}
      return entity === undefined
        ? []
        : [{ entity, name: name!, peer, addresses: addresses!, isTemporary }]
    })
    const ids = new Set(live.flatMap((server) => [idOf(server), server.peer]))
    const taken = new Set(live.flatMap(({ addresses }) => addresses))
    const left = new Set(members.flatMap(({ peer, status }) => (status === 'left' ? peer : [])))
    // Different sites can use the same private address, so only an entry without a name yields to
    // the server that has its address.
    const isKept = (server: KnownServer): boolean =>
      !ids.has(idOf(server)) &&
      !ids.has(server.peer) &&
      !forgotten.has(server.peer) &&
      (server.name !== '' || !taken.has(server.addresses[0]!))
    const absent = this.#servers
      .filter(isKept)
      .map((server) => (left.has(server.peer) ? { ...server, addresses: [] } : server))
    absent.sort((a, b) => Number(a.addresses.length === 0) - Number(b.addresses.length === 0))
    const servers = [...live, ...absent].slice(0, serversMax)
    if (JSON.stringify(servers) === JSON.stringify(this.#servers)) return false
    this.store.keepServers((this.#servers = servers))
    return true
  }
}

const idOf = ({ entity, name }: KnownServer): string => `${entity} ${name}`
