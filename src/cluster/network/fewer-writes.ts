/** libp2p 3.5.2 and yamux 8.0.3 write to their sockets more often than they must. Each write takes as much time as all other work for a message. */
import type { MessageStream, StreamMuxerFactory } from '@libp2p/interface'

/** The TCP transport writes each part of an encrypted frame as a packet of its own. This joins the parts. */
export const joinedWrites = <Connection extends MessageStream>(connection: Connection): Connection =>
  withSend(connection, (data) => connection.send(data.subarray()))

/** Yamux's header: version, type, flags (2 bytes), stream (4) and length (4). A window update has nothing else. */
const headerBytes = 12
const windowUpdate = 1
/** Far below the 256 KiB that a sender can always send without an update. */
const unreportedMaxBytes = 32 * 1024

/** Yamux tells the sender after each message that it has read it. This adds the updates of a stream up until they are worth a frame. */
export const rareWindowUpdates = (muxer: StreamMuxerFactory): StreamMuxerFactory => ({
  protocol: muxer.protocol,
  createStreamMuxer(connection) {
    let [heldStream, heldBytes] = [0, 0]
    const report = (): boolean => {
      const frame = Buffer.alloc(headerBytes)
      frame[1] = windowUpdate
      frame.writeUInt32BE(heldStream, 4)
      frame.writeUInt32BE(heldBytes, 8)
      heldBytes = 0
      return connection.send(frame)
    }
    const send: MessageStream['send'] = (data) => {
      if (data.byteLength !== headerBytes) return connection.send(data)
      const frame = Buffer.from(data.subarray())
      if (frame[1] !== windowUpdate || frame.readUInt16BE(2) !== 0) return connection.send(data)
      const stream = frame.readUInt32BE(4)
      if (stream !== heldStream && heldBytes > 0) report()
      heldStream = stream
      heldBytes += frame.readUInt32BE(8)
      return heldBytes < unreportedMaxBytes || report()
    }
    return muxer.createStreamMuxer(withSend(connection, send))
  },
})

/** The same connection with another way to send. */
const withSend = <Connection extends MessageStream>(connection: Connection, send: MessageStream['send']): Connection =>
  new Proxy(connection, {
    get(target, name) {
      if (name === 'send') return send
      const member = target[name as keyof Connection]
      const isMethod = typeof member === 'function' && !Object.hasOwn(target, name)
      return isMethod ? member.bind(target) : member
    },
  })
