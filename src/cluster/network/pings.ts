/**
 * Pings on a stream of their own to each peer. A ping is one byte, and the same byte comes back as
 * its ack.
 */
import type { Connection, Stream } from '@libp2p/interface'
import type { Telemetry } from '../telemetry.ts'
import { limits } from './limits.ts'

/** The pings to one peer. */
export class Pinger {
  /** The round-trip time of the last ping. */
  roundTripMs: number | undefined
  /** The stream is kept, since opening one takes as long as twenty pings. */
  #stream: Promise<Stream | undefined> | undefined
  /** Pings without an ack, the oldest first. */
  readonly #unackedPings: { readonly sentAt: number; readonly resolve: () => void }[] = []

  constructor(
    readonly connection: Connection,
    readonly protocol: string,
    readonly telemetry: Telemetry,
    readonly onAck: (roundTripMs: number) => void,
  ) {}

  /** Resolves with the ack, or when the ping cannot be sent. */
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
    // Sending fails while the connection closes.
    await ack.catch((error: unknown) => this.#reportFailure(error))
  }

  async #openStream(): Promise<Stream | undefined> {
    const openedAt = performance.now()
    try {
      const signal = AbortSignal.timeout(limits.stepTimeoutMs)
      const stream = await this.connection.newStream(this.protocol, { signal })

      stream.addEventListener('message', ({ data }) => {
        for (const { sentAt, resolve } of this.#unackedPings.splice(0, data.byteLength)) {
          this.#recordAck(sentAt)
          resolve()
        }
      })
      stream.addEventListener('close', () => {
        this.#stream = undefined
        for (const { resolve } of this.#unackedPings.splice(0)) resolve()
      })
      return stream
    } catch (error) {
      // Release 0.2 lacks this protocol. Its refusal counts as an ack.
      if ((error as Error).name === 'UnsupportedProtocolError') this.#recordAck(openedAt)
      else this.#reportFailure(error)
      return undefined
    }
  }

  #reportFailure(error: unknown): void {
    this.telemetry.onFailure(`the ping of ${this.connection.remotePeer.toString()}`, error)
  }

  #recordAck(sentAt: number): void {
    this.roundTripMs = performance.now() - sentAt
    this.onAck(this.roundTripMs)
  }
}

/** Acks the pings that arrive on a stream. */
export function ackPings(stream: Stream, telemetry: Telemetry, onPing: () => void): void {
  stream.addEventListener('message', ({ data }) => {
    onPing()
    try {
      stream.send(data)
    } catch (error) {
      // The connection is about to close.
      telemetry.onFailure('the ack of a ping', error)
    }
  })
}
