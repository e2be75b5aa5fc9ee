/**
 * libp2p 3.6.2 and yamux 8.0.3 write to their sockets more often than they must. Each write takes
 * as much time as all other work for a message.
 */
import type { MessageStream, StreamMuxerFactory } from '@libp2p/interface'
import { isBug } from '../../telemetry.ts'
import { decorate } from './decorate.ts'

/** The header of a yamux frame. A window update has no body, and its length is the increment. */
const header = { bytes: 12, typeAt: 1, flagsAt: 2, streamAt: 4, lengthAt: 8 }
const frameTypes = { windowUpdate: 1, goAway: 3 }
/** A window update is sent for this many bytes, far fewer than the window of 256 KiB. */
const unreportedMaxBytes = 32 * 1024
/** All updates are sent when this many streams have one, since most of those have closed. */
const unreportedStreamsMax = 16
/** Frames are written at once when they add up to this size. */
const heldMaxBytes = 16 * 1024

type Send = (frame: Uint8Array) => boolean

/** Joins the parts of an encrypted frame, which the TCP transport would write one by one. */
export function joinedWrites<Socket extends MessageStream>(socket: Socket): Socket {
  const send: MessageStream['send'] = (data) => socket.send(data.subarray())
  return decorate<MessageStream>(socket, { send }) as Socket
}

/** Makes yamux send fewer frames, and use fewer writes for them. */
export function withFewerWrites(muxer: StreamMuxerFactory): StreamMuxerFactory {
  return {
    protocol: muxer.protocol,
    createStreamMuxer(connection) {
      const send = rareWindowUpdates(oneWritePerTurn(connection))
      return muxer.createStreamMuxer(decorate(connection, { send }))
    },
  }
}

/** Yamux sends a window update after each message. This adds up the updates of each stream. */
function rareWindowUpdates(send: Send): MessageStream['send'] {
  const unreported = new Map<number, number>()

  const report = (stream: number, bytes: number): boolean => {
    unreported.delete(stream)
    return send(windowUpdate(stream, bytes))
  }

  return (data) => {
    const frame = data.subarray()
    const view = new DataView(frame.buffer, frame.byteOffset, header.bytes)
    // With flags, a window update also opens or closes its stream.
    const isPlainUpdate =
      frame[header.typeAt] === frameTypes.windowUpdate && view.getUint16(header.flagsAt) === 0
    if (!isPlainUpdate) return send(frame)

    if (unreported.size >= unreportedStreamsMax) {
      for (const [stream, bytes] of unreported) report(stream, bytes)
    }

    const stream = view.getUint32(header.streamAt)
    const bytes = (unreported.get(stream) ?? 0) + view.getUint32(header.lengthAt)
    if (bytes >= unreportedMaxBytes) return report(stream, bytes)

    unreported.set(stream, bytes)
    return true
  }
}

function windowUpdate(stream: number, bytes: number): Uint8Array {
  const frame = Buffer.alloc(header.bytes)
  frame[header.typeAt] = frameTypes.windowUpdate
  frame.writeUInt32BE(stream, header.streamAt)
  frame.writeUInt32BE(bytes, header.lengthAt)
  return frame
}

/**
 * Yamux writes each frame by itself, and to open a stream takes several. This joins the frames that
 * follow from one event.
 */
function oneWritePerTurn(connection: MessageStream): Send {
  const held: Uint8Array[] = []
  let heldBytes = 0

  const write = (): boolean => {
    heldBytes = 0
    return connection.send(Buffer.concat(held.splice(0)))
  }

  const writeHeld = (): void => {
    try {
      if (held.length > 0) write()
    } catch (error) {
      // The connection has closed, and libp2p reports that.
      if (isBug(error)) throw error
    }
  }

  return (frame) => {
    held.push(frame)
    heldBytes += frame.length

    // The connection closes right after a "go away".
    const isUrgent = heldBytes >= heldMaxBytes || frame[header.typeAt] === frameTypes.goAway
    if (isUrgent) return write()

    // The write follows when all promises that can settle now have done so.
    if (held.length === 1) queueMicrotask(() => process.nextTick(writeHeld))
    return !connection.writableNeedsDrain
  }
}
