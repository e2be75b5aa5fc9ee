/**
 * Simulates gossipsub. A node sends its own messages to all neighbours, and forwards those of others
 * to a subset of them, its _mesh_.
 */
import type { Clock } from '../engine/basics/clock.ts'
import { maxPublishBytes, type NetworkHandlers } from '../engine/network/network.ts'
import type { Peer } from './virtual-connection.ts'
import type { GossipMessage, NetworkEndpoint, VirtualLan } from './virtual-lan.ts'

/**
 * The delay before a node replaces a lost peer in its mesh, or adds a peer on request. Real
 * gossipsub makes such changes only on its periodic heartbeat.
 */
const meshUpdateDelayMs = 250

/** @internal The node whose messages a `VirtualGossip` sends. */
export interface GossipNode extends NetworkEndpoint {
  readonly lan: VirtualLan
  readonly handlers: NetworkHandlers | undefined
  readonly neighbours: ReadonlyMap<string, { readonly peer: Peer }>
}

/** @internal */
export class VirtualGossip {
  readonly counts = { messages_in: 0, messages_out: 0, bytes_in: 0, bytes_out: 0 }
  readonly #mesh = new Set<Peer>()

  /** The clock's timers must end with the node. */
  constructor(
    private readonly node: GossipNode,
    private readonly clock: Clock,
  ) {}

  publish(data: Uint8Array): void {
    if (data.length > maxPublishBytes) {
      throw new RangeError(`a message of ${data.length} bytes is too large`)
    }

    const { node } = this
    this.counts.messages_out += 1
    this.counts.bytes_out += data.length * node.neighbours.size

    const message = node.lan.nextMessage(data)
    if (message.seenBy.has(node)) return
    message.seenBy.add(node)
    for (const { peer } of node.neighbours.values()) this.#send(peer, message)
  }

  #send({ gossipOut }: Peer, message: GossipMessage): void {
    const { loss, random } = this.node.lan
    if (gossipOut === undefined || (loss > 0 && random() < loss)) return

    const { socket, remote } = gossipOut
    socket.send(message.data.length, 'gossip', () =>
      remote.owner.gossip.onMessage(remote.peer!, message),
    )
  }

  onMessage(from: Peer, message: GossipMessage): void {
    const { node } = this
    const { data, seenBy } = message
    if (seenBy.has(node)) return
    seenBy.add(node)
    this.counts.messages_in += 1
    this.counts.bytes_in += data.length

    let delay: Promise<void> | undefined
    const isAccepted = node.handlers!.onMessage(data, from.id, (until) => {
      delay = until
    })
    if (!isAccepted || !node.lan.isForwarding) return

    const forward = (): void => {
      for (const peer of this.#mesh) if (peer !== from) this.#send(peer, message)
    }
    if (delay === undefined) forward()
    else void delay.then(forward)
  }

  onNeighbourAdded(peer: Peer): void {
    if (this.#mesh.size < this.node.lan.meshSize) this.#addToMesh(peer)
  }

  onPeerLost(peer: Peer): void {
    if (this.#mesh.delete(peer)) this.clock.after(meshUpdateDelayMs, () => this.#fillMesh())
  }

  /** A neighbour has added this node to its mesh. */
  onGraft(from: Peer): void {
    this.#mesh.add(from)
  }

  graft(id: string): void {
    const { neighbours } = this.node
    const peer = neighbours.get(id)?.peer
    if (peer === undefined || this.#mesh.has(peer)) return

    this.clock.after(meshUpdateDelayMs, () => {
      if (neighbours.get(id)?.peer === peer) this.#addToMesh(peer)
    })
  }

  /** Adds a neighbour to the mesh, and this node to the neighbour's mesh. */
  #addToMesh(peer: Peer): void {
    this.#mesh.add(peer)
    const { owner, socket, peer: self } = peer.gossipIn!.remote
    if (socket.isOpen) owner.gossip.onGraft(self!)
  }

  #fillMesh(): void {
    const { lan, neighbours } = this.node
    const candidates = [...neighbours.values()].filter(({ peer }) => !this.#mesh.has(peer))
    while (this.#mesh.size < lan.meshSize && candidates.length > 0) {
      const [chosen] = candidates.splice(Math.floor(lan.random() * candidates.length), 1)
      this.#addToMesh(chosen!.peer)
    }
  }
}
