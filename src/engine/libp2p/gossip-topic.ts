/**
 * Carries gossip on one gossipsub topic, which all nodes of a cluster share. A connected peer
 * counts as a neighbour once it subscribes to that topic. The _mesh_ is the subset of neighbours to
 * which gossipsub forwards the messages of other nodes.
 */
import { hash } from 'node:crypto'
import { gossipsub, TopicValidatorResult, type Message } from '@chainsafe/libp2p-gossipsub'
import type { PeerId } from '@libp2p/interface'
import type { Telemetry } from '../basics/telemetry.ts'
import { withoutPort } from '../network/address.ts'
import type { Connections } from './connections.ts'
import { decorate } from './workarounds/decorate.ts'
import { GossipStreams, type ReplaceConnection } from './workarounds/gossip-streams.ts'
import type { Libp2pNode } from './libp2p-node.ts'
import { maxPublishBytes, type NetworkHandlers } from '../network/network.ts'

export class GossipTopic {
  readonly counts = { messagesIn: 0, messagesOut: 0, bytesIn: 0, bytesOut: 0 }
  /** Each neighbour's remote address (a multiaddress without the port), by peer ID. */
  readonly #hostsByNeighbour = new Map<string, string>()
  /** Artificially high gossipsub scores, by peer ID, with which `graft` adds peers to the mesh. */
  readonly #graftScores = new Map<string, number>()
  /** Set by `listen`, because gossipsub is created before the connections exist. */
  #replaceConnection: ReplaceConnection = () => false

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

      // Send this node's own messages to all neighbours, not just to the mesh.
      floodPublish: true,
      batchPublish: true,
      allowPublishToZeroTopicPeers: true,
      fallbackToFloodsub: false,
      // Accept subscriptions only to the cluster's topic. By default, gossipsub stores up to 1,000
      // arbitrary topic names for each peer.
      allowedTopics: [this.name],
      // Workaround: limit gossipsub's send buffer for each peer, which is unbounded by default.
      maxOutboundBufferSize: 4 * maxPublishBytes,
      maxInboundDataLength: 2 * maxPublishBytes,

      // Run gossipsub's periodic maintenance often, because `graft` takes effect only on the next
      // run.
      heartbeatInterval: 250,
      // The target size of the mesh. A few peers are enough, because `graft` adds any further peer
      // that turns out to be needed.
      D: 6,
      Dlo: 6,
      Dhi: 1000,
      Dout: 1,
      Dscore: 1,
      pruneBackoff: 5000,
      // Do not tag the peers in the mesh. Each tag rewrites the peer's record in libp2p's peer
      // store, and Lampfield never reads the tags.
      tagMeshPeers: false,

      // Disable gossipsub's IHAVE announcements, which let peers request messages that they missed.
      // Lampfield's own periodic syncs already recover lost messages.
      Dlazy: 0,
      gossipFactor: 0,
      // Disable IDONTWANT, which would send an extra control message to each neighbour for each
      // message, only to avoid duplicates.
      idontwantMinDataSize: 1e9,

      scoreParams: {
        // Workaround: turn off gossipsub's penalty for peers that share an IP address. By default,
        // 12 such nodes get scores so low that gossipsub stops sending to them.
        IPColocationFactorWeight: 0,
        behaviourPenaltyWeight: 0,
        // Decay gossipsub's peer scores less often than the default of once a second, which would
        // needlessly wake an idle process. None of the score components in use decays.
        decayInterval: 5000,
        appSpecificScore: (peer) => this.#graftScores.get(peer) ?? 0,
      },
      // Workaround: the `graft` method must add a specific peer to the mesh, but the `directPeers`
      // option cannot be changed after startup. So `graft` raises the peer's score instead. These
      // settings make every gossipsub heartbeat add the peers that score above the mesh's median.
      opportunisticGraftTicks: 1,
      scoreThresholds: { opportunisticGraftThreshold: Number.MAX_VALUE },
    })

    return (components) => {
      const streams = new GossipStreams(this.telemetry, (each) => this.#replaceConnection(each))
      const registrar = streams.registrar(components.registrar)
      return createGossipsub(decorate(components, { registrar }))
    }
  }

  /**
   * Forwards the node's neighbour changes and incoming messages to `handlers`. Call this before the
   * node starts.
   */
  listen(
    node: Libp2pNode,
    connections: Pick<Connections, 'keepOnly'>,
    handlers: Pick<NetworkHandlers, 'onConnect' | 'onDisconnect' | 'onMessage'>,
  ): void {
    const { pubsub } = node.services

    pubsub.addEventListener('subscription-change', ({ detail }) => {
      const peer = detail.peerId.toString()
      const [connection] = node.getConnections(detail.peerId)
      // Workaround: the subscription event also fires for a peer from another cluster, with an
      // empty list of topics. Do not treat that peer as connected, or this node would wait forever
      // to receive the peer's state.
      const isSameCluster = detail.subscriptions.length > 0
      if (connection === undefined || this.#hostsByNeighbour.has(peer) || !isSameCluster) return

      const host = withoutPort(connection.remoteAddr.toString())
      this.#hostsByNeighbour.set(peer, host)
      handlers.onConnect(peer, Date.now() - connection.timeline.open, host)
    })

    const onDisconnect = (peer: string, { isReconnecting = false } = {}): void => {
      const host = this.#hostsByNeighbour.get(peer)
      this.#hostsByNeighbour.delete(peer)
      this.#graftScores.delete(peer)
      if (host !== undefined) handlers.onDisconnect(peer, host, { isReconnecting })
    }
    node.addEventListener('peer:disconnect', ({ detail }) => onDisconnect(detail.toString()))

    // Workaround: a neighbour that opens its gossip stream again on a second connection has lost the
    // first, as when its public address changes. Gossipsub would keep sending on the lost one.
    // The subscription that follows on the new stream makes the peer a neighbour again.
    this.#replaceConnection = (connection) => {
      const peer = connection.remotePeer.toString()
      const isReplacement = this.isNeighbour(peer) && connections.keepOnly(connection)
      if (isReplacement) onDisconnect(peer, { isReconnecting: true })
      return isReplacement
    }

    // Receive messages in a topic validator, because only a validator learns which neighbour
    // delivered a message and can decide whether to forward it.
    pubsub.topicValidators.set(this.name, (neighbour: PeerId, { data }: Message) => {
      this.counts.messagesIn += 1
      this.counts.bytesIn += data.length

      let delay: Promise<void> | undefined
      const shouldForward = handlers.onMessage(data, neighbour.toString(), (until) => {
        delay = until
      })
      const result = shouldForward ? TopicValidatorResult.Accept : TopicValidatorResult.Ignore
      return delay?.then(() => result) ?? result
    })
  }

  get neighbourCount(): number {
    return this.#hostsByNeighbour.size
  }

  isNeighbour(peer: string): boolean {
    return this.#hostsByNeighbour.has(peer)
  }

  publish(node: Libp2pNode, data: Uint8Array): void {
    // Workaround: reject an oversized message here, because a message above the receiver's size
    // limit would close the gossipsub stream permanently.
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
   * Adds a neighbour to the mesh on gossipsub's next heartbeat, by giving the neighbour the highest
   * score so far.
   */
  graft(peer: string): void {
    if (!this.#hostsByNeighbour.has(peer)) return
    this.#graftScores.set(peer, 1 + Math.max(0, ...this.#graftScores.values()))
  }
}
