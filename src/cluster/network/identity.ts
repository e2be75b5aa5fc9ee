/**
 * The key with which a node signs, and the hardware address from which its entity ID can be
 * derived.
 */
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
 * The key of a running node. Its peer ID contains the public key, so that every node can check a
 * signature. Each start of a node creates a new one: no key is stored, so none can be stolen, lost,
 * or used by two servers.
 */
export interface Identity {
  readonly peerId: string
  /** Ed25519 private and public key, 32 bytes each. */
  readonly key: Uint8Array
  sign(data: Uint8Array): Uint8Array
  verify(peerId: string, data: Uint8Array, signature: Uint8Array): boolean
}

/** The cache needs a bound: each restart brings a new key, and a message can carry any. */
const maxCachedPublicKeys = 1000

/**
 * Signs with node:crypto, which takes a fraction of the time of libp2p's own functions and gives
 * the same signatures.
 */
export function createIdentity(): Identity {
  const privateKey = generatePrivateKey()
  const { d = '', x = '' } = privateKey.export({ format: 'jwk' })
  const key = Buffer.concat([Buffer.from(d, 'base64url'), Buffer.from(x, 'base64url')])

  // Creating a key object takes longer than verifying a signature.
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
        // The peer ID contains no key, so no signature is valid for it.
        return false
      }
    },
  }
}

/**
 * Trap: a key object from `generateKeyPairSync` shares a lock with the job that generated it. If
 * that job is garbage-collected during an export, Node.js 20 deadlocks. A parsed key has its own lock.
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
 * The address of the first network interface that has one of its own, as Asterisk chooses its
 * entity ID, or undefined.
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
 * The hardware addresses that Docker made from the IPv4 addresses of this container. A container on
 * another host has the same ones.
 */
export function dockerMacAddresses(interfaces = readInterfaceTable()): string[] {
  const toHexByte = (octet: string): string => Number(octet).toString(16).padStart(2, '0')
  const infos = Object.values(interfaces).flatMap((interfaceInfos) => interfaceInfos ?? [])
  return infos
    .filter(({ mac, address }) => mac === `02:42:${address.split('.').map(toHexByte).join(':')}`)
    .map(({ mac }) => mac)
}
