/** A simulated libp2p connection, and the pings and requests that travel on its streams. */
import type { Clock } from '../engine/basics/clock.ts'
import { LampfieldError } from '../engine/model/error.ts'
import { limits } from '../engine/network/limits.ts'
import { maxFrameBytes, type NetworkHandlers } from '../engine/network/network.ts'
import type { GossipMessage } from './virtual-lan.ts'
import type { TcpSocket } from './virtual-tcp.ts'

const messageBytes = { openStream: 50, resetStream: 12, ping: 1 }

/**
 * A stream sends its data in frames. Its flow-control window is the most of one response that other
 * messages have to wait behind.
 */
const streamBytes = { frame: maxFrameBytes, window: 256 * 1024 }

/** @internal A peer to which a node has at least one connection. Dials that cross leave two. */
export interface Peer {
  readonly id: string
  /** Oldest first. Requests and pings use the first. */
  readonly connections: Connection[]
  /**
   * The connections that carry gossip to and from the peer. Gossipsub opens one stream per peer,
   * and does not replace it while any connection to the peer is left.
   */
  gossipOut?: Connection
  gossipIn?: Connection
  /** Set before the connections close, if the peer has subscribed again. */
  isReconnecting?: boolean
}

/** @internal The node at one end of a connection. */
export interface ConnectionOwner {
  readonly peer: string
  readonly handlers: NetworkHandlers | undefined
  readonly gossip: {
    onMessage(from: Peer, message: GossipMessage): void
    onGraft(from: Peer): void
  }
  disconnect(peer: string): void
}

type ResponseItem = Uint8Array | 'end' | Error

/** A piece of a response. Only the last frame of a part has the `item`. */
interface Frame {
  readonly bytes: number
  readonly item?: ResponseItem
}

/** The stream of one request, as its responder sees it. */
interface ResponseStream {
  readonly push: (item: ResponseItem | undefined) => void
  /** Set when the responder learns that the requester has stopped reading. */
  isReset: boolean
}

/** @internal The response to a request, which arrives in parts. */
export interface PendingResponse {
  /** The items that have arrived, and have not been read yet. */
  readonly inbox: ResponseItem[]
  /** Resolves when the next item arrives. */
  waitForItem(): Promise<void>
  /** Stops reading. If the response is incomplete, the responder is told not to send the rest. */
  close(): void
}

/** @internal One node's end of a connection. */
export class Connection {
  /** The other end. */
  remote!: Connection
  /** Set once the handshake has revealed the peer ID. */
  peer: Peer | undefined
  lastDataAt = Number.NEGATIVE_INFINITY
  /** Called when the connection closes, to fail whatever waits for it. */
  readonly closeListeners = new Set<() => void>()
  /** Receives each message of the handshake. */
  onHandshake!: (step: number, isSubscription: boolean) => void
  /** Ends the dial, on the dialler's side. */
  onAuthenticated: (() => void) | undefined
  readonly openedAt: number
  #hasPingStream = false

  constructor(
    readonly owner: ConnectionOwner,
    private readonly clock: Clock,
    readonly socket: TcpSocket,
    readonly remoteAddress: string,
    readonly direction: 'inbound' | 'outbound',
  ) {
    this.openedAt = clock.now()
  }

  /** Calls `onOpen` after the round trip that opening a stream takes. */
  #openStream(onOpen: () => void): void {
    this.socket.send(messageBytes.openStream, 'other', () =>
      this.remote.socket.send(messageBytes.openStream, 'other', onOpen),
    )
  }

  ping(onAck?: () => void): void {
    if (!this.#hasPingStream) {
      return this.#openStream(() => {
        this.#hasPingStream = true
        this.ping(onAck)
      })
    }

    const { owner, clock, socket, remote } = this
    const sentAt = clock.now()
    socket.send(messageBytes.ping, 'other', () => {
      remote.owner.handlers?.onGreeting(owner.peer, false)
      remote.socket.send(messageBytes.ping, 'other', () => {
        owner.handlers?.onGreeting(remote.owner.peer, true, clock.now() - sentAt)
        onAck?.()
      })
    })
  }

  /** Sends a request. Its response ends in an error if it stalls, or if the connection closes. */
  request(data: Uint8Array): PendingResponse {
    const { clock, socket, remote } = this
    const peer = this.peer!

    const inbox: ResponseItem[] = []
    let wake: (() => void) | undefined
    let lastFrameAt = clock.now()
    let stage: 'opening' | 'reading' | 'over' = 'opening'
    const push = (item: ResponseItem | undefined): void => {
      lastFrameAt = clock.now()
      if (item === undefined) return

      if (item === 'end') stage = 'over'
      inbox.push(item)
      wake?.()
    }
    const onClose = (): void =>
      push(new LampfieldError('peer-unreachable', 'the connection closed'))
    const failIfIdle = (): void => {
      const remainingMs = lastFrameAt + limits.stepTimeoutMs - clock.now()
      if (remainingMs > 1) {
        cancelTimeout = clock.after(remainingMs, failIfIdle)
        return
      }
      push(new LampfieldError('peer-unreachable', 'no answer'))
      // A second connection would hide the stall from the failure detector.
      const isStalled = clock.now() >= this.lastDataAt + limits.exchangeTimeoutMs
      if (isStalled && peer.connections.length > 1) this.owner.disconnect(peer.id)
    }
    let cancelTimeout = clock.after(limits.stepTimeoutMs, failIfIdle)

    this.closeListeners.add(onClose)
    const stream: ResponseStream = { push, isReset: false }
    this.#openStream(() => {
      if (stage === 'over') return
      stage = 'reading'
      socket.send(data.length, 'other', () => remote.#respond(data, stream))
    })

    return {
      inbox,
      waitForItem: () => new Promise((resolve) => (wake = resolve)),
      close: () => {
        cancelTimeout()
        this.closeListeners.delete(onClose)
        if (stage === 'reading') {
          socket.send(messageBytes.resetStream, 'other', () => (stream.isReset = true))
        }
        stage = 'over'
      },
    }
  }

  #respond(data: Uint8Array, stream: ResponseStream): void {
    const { socket } = this
    const frames = this.#createResponse(data)
    let bytesInFlight = 0

    const fillWindow = (): void => {
      while (bytesInFlight < streamBytes.window && socket.isOpen && !stream.isReset) {
        const { done, value: frame } = frames.next()
        if (done === true) return

        bytesInFlight += frame.bytes
        socket.send(frame.bytes, 'other', () => {
          stream.push(frame.item)
          const wasFull = bytesInFlight >= streamBytes.window
          bytesInFlight -= frame.bytes
          if (wasFull) socket.path.from.run(fillWindow)
        })
      }
    }
    fillWindow()
  }

  *#createResponse(data: Uint8Array): Generator<Frame, void> {
    try {
      for (const part of this.owner.handlers!.onRequest(this.peer!.id, data)) {
        let bytes = part.length
        for (; bytes > streamBytes.frame; bytes -= streamBytes.frame) {
          yield { bytes: streamBytes.frame }
        }
        yield { bytes, item: part }
      }
      yield { bytes: 0, item: 'end' }
    } catch (cause) {
      const item = new LampfieldError('peer-unreachable', 'its response was cut off', { cause })
      yield { bytes: 0, item }
    }
  }
}
