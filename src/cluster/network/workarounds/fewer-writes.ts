/**
 * libp2p 3.6.2 and yamux 8.0.3 write to their sockets more often than they must. Each write takes
 * as much time as all other work for a message.
 */
import type { MessageStream, StreamMuxerFactory } from '@libp2p/interface'
import { isBug } from '../../telemetry.ts'
import { decorate } from './decorate.ts'

/** The header of a yamux frame. A window update has no body, and its length is the increment. */
const frameHeader = { bytes: 12, typeOffset: 1, flagsOffset: 2, streamIdOffset: 4, lengthOffset: 8 }
const frameTypes = { windowUpdate: 1, goAway: 3 }
/** A window update is sent for this many bytes, far fewer than the window of 256 KiB. */
const maxUnreportedBytes = 32 * 1024
/** All updates are sent when this many streams have one, since most of those have closed. */
const maxUnreportedStreams = 16
/** Frames are written at once when they add up to this size. */
const maxBufferedBytes = 16 * 1024

type SendFrame = (frame: Uint8Array) => boolean

/** Joins the parts of an encrypted frame, which the TCP transport would write one by one. */
export function withJoinedWrites<Socket extends MessageStream>(socket: Socket): Socket {
  const send: MessageStream['send'] = (data) => socket.send(data.subarray())
  return decorate<MessageStream>(socket, { send }) as Socket
}

/** Makes yamux send fewer frames, and use fewer writes for them. */
export function withFewerWrites(muxer: StreamMuxerFactory): StreamMuxerFactory {
  return {
    protocol: muxer.protocol,
    createStreamMuxer(connection) {
      const send = coalesceWindowUpdates(batchWritesPerTurn(connection))
      return muxer.createStreamMuxer(decorate(connection, { send }))
    },
  }
}

/** Yamux sends a window update after each message. This adds up the updates of each stream. */
function coalesceWindowUpdates(send: SendFrame): MessageStream['send'] {
  const unreportedBytesByStream = new Map<number, number>()

  const sendWindowUpdate = (streamId: number, bytes: number): boolean => {
    unreportedBytesByStream.delete(streamId)
    return send(encodeWindowUpdate(streamId, bytes))
  }

  return (data) => {
    const frame = data.subarray()
    const view = new DataView(frame.buffer, frame.byteOffset, frameHeader.bytes)
    // With flags, a window update also opens or closes its stream.
    const isPlainUpdate =
      frame[frameHeader.typeOffset] === frameTypes.windowUpdate &&
      view.getUint16(frameHeader.flagsOffset) === 0
    if (!isPlainUpdate) return send(frame)

    if (unreportedBytesByStream.size >= maxUnreportedStreams) {
      for (const [streamId, bytes] of unreportedBytesByStream) sendWindowUpdate(streamId, bytes)
    }

    const streamId = view.getUint32(frameHeader.streamIdOffset)
    const bytes =
      (unreportedBytesByStream.get(streamId) ?? 0) + view.getUint32(frameHeader.lengthOffset)
    if (bytes >= maxUnreportedBytes) return sendWindowUpdate(streamId, bytes)

    unreportedBytesByStream.set(streamId, bytes)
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
 * Yamux writes each frame by itself, and to open a stream takes several. This joins the frames that
 * follow from one event.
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
      // The connection has closed, and libp2p reports that.
      if (isBug(error)) throw error
    }
  }

  return (frame) => {
    bufferedFrames.push(frame)
    bufferedBytes += frame.length

    // The connection closes right after a "go away".
    const isUrgent =
      bufferedBytes >= maxBufferedBytes || frame[frameHeader.typeOffset] === frameTypes.goAway
    if (isUrgent) return flush()

    // The write follows when all promises that can settle now have done so.
    if (bufferedFrames.length === 1) queueMicrotask(() => process.nextTick(flushIfBuffered))
    return !connection.writableNeedsDrain
  }
}
