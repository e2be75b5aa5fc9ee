/**
 * Saves CPU time by merging small writes to the TCP connections between nodes. libp2p's stream
 * multiplexer, yamux 8.0.16, writes more often than necessary, and each write costs as much as all
 * the other work for a message.
 */
import type { MessageStream, StreamMuxerFactory } from '@libp2p/interface'
import { isBug } from '../../basics/telemetry.ts'
import { decorate } from './decorate.ts'

/** The header of a yamux frame has its type at this offset. */
const frameTypeOffset = 1
const goAwayFrameType = 3
/** Buffered frames are flushed immediately once they add up to this size. */
const maxBufferedBytes = 16 * 1024

/** Wraps the yamux factory so that it sends its frames in fewer socket writes. */
export function withFewerWrites(muxer: StreamMuxerFactory): StreamMuxerFactory {
  return {
    protocol: muxer.protocol,
    createStreamMuxer(connection) {
      const send = batchWritesPerTurn(connection)
      return muxer.createStreamMuxer(decorate(connection, { send }))
    },
  }
}

/**
 * Batches the frames caused by one event into a single socket write. Yamux writes each frame
 * separately, and opening a stream alone takes several frames.
 */
function batchWritesPerTurn(connection: MessageStream): MessageStream['send'] {
  const bufferedFrames: Uint8Array[] = []
  let bufferedBytes = 0

  const flush = (): boolean => {
    bufferedBytes = 0
    return connection.send(Buffer.concat(bufferedFrames.splice(0)))
  }

  const flushIfBuffered = (): void => {
    try {
      if (bufferedFrames.length > 0) flush()
    } catch (error) {
      // The write fails if the connection has closed, which libp2p already reports.
      if (isBug(error)) throw error
    }
  }

  return (data) => {
    const frame = data.subarray()
    bufferedFrames.push(frame)
    bufferedBytes += frame.length

    // Flush a "go away" frame immediately, because the connection closes right after it.
    const isUrgent = bufferedBytes >= maxBufferedBytes || frame[frameTypeOffset] === goAwayFrameType
    if (isUrgent) return flush()

    // Flush after the microtask queue has drained, so that frames from pending promise callbacks
    // join the batch.
    if (bufferedFrames.length === 1) queueMicrotask(() => process.nextTick(flushIfBuffered))
    return !connection.writableNeedsDrain
  }
}
