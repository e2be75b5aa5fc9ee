/** The transport of syncs: a stream carries one request, and then the parts of its response. */
import { setImmediate } from 'node:timers/promises'
import type { Connection, Stream } from '@libp2p/interface'
import * as lp from 'it-length-prefixed'
import { pipe } from 'it-pipe'
import { LampfieldError } from '../../model/error.ts'
import { limits } from './limits.ts'
import { maxPartBytes } from './network.ts'

/** How many syncs a connection carries at a time, in each direction. */
export const maxSyncStreams = 256

/** A response up to this size is one packet. A longer one lets other events pass between parts. */
const shortResponseBytes = 16 * 1024

/** Parts can also be short and take long to make. Other events pass after this time. */
const maxTurnMs = 8

/** The failure of a sync whose response has paused for too long. */
class ResponseTimeoutError extends LampfieldError {
  constructor() {
    super('peer-unreachable', `no answer within ${limits.stepTimeoutMs / 1000} s`)
  }
}

/** Whether a sync has waited in vain, for its stream to open or for a part of the response. */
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
    maxOutboundStreams: maxSyncStreams,
  })

  // On a slow link a long response takes its time, so only silence aborts it.
  const idleTimer = setTimeout(() => stream.abort(new ResponseTimeoutError()), limits.stepTimeoutMs)

  // Trap: a stream also ends without an error when its connection is cut. Only this event says that
  // the peer has sent everything.
  let isComplete = false
  stream.addEventListener('remoteCloseWrite', () => {
    isComplete = true
  })

  try {
    await pipe([request], encodeFrames, createStreamSink(stream))

    let bytes = 0
    for await (const part of decodeFrames(stream)) {
      idleTimer.refresh()
      yield part.subarray()

      // Many parts can have arrived together, and each takes its time to unpack.
      bytes += part.byteLength
      if (bytes > shortResponseBytes) await setImmediate()
    }
    if (!isComplete) throw new LampfieldError('peer-unreachable', 'its response was cut off')
  } finally {
    clearTimeout(idleTimer)
    // If the caller has stopped reading, the peer must not send the rest.
    if (stream.remoteWriteStatus !== 'closed') stream.abort(new Error('the sync was abandoned'))
  }
}

/** Reads the request of a stream, and sends the parts that `respond` makes of it. */
export async function serveSyncRequest(
  stream: Stream,
  respond: (request: Uint8Array) => Iterable<Uint8Array>,
): Promise<void> {
  for await (const request of decodeFrames(stream)) {
    await pipe(respond(request.subarray()), encodeFrames, createStreamSink(stream))
    return
  }
}

interface Part {
  readonly byteLength: number
  subarray(): Uint8Array
}

const encodeFrames = (source: Iterable<Uint8Array>): Iterable<Uint8Array> =>
  lp.encode(source, { maxDataLength: maxPartBytes })

const decodeFrames = (stream: Stream): AsyncIterable<Part> =>
  lp.decode(stream, { maxDataLength: maxPartBytes })

/**
 * Writes to a stream, and closes it for writing. It takes the next part only when all but a window
 * of 256 KiB has reached the process of the peer.
 */
function createStreamSink(stream: Stream) {
  return async (source: Iterable<Uint8Array> | AsyncIterable<Uint8Array>): Promise<void> => {
    let bytes = 0
    let turnEndsAt = performance.now() + maxTurnMs
    for await (const part of source) {
      stream.send(part)
      // Trap: each window update is a drain, also one that is smaller than the bytes that wait.
      while (stream.writableNeedsDrain) await stream.onDrain()

      bytes += part.length
      if (bytes <= shortResponseBytes && performance.now() < turnEndsAt) continue

      await setImmediate()
      turnEndsAt = performance.now() + maxTurnMs
    }
    await stream.close()
  }
}
