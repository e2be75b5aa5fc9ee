/**
 * Saves CPU time by merging small writes to the TCP connections between nodes. libp2p 3.6.2 and its
 * stream multiplexer, yamux 8.0.3, write more often than necessary, and each write costs as much as
 * all the other work for a message.
 *
 * A _window update_ is yamux's flow-control frame, which lets the peer send more bytes on a stream.
 */
import type { MessageStream, StreamMuxerFactory } from '@libp2p/interface'
import { isBug } from '../../basics/telemetry.ts'
import { decorate } from './decorate.ts'

/**
 * Layout of a yamux frame header. A window update has no body, and its length field holds the
 * number of additional bytes that the peer may send.
 */
const frameHeader = { bytes: 12, typeOffset: 1, flagsOffset: 2, streamIdOffset: 4, lengthOffset: 8 }
const frameTypes = { windowUpdate: 1, goAway: 3 }
/**
 * A stream's window updates are held back until they cover this many bytes. That is far below the
 * 256 KiB window, so the sender is not blocked.
 */
const maxHeldWindowUpdateBytes = 32 * 1024
/**
 * Once this many streams have a window update held back, all held updates are sent. Most of those
 * streams have closed by then, and would otherwise be tracked forever.
 */
const maxStreamsWithHeldUpdates = 16
/** Buffered frames are flushed immediately once they add up to this size. */
const maxBufferedBytes = 16 * 1024

type SendFrame = (frame: Uint8Array) => boolean

/**
 * Wraps a socket so that the chunks of an encrypted frame are sent in one write. The TCP transport
 * would otherwise write each chunk separately.
 */
export function withJoinedWrites<Socket extends MessageStream>(socket: Socket): Socket {
  const send: MessageStream['send'] = (data) => socket.send(data.subarray())
  return decorate<MessageStream>(socket, { send }) as Socket
}

/** Wraps the yamux factory so that it sends fewer frames, in fewer socket writes. */
export function withFewerWrites(muxer: StreamMuxerFactory): StreamMuxerFactory {
  return {
    protocol: muxer.protocol,
    createStreamMuxer(connection) {
      const send = coalesceWindowUpdates(batchWritesPerTurn(connection))
      return muxer.createStreamMuxer(decorate(connection, { send }))
    },
  }
}

/**
 * Merges the window updates of each stream into fewer, larger ones. Yamux would otherwise send an
 * update for every message that it receives.
 */
function coalesceWindowUpdates(send: SendFrame): MessageStream['send'] {
  const heldBytesByStream = new Map<number, number>()

  const sendWindowUpdate = (streamId: number, bytes: number): boolean => {
    heldBytesByStream.delete(streamId)
    return send(encodeWindowUpdate(streamId, bytes))
  }

  return (data) => {
    const frame = data.subarray()
    const view = new DataView(frame.buffer, frame.byteOffset, frameHeader.bytes)
    // A window update with flags also opens or closes its stream, so it must not be held back.
    const isPlainUpdate =
      frame[frameHeader.typeOffset] === frameTypes.windowUpdate &&
      view.getUint16(frameHeader.flagsOffset) === 0
    if (!isPlainUpdate) return send(frame)

    if (heldBytesByStream.size >= maxStreamsWithHeldUpdates) {
      for (const [streamId, bytes] of heldBytesByStream) sendWindowUpdate(streamId, bytes)
    }

    const streamId = view.getUint32(frameHeader.streamIdOffset)
    const bytes = (heldBytesByStream.get(streamId) ?? 0) + view.getUint32(frameHeader.lengthOffset)
    if (bytes >= maxHeldWindowUpdateBytes) return sendWindowUpdate(streamId, bytes)

    heldBytesByStream.set(streamId, bytes)
    return true
  }
}

function encodeWindowUpdate(streamId: number, bytes: number): Uint8Array {
  const frame = Buffer.alloc(frameHeader.bytes)
  frame[frameHeader.typeOffset] = frameTypes.windowUpdate
  frame.writeUInt32BE(streamId, frameHeader.streamIdOffset)
  frame.writeUInt32BE(bytes, frameHeader.lengthOffset)
  return frame
}

/**
 * Batches the frames caused by one event into a single socket write. Yamux writes each frame
 * separately, and opening a stream alone takes several frames.
 */
function batchWritesPerTurn(connection: MessageStream): SendFrame {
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

  return (frame) => {
    bufferedFrames.push(frame)
    bufferedBytes += frame.length

    // Flush a "go away" frame immediately, because the connection closes right after it.
    const isUrgent =
      bufferedBytes >= maxBufferedBytes || frame[frameHeader.typeOffset] === frameTypes.goAway
    if (isUrgent) return flush()

    // Flush after the microtask queue has drained, so that frames from pending promise callbacks
    // join the batch.
    if (bufferedFrames.length === 1) queueMicrotask(() => process.nextTick(flushIfBuffered))
    return !connection.writableNeedsDrain
  }
}
