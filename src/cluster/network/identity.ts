/** A node's signing key, and the MAC address from which its entity ID can be derived. */
import {
  createPrivateKey,
  createPublicKey,
  generateKeyPairSync,
  sign,
  verify,
  type KeyObject,
} from 'node:crypto'
import { publicKeyFromRaw } from '@libp2p/crypto/keys'
import { peerIdFromPublicKey, peerIdFromString } from '@libp2p/peer-id'
import { readInterfaceTable } from './interfaces.ts'

/**
 * The key pair of a running node. A node generates a new one each time it starts and never stores
 * it, so a key cannot be stolen from disk, lost, or shared by two servers.
 */
export interface Identity {
  /**
   * The node's libp2p peer ID. It embeds the public key, so any node can verify this node's
   * signatures.
   */
  readonly peerId: string
  /** The Ed25519 private key followed by the public key, 32 bytes each. */
  readonly key: Uint8Array
  /** Returns this node's signature of `data`. */
  sign(data: Uint8Array): Uint8Array
  /** Returns whether `signature` is a valid signature of `data` by the node with this peer ID. */
  verify(peerId: string, data: Uint8Array, signature: Uint8Array): boolean
}

/**
 * Limit on the public key cache. It needs one because every restart of a peer brings a new key, and
 * a message can carry any key.
 */
const maxCachedPublicKeys = 1000

/**
 * Generates a new identity. It signs with node:crypto, which produces the same signatures as
 * libp2p's own functions in a fraction of the time.
 */
export function createIdentity(): Identity {
  const privateKey = generatePrivateKey()
  const { d = '', x = '' } = privateKey.export({ format: 'jwk' })
  const key = Buffer.concat([Buffer.from(d, 'base64url'), Buffer.from(x, 'base64url')])

  // Cache the public keys, because creating a key object takes longer than verifying a signature.
  const publicKeys = new Map<string, KeyObject>()
  const publicKeyOf = (peerId: string): KeyObject => {
    const publicKey = publicKeys.get(peerId) ?? extractPublicKey(peerId)
    if (publicKeys.size >= maxCachedPublicKeys) publicKeys.clear()
    publicKeys.set(peerId, publicKey)
    return publicKey
  }

  return {
    peerId: peerIdFromPublicKey(publicKeyFromRaw(key.subarray(32))).toString(),
    key,
    sign: (data) => sign(null, data, privateKey),
    verify(peerId, data, signature) {
      try {
        return verify(null, data, publicKeyOf(peerId), signature)
      } catch {
        // The peer ID does not contain a usable public key, so no signature can be valid for it.
        return false
      }
    },
  }
}

/**
 * Generates an Ed25519 private key.
 *
 * Workaround: a key object returned by `generateKeyPairSync` shares a lock with the job that
 * generated it, and Node.js 20 deadlocks if that job is garbage-collected during an export. A key
 * parsed from DER has its own lock.
 */
export function generatePrivateKey(): KeyObject {
  const { privateKey } = generateKeyPairSync('ed25519', {
    privateKeyEncoding: { type: 'pkcs8', format: 'der' },
    publicKeyEncoding: { type: 'spki', format: 'der' },
  })
  return createPrivateKey({ key: privateKey, type: 'pkcs8', format: 'der' })
}

function extractPublicKey(peerId: string): KeyObject {
  const raw = peerIdFromString(peerId).publicKey?.raw ?? new Uint8Array()
  const x = Buffer.from(raw).toString('base64url')
  return createPublicKey({ key: { kty: 'OKP', crv: 'Ed25519', x }, format: 'jwk' })
}

/**
 * Returns the first MAC address among the network interfaces that identifies this machine, or
 * undefined if there is none. Asterisk chooses its default entity ID (server ID) in the same way.
 */
export function entityIdFromInterfaces(interfaces = readInterfaceTable()): string | undefined {
  const nonUniqueMacs = new Set([
    '00:00:00:00:00:00',
    'ff:ff:ff:ff:ff:ff',
    ...dockerMacAddresses(interfaces),
  ])
  return Object.values(interfaces)
    .flatMap((infos = []) => infos.map(({ mac }) => mac))
    .find((mac) => !nonUniqueMacs.has(mac))
}

/**
 * Returns the MAC addresses that Docker derived from this container's IPv4 addresses. They are not
 * unique, because a container on another host can have the same ones.
 */
export function dockerMacAddresses(interfaces = readInterfaceTable()): string[] {
  const toHexByte = (octet: string): string => Number(octet).toString(16).padStart(2, '0')
  const infos = Object.values(interfaces).flatMap((interfaceInfos) => interfaceInfos ?? [])
  return infos
    .filter(({ mac, address }) => mac === `02:42:${address.split('.').map(toHexByte).join(':')}`)
    .map(({ mac }) => mac)
}
