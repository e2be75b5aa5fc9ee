/**
 * Liveness pings, sent on a dedicated stream to each peer. A ping is a single byte, which the peer
 * echoes as the acknowledgement.
 */
import type { Connection, Stream } from '@libp2p/interface'
import type { Telemetry } from '../basics/telemetry.ts'
import { limits } from '../network/limits.ts'

/** Sends pings on one connection and measures their round-trip time. */
export class Pinger {
  /** Round-trip time of the last acknowledged ping. */
  roundTripMs: number | undefined
  /**
   * The stream that carries the pings. It is reused, because opening a stream costs as much as
   * twenty pings.
   */
  #stream: Promise<Stream | undefined> | undefined
  /** Unacknowledged pings, oldest first. */
  readonly #unackedPings: { readonly sentAt: number; readonly resolve: () => void }[] = []

  constructor(
    readonly connection: Connection,
    readonly protocol: string,
    readonly telemetry: Telemetry,
    readonly onAck: (roundTripMs: number) => void,
  ) {}

  /** Resolves when the ping is acknowledged, or when it cannot be sent or its stream closes. */
  async send(): Promise<void> {
    this.#stream ??= this.#openStream()
    const stream = await this.#stream
    if (stream === undefined) {
      this.#stream = undefined
      return
    }

    const ack = new Promise<void>((resolve) => {
      this.#unackedPings.push({ sentAt: performance.now(), resolve })
      stream.send(new Uint8Array(1))
    })
    // Sending is expected to fail while the connection is closing.
    await ack.catch((error: unknown) => this.#reportFailure(error))
  }

  async #openStream(): Promise<Stream | undefined> {
    try {
      const signal = AbortSignal.timeout(limits.stepTimeoutMs)
      const stream = await this.connection.newStream(this.protocol, { signal })

      stream.addEventListener('message', ({ data }) => {
        for (const { sentAt, resolve } of this.#unackedPings.splice(0, data.byteLength)) {
          this.roundTripMs = performance.now() - sentAt
          this.onAck(this.roundTripMs)
          resolve()
        }
      })
      stream.addEventListener('close', () => {
        this.#stream = undefined
        for (const { resolve } of this.#unackedPings.splice(0)) resolve()
      })
      return stream
    } catch (error) {
      this.#reportFailure(error)
      return undefined
    }
  }

  #reportFailure(error: unknown): void {
    this.telemetry.onFailure(`the ping of ${this.connection.remotePeer.toString()}`, error)
  }
}

/** Acknowledges each ping that arrives on a stream, by echoing it. */
export function ackPings(stream: Stream, telemetry: Telemetry, onPing: () => void): void {
  stream.addEventListener('message', ({ data }) => {
    onPing()
    try {
      stream.send(data)
    } catch (error) {
      // The send fails if the connection is closing.
      telemetry.onFailure('the ack of a ping', error)
    }
  })
}
