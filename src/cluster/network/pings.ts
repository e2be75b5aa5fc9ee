/**
 * Pings on a stream of their own to each peer. A ping is one byte, and the same byte comes back as
 * its ack.
 */
import type { Connection, Stream } from '@libp2p/interface'
import { limits } from './limits.ts'

/** The pings to one peer. */
export class Pings {
  /** Of the last ack. */
  roundTripMs: number | undefined
  /** A new stream takes as long as twenty pings. */
  #stream: Promise<Stream | undefined> | undefined
  /** Pings without an ack, the oldest first. */
  readonly #sent: { readonly at: number; readonly acked: () => void }[] = []

  constructor(
    readonly connection: Connection,
    readonly protocol: string,
    readonly onAck: (roundTripMs: number) => void,
  ) {}

  /** Resolves with the ack, or when the ping cannot be sent. */
  async send(): Promise<void> {
    const stream = await (this.#stream ??= this.#open())
    if (stream === undefined) return void (this.#stream = undefined)
    await new Promise<void>((acked) => {
      this.#sent.push({ at: performance.now(), acked })
      stream.send(new Uint8Array(1))
    }).catch(() => {}) // It fails while the connection ends.
  }

  async #open(): Promise<Stream | undefined> {
    const openedAt = performance.now()
    try {
      const stream = await this.connection.newStream(this.protocol, {
        signal: AbortSignal.timeout(limits.stepMs),
      })
      stream.addEventListener('message', ({ data }) => {
        for (const { at, acked } of this.#sent.splice(0, data.byteLength)) {
          this.#ack(at)
          acked()
        }
      })
      stream.addEventListener('close', () => {
        this.#stream = undefined
        for (const { acked } of this.#sent.splice(0)) acked()
      })
      return stream
    } catch (error) {
      // Release 0.2 lacks this protocol. Its refusal counts as an ack.
      if ((error as Error).name === 'UnsupportedProtocolError') this.#ack(openedAt)
      return undefined
    }
  }

  #ack(sentAt: number): void {
    this.roundTripMs = performance.now() - sentAt
    this.onAck(this.roundTripMs)
  }
}

/** Acks the pings that arrive on a stream. */
export function ackPings(stream: Stream, onPing: () => void): void {
  stream.addEventListener('message', ({ data }) => {
    onPing()
    try {
      stream.send(data)
    } catch {
      // The connection is about to end.
    }
  })
}
