/** The transport of syncs: a stream carries one request, and then the parts of its response. */
import { setImmediate } from 'node:timers/promises'
import type { Connection, Stream } from '@libp2p/interface'
import * as lp from 'it-length-prefixed'
import { pipe } from 'it-pipe'
import { LampfieldError } from '../../model/error.ts'
import { limits } from './limits.ts'
import { partMaxBytes } from './network.ts'

/** How many syncs a connection carries at a time, in each direction. */
export const syncStreamsMax = 256

/** A response up to this size is one packet. A longer one lets other events pass between parts. */
const shortResponseBytes = 16 * 1024

/** Parts can also be short and take long to make. Other events pass after this time. */
const turnMaxMs = 8

/** The failure of a sync whose response has paused for too long. */
class SilenceError extends LampfieldError {
  constructor() {
    super('peer-unreachable', `no answer within ${limits.stepMs / 1000} s`)
  }
}

/** Whether a sync has waited in vain, for its stream to open or for a part of the response. */
export function isTimeout(error: unknown): boolean {
  return error instanceof SilenceError || (error as Error).name === 'TimeoutError'
}

/** Sends a request, and yields the parts of the response. */
export async function* requestOn(
  connection: Connection,
  protocol: string,
  request: Uint8Array,
): AsyncGenerator<Uint8Array> {
  const stream = await connection.newStream(protocol, {
    signal: AbortSignal.timeout(limits.stepMs),
    maxOutboundStreams: syncStreamsMax,
  })

  // On a slow link a long response takes its time, so only silence aborts it.
  const silence = setTimeout(() => stream.abort(new SilenceError()), limits.stepMs)

  // Trap: a stream also ends without an error when its connection is cut. Only this event says that
  // the peer has sent everything.
  let isWhole = false
  stream.addEventListener('remoteCloseWrite', () => {
    isWhole = true
  })

  try {
    await pipe([request], encode, sendTo(stream))

    let bytes = 0
    for await (const part of decode(stream)) {
      silence.refresh()
      yield part.subarray()

      // Many parts can have arrived together, and each takes its time to unpack.
      bytes += part.byteLength
      if (bytes > shortResponseBytes) await setImmediate()
    }
    if (!isWhole) throw new LampfieldError('peer-unreachable', 'its response was cut off')
  } finally {
    clearTimeout(silence)
    // If the caller has stopped reading, the peer must not send the rest.
    if (stream.remoteWriteStatus !== 'closed') stream.abort(new Error('the sync was abandoned'))
  }
}

/** Reads the request of a stream, and sends the parts that `respond` makes of it. */
export async function respondOn(
  stream: Stream,
  respond: (request: Uint8Array) => Iterable<Uint8Array>,
): Promise<void> {
  for await (const request of decode(stream)) {
    await pipe(respond(request.subarray()), encode, sendTo(stream))
    return
  }
}

interface Part {
  readonly byteLength: number
  subarray(): Uint8Array
}

const encode = (source: Iterable<Uint8Array>): Iterable<Uint8Array> =>
  lp.encode(source, { maxDataLength: partMaxBytes })

const decode = (stream: Stream): AsyncIterable<Part> =>
  lp.decode(stream, { maxDataLength: partMaxBytes })

/**
 * Writes to a stream, and closes it for writing. It takes the next part only when all but a window
 * of 256 KiB has reached the process of the peer.
 */
function sendTo(stream: Stream) {
  return async (source: Iterable<Uint8Array> | AsyncIterable<Uint8Array>): Promise<void> => {
    let bytes = 0
    let turnEndsAt = performance.now() + turnMaxMs
    for await (const part of source) {
      stream.send(part)
      // Trap: each window update is a drain, also one that is smaller than the bytes that wait.
      while (stream.writableNeedsDrain) await stream.onDrain()

      bytes += part.length
      if (bytes <= shortResponseBytes && performance.now() < turnEndsAt) continue

      await setImmediate()
      turnEndsAt = performance.now() + turnMaxMs
    }
    await stream.close()
  }
}
