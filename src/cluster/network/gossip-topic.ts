/** The cluster's one topic in gossipsub. A peer is a neighbour once it has subscribed to it. */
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
  /** The host of each neighbour. */
  readonly #hostsByNeighbour = new Map<string, string>()
  /** The score of each neighbour that must be in the mesh. */
  readonly #graftScores = new Map<string, number>()

  constructor(
    private readonly name: string,
    private readonly telemetry: Telemetry,
  ) {}

  /** The service for libp2p. */
  createService(): ReturnType<typeof gossipsub> {
    const createGossipsub = gossipsub({
      // The messages contain their own signature.
      globalSignaturePolicy: 'StrictNoSign',
      msgIdFn: ({ data }) => hash('sha1', data, 'buffer'),
      msgIdToStrFn: (id) => Buffer.from(id).toString('latin1'),
      seenTTL: 30_000,

      // The author sends to all its neighbours.
      floodPublish: true,
      batchPublish: true,
      allowPublishToZeroTopicPeers: true,
      fallbackToFloodsub: false,
      // Otherwise gossipsub remembers 1,000 topics for each peer that names them.
      allowedTopics: [this.name],
      // Trap: this buffer is unlimited by default.
      maxOutboundBufferSize: 4 * maxPublishBytes,
      maxInboundDataLength: 2 * maxPublishBytes,

      // A call of `graft` takes effect with the next heartbeat.
      heartbeatInterval: 250,
      // Forwarding needs few links, and `graft` adds those that it cannot do without.
      D: 6,
      Dlo: 6,
      Dhi: 1000,
      Dout: 1,
      Dscore: 1,
      pruneBackoff: 5000,
      // Otherwise each new link rewrites the record of its peer, which Lampfield never reads.
      tagMeshPeers: false,

      // A sync fetches lost messages, so gossipsub need not advertise them.
      Dlazy: 0,
      gossipFactor: 0,
      // Otherwise each message causes another one to each neighbour, which only saves duplicates.
      idontwantMinDataSize: 1e9,

      scoreParams: {
        // Trap: by default 12 nodes on one address lower each other's score until all are silent.
        IPColocationFactorWeight: 0,
        behaviourPenaltyWeight: 0,
        // No part of the score decays, so this timer need not wake an idle process each second.
        decayInterval: 5000,
        appSpecificScore: (peer) => this.#graftScores.get(peer) ?? 0,
      },
      // Each heartbeat grafts the peers that score above the median of the mesh. Trap:
      // `directPeers` is fixed at the start.
      opportunisticGraftTicks: 1,
      scoreThresholds: { opportunisticGraftThreshold: Number.MAX_VALUE },
    })

    return (components) => {
      const registrar = new GossipStreams(this.telemetry).registrar(components.registrar)
      return createGossipsub(decorate(components, { registrar }))
    }
  }

  /** Reports the neighbours and messages of a node. Call it before the node starts. */
  listen(
    node: Libp2pNode,
    handlers: Pick<NetworkHandlers, 'onConnect' | 'onDisconnect' | 'onMessage'>,
  ): void {
    const { pubsub } = node.services

    pubsub.addEventListener('subscription-change', ({ detail }) => {
      const peer = detail.peerId.toString()
      const [connection] = node.getConnections(detail.peerId)
      // Trap: the event also comes for a node of another cluster, with an empty list. This node
      // would wait for its states for ever.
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

    // Only the validator learns which neighbour delivered a message, and decides on forwarding.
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
    // Trap: a message above the receiver's limit closes gossipsub's stream for good.
    if (data.length > maxPublishBytes) {
      throw new RangeError(`a message of ${data.length} bytes is too large`)
    }

    this.counts.messagesOut += 1
    this.counts.bytesOut += data.length * this.#hostsByNeighbour.size
    // Publishing fails while the node stops.
    node.services.pubsub.publish(this.name, data).catch((error: unknown) => {
      this.telemetry.onFailure('publishing', error)
    })
  }

  graft(peer: string): void {
    if (!this.#hostsByNeighbour.has(peer)) return
    this.#graftScores.set(peer, 1 + Math.max(0, ...this.#graftScores.values()))
  }
}
