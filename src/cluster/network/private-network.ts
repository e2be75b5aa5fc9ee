/** The cluster key: without it, a host cannot exchange a byte with this node. */
import { createHash } from 'node:crypto'
import type { ConnectionProtector, MessageStream, MultiaddrConnection } from '@libp2p/interface'
import { preSharedKey } from '@libp2p/pnet'
import { byteStream } from '@libp2p/utils'
import { hostOf } from './address.ts'
import type { Log } from '../environment.ts'
import { joinedWrites } from './fewer-writes.ts'
import { limits } from './limits.ts'

/**
 * The name of a key, which goes first over a connection. It is a hash and tells nothing about the
 * key.
 */
const nameBytes = 16

/**
 * A libp2p private network that accepts several keys, so that the cluster key can be replaced while
 * the cluster runs. The dialling side uses its first key and sends the name of it.
 */
export function privateNetwork(
  clusterKeys: readonly Uint8Array[],
  log: Log,
  onStranger: (host: string) => void,
): () => ConnectionProtector {
  const keys = clusterKeys.map((key) => {
    const digest = createHash('sha256').update(key).digest('hex')
    const psk = Buffer.from(`/key/swarm/psk/1.0.0/\n/base16/\n${digest}`)
    return {
      name: createHash('sha256').update(digest).digest().subarray(0, nameBytes),
      protector: preSharedKey({ psk, timeout: limits.exchangeMs })(),
    }
  })
  const strangers = new Set<string>()
  const protect = async (connection: MultiaddrConnection): Promise<MessageStream> => {
    const bytes = byteStream(connection)
    const signal = AbortSignal.timeout(limits.exchangeMs)
    if (connection.direction === 'outbound') {
      await bytes.write(keys[0]!.name, { signal })
      bytes.unwrap()
      return keys[0]!.protector.protect(connection)
    }
    const name = await bytes.read({ bytes: nameBytes, signal })
    bytes.unwrap()
    const key = keys.find((each) => Buffer.compare(each.name, name.subarray()) === 0)
    if (key !== undefined) return key.protector.protect(connection)
    const host = hostOf(connection.remoteAddr.toString())
    onStranger(host)
    if (!strangers.has(host))
      log.warn(`${host} tried to connect without the cluster key or with another one`)
    if (strangers.size < 1000) strangers.add(host)
    throw new Error('the cluster keys differ')
  }
  return () => ({
    protect: (connection) => protect(joinedWrites(connection as MultiaddrConnection)),
  })
}
