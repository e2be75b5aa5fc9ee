/**
 * Configures and wraps the cluster's single gossipsub topic. A connected peer becomes a neighbour
 * once it subscribes to the topic.
 */
import { hash } from 'node:crypto'
import { gossipsub, TopicValidatorResult, type Message } from '@chainsafe/libp2p-gossipsub'
import type { PeerId } from '@libp2p/interface'
import type { Telemetry } from '../telemetry.ts'
import { decorate } from './workarounds/decorate.ts'
import { GossipStreams } from './workarounds/gossip-streams.ts'
import type { Libp2pNode } from './libp2p-node.ts'
import type { NetworkHandlers } from './network.ts'

const maxPublishBytes = 1_000_000

export class GossipTopic {
  readonly counts = { messagesIn: 0, messagesOut: 0, bytesIn: 0, bytesOut: 0 }
  /** Each neighbour's remote address (a multiaddress without the port), by peer ID. */
  readonly #hostsByNeighbour = new Map<string, string>()
  /** Gossipsub scores for the neighbours that `graft` has asked to add to the mesh. */
  readonly #graftScores = new Map<string, number>()

  constructor(
    private readonly name: string,
    private readonly telemetry: Telemetry,
  ) {}

  /** Returns the factory for libp2p's `pubsub` service. */
  createService(): ReturnType<typeof gossipsub> {
    const createGossipsub = gossipsub({
      // Lampfield signs its messages itself, so gossipsub does not need to.
      globalSignaturePolicy: 'StrictNoSign',
      msgIdFn: ({ data }) => hash('sha1', data, 'buffer'),
      msgIdToStrFn: (id) => Buffer.from(id).toString('latin1'),
      seenTTL: 30_000,

      // Send this node's own messages to all neighbours, not just to those in the mesh.
      floodPublish: true,
      batchPublish: true,
      allowPublishToZeroTopicPeers: true,
      fallbackToFloodsub: false,
      // Without this list, gossipsub remembers up to 1,000 topics for each peer that subscribes to
      // them.
      allowedTopics: [this.name],
      // Workaround: the send buffer is unbounded by default.
      maxOutboundBufferSize: 4 * maxPublishBytes,
      maxInboundDataLength: 2 * maxPublishBytes,

      // A short gossipsub heartbeat, because a call to `graft` takes effect only on the next one.
      heartbeatInterval: 250,
      // Mesh degree. Forwarding needs few links, and `graft` adds any link that turns out to be
      // essential.
      D: 6,
      Dlo: 6,
      Dhi: 1000,
      Dout: 1,
      Dscore: 1,
      pruneBackoff: 5000,
      // With tagging, each new mesh link rewrites the peer's record in the peer store, which
      // Lampfield never reads.
      tagMeshPeers: false,

      // Disable IHAVE gossip, because anti-entropy syncs already recover lost messages.
      Dlazy: 0,
      gossipFactor: 0,
      // Disable IDONTWANT, which would send an extra control message to each neighbour for each
      // message, only to avoid duplicates.
      idontwantMinDataSize: 1e9,

      scoreParams: {
        // Workaround: by default, 12 nodes that share an IP address lower each other's scores until
        // gossipsub stops sending to them.
        IPColocationFactorWeight: 0,
        behaviourPenaltyWeight: 0,
        // None of the score components in use decays, so the decay timer need not wake an idle
        // process every second.
        decayInterval: 5000,
        appSpecificScore: (peer) => this.#graftScores.get(peer) ?? 0,
      },
      // Workaround: `directPeers` cannot be changed after startup, so `graft` raises a peer's score
      // instead. These settings make every gossipsub heartbeat graft the peers that score above the
      // mesh's median.
      opportunisticGraftTicks: 1,
      scoreThresholds: { opportunisticGraftThreshold: Number.MAX_VALUE },
    })

    return (components) => {
      const registrar = new GossipStreams(this.telemetry).registrar(components.registrar)
      return createGossipsub(decorate(components, { registrar }))
    }
  }

  /**
   * Forwards the node's neighbour changes and incoming messages to `handlers`. Call this before the
   * node starts.
   */
  listen(
    node: Libp2pNode,
    handlers: Pick<NetworkHandlers, 'onConnect' | 'onDisconnect' | 'onMessage'>,
  ): void {
    const { pubsub } = node.services

    pubsub.addEventListener('subscription-change', ({ detail }) => {
      const peer = detail.peerId.toString()
      const [connection] = node.getConnections(detail.peerId)
      // Workaround: this event also fires for a node of another cluster, with an empty list of
      // subscriptions. If it became a neighbour, this node would wait forever for its state.
      const isSameCluster = detail.subscriptions.length > 0
      if (connection === undefined || this.#hostsByNeighbour.has(peer) || !isSameCluster) return

      this.#hostsByNeighbour.set(peer, connection.remoteAddr.toString().replace(/\/tcp\/.*/, ''))
      handlers.onConnect(peer, Date.now() - connection.timeline.open)
    })

    node.addEventListener('peer:disconnect', ({ detail }) => {
      const peer = detail.toString()
      const host = this.#hostsByNeighbour.get(peer)
      this.#hostsByNeighbour.delete(peer)
      this.#graftScores.delete(peer)
      if (host !== undefined) handlers.onDisconnect(peer, host)
    })

    // Receive messages in a topic validator, because only a validator learns which neighbour
    // delivered a message and can decide whether to forward it.
    pubsub.topicValidators.set(this.name, (neighbour: PeerId, { data }: Message) => {
      this.counts.messagesIn += 1
      this.counts.bytesIn += data.length
      const shouldForward = handlers.onMessage(data, neighbour.toString())
      return shouldForward ? TopicValidatorResult.Accept : TopicValidatorResult.Ignore
    })
  }

  get neighbourCount(): number {
    return this.#hostsByNeighbour.size
  }

  isNeighbour(peer: string): boolean {
    return this.#hostsByNeighbour.has(peer)
  }

  publish(node: Libp2pNode, data: Uint8Array): void {
    // Workaround: a message above the receiver's size limit would close the gossipsub stream
    // permanently.
    if (data.length > maxPublishBytes) {
      throw new RangeError(`a message of ${data.length} bytes is too large`)
    }

    this.counts.messagesOut += 1
    this.counts.bytesOut += data.length * this.#hostsByNeighbour.size
    // Publishing is expected to fail while the node is stopping.
    node.services.pubsub.publish(this.name, data).catch((error: unknown) => {
      this.telemetry.onFailure('publishing', error)
    })
  }

  /**
   * Adds a neighbour to the gossipsub mesh on the next heartbeat, by giving it the highest score so
   * far.
   */
  graft(peer: string): void {
    if (!this.#hostsByNeighbour.has(peer)) return
    this.#graftScores.set(peer, 1 + Math.max(0, ...this.#graftScores.values()))
  }
}
