/**
 * Enforces the cluster key. Connections are wrapped in libp2p's pre-shared key encryption (a
 * "private network"), so a host without the key cannot complete a handshake with this node.
 */
import { hash } from 'node:crypto'
import type { ConnectionProtector, MessageStream, MultiaddrConnection } from '@libp2p/interface'
import { byteStream } from '@libp2p/utils'
import type { Log } from '../basics/log.ts'
import { hostOf } from '../network/address.ts'
import { encryptSocket } from './encrypted-socket.ts'
import { limits } from '../network/limits.ts'

/**
 * Length of the key ID, which a dialling node sends first to say which cluster key it uses. The ID
 * is a hash, so it does not disclose the key.
 */
const keyIdBytes = 16
/**
 * Hosts that connect with a wrong cluster key are remembered, so that each is logged only once.
 * This limits how many are remembered.
 */
const maxLoggedHosts = 1000

interface DerivedKey {
  readonly id: Buffer
  readonly secret: Buffer
}

/**
 * Creates a connection protector that accepts any of several keys, so that the cluster key can be
 * rotated while the cluster runs. Outbound connections use the first key.
 */
export function createPrivateNetwork(
  clusterKeys: readonly Uint8Array[],
  log: Log,
  onWrongKey: (host: string) => void,
): ConnectionProtector {
  const keys = clusterKeys.map(deriveKey)
  const firstKey = keys[0]!

  const loggedHosts = new Set<string>()
  const reportWrongKey = (host: string): void => {
    onWrongKey(host)
    if (loggedHosts.has(host)) return

    log.warn(`${host} tried to connect without the cluster key or with a different one`)
    if (loggedHosts.size < maxLoggedHosts) loggedHosts.add(host)
  }

  return {
    async protect(connection) {
      const socket = connection as MultiaddrConnection
      if (socket.direction === 'outbound') {
        await writeKeyId(socket, firstKey.id)
        return encryptSocket(socket, firstKey.secret)
      }

      const id = await readKeyId(socket)
      const key = keys.find((candidate) => candidate.id.equals(id))
      if (key !== undefined) return encryptSocket(socket, key.secret)

      reportWrongKey(hostOf(socket.remoteAddr.toString()))
      throw new Error('the cluster keys differ')
    },
  }
}

function deriveKey(clusterKey: Uint8Array): DerivedKey {
  const digest = hash('sha256', clusterKey)
  return {
    id: hash('sha256', digest, 'buffer').subarray(0, keyIdBytes),
    secret: Buffer.from(digest, 'hex'),
  }
}

async function writeKeyId(socket: MessageStream, id: Uint8Array): Promise<void> {
  const bytes = byteStream(socket)
  await bytes.write(id, { signal: AbortSignal.timeout(limits.exchangeTimeoutMs) })
  bytes.unwrap()
}

async function readKeyId(socket: MessageStream): Promise<Uint8Array> {
  const bytes = byteStream(socket)
  const id = await bytes.read({
    bytes: keyIdBytes,
    signal: AbortSignal.timeout(limits.exchangeTimeoutMs),
  })
  bytes.unwrap()
  return id.subarray()
}
