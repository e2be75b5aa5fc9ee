/**
 * Creates the two things that identify a node: the key pair with which it signs its messages, and
 * its default entity ID, which is one of the machine's MAC addresses.
 */
import { createPublicKey, generateKeyPairSync, sign, verify, type KeyObject } from 'node:crypto'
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
 * Maximum number of cached public keys. The cache needs a limit because every incarnation brings a
 * new key, and a message can carry any key.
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

/** Generates an Ed25519 private key. */
export function generatePrivateKey(): KeyObject {
  return generateKeyPairSync('ed25519').privateKey
}

function extractPublicKey(peerId: string): KeyObject {
  const raw = peerIdFromString(peerId).publicKey?.raw ?? new Uint8Array()
  const x = Buffer.from(raw).toString('base64url')
  return createPublicKey({ key: { kty: 'OKP', crv: 'Ed25519', x }, format: 'jwk' })
}

/** Derives this machine's entity ID from its first unique MAC address, if it has one. */
export function entityIdFromInterfaces(interfaces = readInterfaceTable()): string | undefined {
  return uniqueMacAddresses(interfaces)[0]
}

/** Lists this machine's MAC addresses, without placeholders and those that Docker generates. */
export function uniqueMacAddresses(interfaces = readInterfaceTable()): string[] {
  const nonUniqueMacs = new Set([
    '00:00:00:00:00:00',
    'ff:ff:ff:ff:ff:ff',
    // Intel Macs share this address, on the interface to their security chip.
    'ac:de:48:00:11:22',
    ...dockerMacAddresses(interfaces),
  ])
  return Object.values(interfaces)
    .flatMap((infos = []) => infos.map(({ mac }) => mac))
    .filter((mac) => !nonUniqueMacs.has(mac))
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
