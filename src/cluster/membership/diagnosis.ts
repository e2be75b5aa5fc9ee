/**
 * The diagnosis of connectivity: it explains why a node has no connection with others, or one that
 * carries no states.
 */
import { elsewhereFirst, hostOf, isLoopback, peerText } from '../network/address.ts'
import type { Clock } from '../environment.ts'
import type { Dialler } from './dialler.ts'
import { placeOf, type Member } from './member.ts'
import type { Memberlist } from './memberlist.ts'
import type { Network, Obstacle } from '../network/network.ts'

/**
 * So long a node is alone before it gives reasons. Two servers that start together need a second to
 * meet.
 */
const aloneMs = 6000
/**
 * A reason that has not come up again after this time is over. The longest pause between two
 * attempts to connect is shorter.
 */
const forgetMs = 60_000
const obstaclesMax = 20
/** So many connections in a row that open, and end before a sync is complete, are no chance. */
const stallsMax = 2

export interface Reason {
  /** `unheard`: there is no sign of any other server, so this one may be the only one. */
  readonly kind: 'alone' | 'unheard' | 'stalled'
  readonly sentence: string
}

export class Diagnosis {
  /** By host and kind. */
  readonly #obstacles = new Map<string, { readonly obstacle: Obstacle; readonly at: number }>()
  #metAt: number

  constructor(
    readonly memberlist: Memberlist,
    readonly dialler: Dialler,
    readonly network: Pick<Network, 'addresses'>,
    readonly clock: Clock,
    /** Whether this node looks for others on the local network. */
    readonly isSearching: boolean,
    /**
     * For how long the far servers of the last run could be silent. A full line loses the first
     * attempts to reach them.
     */
    farMs: readonly number[],
  ) {
    this.#metAt = clock.now() + Math.max(0, ...farMs)
  }

  note(obstacle: Obstacle): void {
    const id = `${obstacle.kind} ${obstacle.host}`
    // Only some packets of a server tell the name of its cluster.
    const known =
      obstacle.kind === 'cluster-name' && obstacle.cluster === undefined
        ? this.#obstacles.get(id)?.obstacle
        : undefined
    if (this.#obstacles.has(id) || this.#obstacles.size < obstaclesMax)
      this.#obstacles.set(id, { obstacle: known ?? obstacle, at: this.clock.now() })
  }

  reasons(): Reason[] {
    const now = this.clock.now()
    const isStalled = ({ connectionsWithoutSync, isConnected, disconnectedAt }: Member): boolean =>
      connectionsWithoutSync - Number(isConnected) >= stallsMax &&
      (isConnected || now < disconnectedAt + forgetMs)
    const stalls = this.memberlist.all().filter(isStalled)
    return [
      ...stalls.map((member): Reason => ({ kind: 'stalled', sentence: stalled(member) })),
      ...this.#reasonsToBeAlone(now),
    ]
  }

  #reasonsToBeAlone(now: number): Reason[] {
    if (this.memberlist.live().length > 1) this.#metAt = now
    if (now < this.#metAt + aloneMs) return []
    for (const [id, { at, obstacle }] of this.#obstacles)
      if (at < Math.max(this.#metAt, now - forgetMs) && obstacle.kind !== 'port-taken')
        this.#obstacles.delete(id)
    const { unansweredPeers, unreachable } = this.dialler
    const others = this.memberlist.all().filter((member) => member !== this.memberlist.self)
    // Servers of other clusters explain nothing when those of this one have ended. One of them can
    // have been set up again, with another key.
    const known = others.flatMap(({ description }) => description?.addresses ?? []).map(hostOf)
    const obstacles = [...this.#obstacles.values()]
      .map(({ obstacle }) => obstacle)
      .filter(
        ({ kind, host }) => kind === 'port-taken' || known.length === 0 || known.includes(host),
      )
    const isExplained = (address: string): boolean =>
      obstacles.some(({ host }) => host === hostOf(address))
    // A server that said goodbye needs no explanation.
    const peers = others.some(({ status }) => status === 'left') ? [] : unansweredPeers
    const own = this.network.addresses()
    const sentences = new Set([
      ...obstacles.map(sentenceOf),
      ...unreachable
        .filter((addresses) => !addresses.some(isExplained))
        .map((addresses) => blocked(addresses, own)),
      ...peers
        .filter((address) => !isExplained(address) && !unreachable.flat().includes(address))
        .map(unanswered),
    ])
    const isOffline = this.isSearching && own.every(isLoopback)
    const alone = (text: string): Reason => ({
      kind: 'alone',
      sentence: `This server stands alone. ${text}`,
    })
    if (sentences.size > 0) return [...(isOffline ? [offline] : []), ...sentences].map(alone)
    // Others have ended, or this node is still trying to connect with them.
    if (!this.isSearching || others.length > 0 || this.dialler.isConnecting) return []
    return [{ kind: 'unheard', sentence: isOffline ? offline : unheard }]
  }
}

const unheard =
  'No other server was heard on this network. If there is one elsewhere, name its address: peer = pbx2.example.com'
/** The system lists a card without a link no more than one without an address. */
const offline =
  'Other servers cannot reach this one: it has only a loopback address. Check the cable, the setting listen, and that a network card is up and ' +
  'has an IP address; a link-local one (fe80:…) is not enough.'

/**
 * Discovery reports the addresses of a server in changing order. The sentence must stay the same,
 * or it would be logged again and again.
 */
function blocked(addresses: readonly string[], own: readonly string[]): string {
  const sorted = addresses.toSorted((a, b) => a.localeCompare(b, 'en', { numeric: true }))
  const address = elsewhereFirst(sorted, own)[0]!
  return `${peerText(address)} is heard but cannot be reached: its firewall must let TCP port ${address.split('/')[4]} through.`
}

const stalled = (member: Member): string =>
  `The connection with ${placeOf(member)} opens, but its states do not arrive. Probably a tunnel or a router on the way drops large packets: ` +
  'lower the MTU on both servers to that of the tunnel, or let the router clamp the MSS of TCP.'

const unanswered = (address: string): string =>
  `No server answers at the peer address ${peerText(address)}: see whether the address is right, its node runs, the line is up and the port is open.`

function sentenceOf(obstacle: Obstacle): string {
  const { kind, host } = obstacle
  if (kind === 'port-taken')
    return 'Another program uses UDP port 5353 alone, so this server hears no other one. End that program, or name the others with peer.'
  if (kind === 'cluster-key')
    return `${host} has another cluster key, or only one of the two servers has a key: give both the same key_file. "lampfield invite" on one and "lampfield join" on the other do so.`
  if (kind === 'no-node')
    return (
      `${host} accepts connections and closes them at once: no node runs behind its port forward, or the node there has no cluster key and lets ` +
      'in only hosts that it knows. Then run "lampfield invite" there.'
    )
  const name =
    obstacle.cluster === undefined
      ? 'another cluster'
      : `the cluster ${JSON.stringify(obstacle.cluster)}`
  return `${host} belongs to ${name}: if both belong together, give them the same cluster name.`
}
