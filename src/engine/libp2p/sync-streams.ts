/**
 * Carries syncs over libp2p streams. Each sync uses its own stream, which carries one request and
 * then the response, in parts.
 */
import { setImmediate } from 'node:timers/promises'
import type { Connection, Stream, StreamMessageEvent } from '@libp2p/interface'
import * as lp from 'it-length-prefixed'
import { pipe } from 'it-pipe'
import { LampfieldError } from '../model/error.ts'
import { limits } from '../network/limits.ts'
import { maxFrameBytes, maxPartBytes } from '../network/network.ts'

/** Maximum number of concurrent syncs on a connection, in each direction. */
export const maxSyncStreams = 256

/**
 * Once a sync response exceeds this size, sending it yields to the event loop after each chunk, so
 * that other events are not held up.
 */
const shortResponseBytes = 16 * 1024

/**
 * While sending a response, yield to the event loop at least this often. Yielding only for large
 * responses is not enough, because small parts can be slow to produce too.
 */
const maxBlockingMs = 8

/**
 * Reading a response yields to the event loop when it reaches either of these limits. The size alone
 * is not enough, because 16 kB of compressed parts can hold a thousand values.
 *
 * While a node makes its handshakes with a large cluster, each turn of its event loop is long, and its
 * lamps wait for its first sync. Reading may therefore take as long as the last turn, if that was longer.
 */
const readingLimits = { bytes: 16 * 1024, durationMs: 16 }

/** Thrown when no more bytes of a sync response arrive in time. */
class ResponseTimeoutError extends LampfieldError {
  constructor() {
    super('peer-unreachable', `no answer within ${limits.stepTimeoutMs / 1000} s`)
  }
}

/**
 * Returns whether a sync failed by timing out, either while opening its stream or while waiting for
 * the response.
 */
export function isSyncTimeout(error: unknown): boolean {
  return error instanceof ResponseTimeoutError || (error as Error).name === 'TimeoutError'
}

/** Sends a request, and yields the parts of the response. */
export async function* sendSyncRequest(
  connection: Connection,
  protocol: string,
  request: Uint8Array,
): AsyncGenerator<Uint8Array> {
  const stream = await connection.newStream(protocol, {
    signal: AbortSignal.timeout(limits.stepTimeoutMs),
  })

  // Use an idle timeout instead of a total one, because on a slow link even one part of a response
  // can take a long time.
  const idleTimer = setTimeout(() => stream.abort(new ResponseTimeoutError()), limits.stepTimeoutMs)
  async function* readChunks(): AsyncGenerator<Chunk> {
    for await (const chunk of stream) {
      idleTimer.refresh()
      yield chunk
    }
  }

  // Workaround: reading a stream also ends without an error when its connection is lost. Only the
  // `remoteCloseWrite` event proves that the peer sent the whole response.
  let isComplete = false
  stream.addEventListener('remoteCloseWrite', () => {
    isComplete = true
  })

  try {
    await pipe([request], encodeFrames, createStreamSink(stream))

    let bytes = 0
    let sliceMs = readingLimits.durationMs
    let yieldAt: number | undefined
    for await (const part of decodeFrames(readChunks())) {
      // The time limit starts with a part, so that the wait for the response does not use it up.
      yieldAt ??= performance.now() + sliceMs
      yield part.subarray()

      // Yield to the event loop during a long response, because many parts can arrive together and
      // each takes time to decode.
      bytes += part.byteLength
      if (bytes <= readingLimits.bytes && performance.now() < yieldAt) continue

      const pausedAt = performance.now()
      await setImmediate()
      sliceMs = Math.max(readingLimits.durationMs, performance.now() - pausedAt)
      bytes = 0
      yieldAt = undefined
    }
    if (!isComplete) throw new LampfieldError('peer-unreachable', 'its response was cut off')
  } finally {
    clearTimeout(idleTimer)
    // If the caller stopped reading early, abort the stream so that the peer does not send the
    // rest.
    if (stream.remoteWriteStatus !== 'closed') stream.abort(new Error('the sync was abandoned'))
  }
}

/** Reads one request from a stream, and sends the response parts that `respond` returns for it. */
export async function serveSyncRequest(
  stream: Stream,
  respond: (request: Uint8Array) => Iterable<Uint8Array>,
): Promise<void> {
  for await (const request of decodeFrames(stream)) {
    await pipe(respond(request.subarray()), encodeFrames, createStreamSink(stream))
    return
  }
}

type Chunk = StreamMessageEvent['data']

interface Part {
  readonly byteLength: number
  subarray(): Uint8Array
}

const encodeFrames = (source: Iterable<Uint8Array>): Iterable<Uint8Array> =>
  lp.encode(source, { maxDataLength: maxPartBytes })

const decodeFrames = (source: AsyncIterable<Chunk>): AsyncIterable<Part> =>
  lp.decode(source, { maxDataLength: maxPartBytes })

/**
 * Returns a sink that writes the chunks of a message to a stream, and then closes the stream's
 * write side. For back-pressure, the sink reads the next chunk only when at most 256 KiB (the
 * stream's flow-control window) has yet to reach the peer.
 */
function createStreamSink(stream: Stream) {
  return async (source: Iterable<Uint8Array> | AsyncIterable<Uint8Array>): Promise<void> => {
    let bytes = 0
    let yieldAt = performance.now() + maxBlockingMs
    for await (const part of source) {
      for (let start = 0; start < part.length; start += maxFrameBytes) {
        stream.send(part.subarray(start, start + maxFrameBytes))
        // Workaround: wait in a loop until the write buffer has drained. `onDrain` resolves whenever
        // the peer enlarges the flow-control window, even if the buffered bytes still do not fit.
        while (stream.writableNeedsDrain) await stream.onDrain()
      }

      bytes += part.length
      if (bytes <= shortResponseBytes && performance.now() < yieldAt) continue

      await setImmediate()
      yieldAt = performance.now() + maxBlockingMs
    }
    await stream.close()
  }
}
