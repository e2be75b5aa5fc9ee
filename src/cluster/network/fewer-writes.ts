/**
 * libp2p 3.6.2 and yamux 8.0.3 write to their sockets more often than they must. Each write takes
 * as much time as all other work for a message.
 */
import type { MessageStream, StreamMuxerFactory } from '@libp2p/interface'

/**
 * The TCP transport writes each part of an encrypted frame as a packet of its own. This joins the
 * parts.
 */
export const joinedWrites = <Connection extends MessageStream>(
  connection: Connection,
): Connection => withSend(connection, (data) => connection.send(data.subarray()))

/**
 * Yamux's header: version, type, flags (2 bytes), stream (4) and length (4). A window update has
 * nothing else.
 */
const headerBytes = 12
const frameTypes = { windowUpdate: 1, goAway: 3 }
/** Far below the 256 KiB that a sender can always send without an update. */
const unreportedMaxBytes = 32 * 1024
/** Most of so many streams with unreported bytes have ended. */
const unreportedStreamsMax = 16
/** So many bytes are worth a write of their own. */
const heldMaxBytes = 16 * 1024

/** Yamux with fewer frames, and fewer writes for them. */
export const withFewerWrites = (muxer: StreamMuxerFactory): StreamMuxerFactory => ({
  protocol: muxer.protocol,
  createStreamMuxer: (connection) =>
    muxer.createStreamMuxer(withSend(connection, rareWindowUpdates(oneWritePerTurn(connection)))),
})

type Send = (frame: Uint8Array) => boolean

/**
 * Yamux tells the sender after each message that it has read it. This adds the updates of a stream
 * up until they are worth a frame.
 */
function rareWindowUpdates(send: Send): MessageStream['send'] {
  const unreported = new Map<number, number>()
  const report = (stream: number): boolean => {
    const frame = Buffer.alloc(headerBytes)
    frame[1] = frameTypes.windowUpdate
    frame.writeUInt32BE(stream, 4)
    frame.writeUInt32BE(unreported.get(stream)!, 8)
    unreported.delete(stream)
    return send(frame)
  }
  return (data) => {
    const frame = data.subarray()
    const header = new DataView(frame.buffer, frame.byteOffset, headerBytes)
    if (frame[1] !== frameTypes.windowUpdate || header.getUint16(2) !== 0) return send(frame)
    if (unreported.size >= unreportedStreamsMax)
      for (const stream of unreported.keys()) report(stream)
    const stream = header.getUint32(4)
    const bytes = (unreported.get(stream) ?? 0) + header.getUint32(8)
    unreported.set(stream, bytes)
    return bytes < unreportedMaxBytes || report(stream)
  }
}

/**
 * Yamux writes each frame by itself, and to open a stream takes several. This joins those that
 * follow from one event.
 */
function oneWritePerTurn(connection: MessageStream): Send {
  let [held, heldBytes]: [Uint8Array[], number] = [[], 0]
  const write = (): boolean => {
    const data = held.length === 1 ? held[0]! : Buffer.concat(held)
    ;[held, heldBytes] = [[], 0]
    return connection.send(data)
  }
  const writeHeld = (): void => {
    try {
      if (held.length > 0) write()
    } catch {
      // The connection has ended, and reports it.
    }
  }
  return (frame) => {
    held.push(frame)
    heldBytes += frame.length
    // The connection closes right after a "go away".
    if (heldBytes >= heldMaxBytes || frame[1] === frameTypes.goAway) return write()
    // When all promises that can settle now have done so.
    if (held.length === 1) queueMicrotask(() => process.nextTick(writeHeld))
    return !connection.writableNeedsDrain
  }
}

/** The same connection with another way to send. */
const withSend = <Connection extends MessageStream>(
  connection: Connection,
  send: MessageStream['send'],
): Connection =>
  new Proxy(connection, {
    get(target, name) {
      if (name === 'send') return send
      const member = target[name as keyof Connection]
      const isMethod = typeof member === 'function' && !Object.hasOwn(target, name)
      return isMethod ? member.bind(target) : member
    },
  })
