/**
 * The registry of all products that the benchmarks can compare, by the name that `--product`
 * accepts.
 */
import { automerge } from './products/automerge.ts'
import { corosync, corosyncPacked } from './products/corosync.ts'
import { bareGossipsub } from './products/gossipsub/product.ts'
import { kamailio } from './products/kamailio.ts'
import { lampfieldDaemon } from './products/lampfield-daemon.ts'
import { lampfield, lampfieldWithServer } from './products/lampfield.ts'
import { libp2pStream } from './products/libp2p-stream.ts'
import { nats } from './products/nats.ts'
import type { Product } from './products/product.ts'
import { redis } from './products/redis.ts'
import { serf } from './products/serf.ts'
import { yWebsocket } from './products/y-websocket.ts'

export const products: Readonly<Record<string, Product>> = {
  Lampfield: lampfield,
  'Lampfield daemon': lampfieldDaemon,
  'Lampfield with history and metrics': lampfieldWithServer,
  'bare libp2p stream': libp2pStream,
  'bare gossipsub': bareGossipsub,
  corosync,
  'corosync, many changes in a message': corosyncPacked,
  Redis: redis,
  'NATS JetStream': nats,
  'Kamailio DMQ': kamailio,
  Serf: serf,
  'y-websocket': yWebsocket,
  'automerge-repo': automerge,
}
