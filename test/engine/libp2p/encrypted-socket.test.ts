import { hash, randomBytes } from 'node:crypto'
import { byteStream, multiaddrConnectionPair } from '@libp2p/utils'
import { describe, expect, test } from 'vitest'
import {
  createCipher,
  EncryptedSocket,
  encryptSocket,
} from '../../../src/engine/libp2p/encrypted-socket.ts'

const key = Uint8Array.from({ length: 32 }, (_, index) => index + 1)

describe('the cipher of a private network', () => {
  const nonce = Uint8Array.from({ length: 24 }, (_, index) => index + 101)
  const plaintext = Uint8Array.from({ length: 100_000 }, (_, index) => index % 251)
  /** The output of xsalsa20 1.2.0, the cipher of all releases up to 1.5. */
  const recorded = {
    start: '853d30dd367bfad38b969394da2ac17158d2846abe758d750a32ba3a3e85e3c726be29bd245c06aa',
    sha256: '91fba4202829e3a54303cd261beec64e0a0c4f7030cfa6e673dbca125b1f0fa6',
  }

  test.for(
    [[100_000], [64], [63], [65], [1, 0, 7, 127, 129, 4099], [65_537, 3]].map((each) => [each]),
  )('gives the bytes of earlier releases, in pieces of %j', ([lengths]) => {
    const cipher = createCipher(key, nonce)
    const pieces: Uint8Array[] = []
    for (let start = 0; start < plaintext.length;) {
      const end = start + lengths![pieces.length % lengths!.length]!
      pieces.push(cipher(plaintext.subarray(start, end)))
      start = end
    }

    const ciphertext = Buffer.concat(pieces)
    expect({
      start: ciphertext.toString('hex', 0, 40),
      sha256: hash('sha256', ciphertext),
    }).toEqual(recorded)
  })
})

describe('an encrypted socket', () => {
  const unchanged = (data: Uint8Array): Uint8Array => data
  function exhausted(): never {
    throw new Error('counter overflow')
  }

  test('carries the bytes that follow the nonce at once', async () => {
    const [outbound, inbound] = multiaddrConnectionPair()
    const nonce = randomBytes(24)
    outbound.send(Buffer.concat([nonce, createCipher(key, nonce)(Buffer.from('hello'))]))

    const received = await byteStream(await encryptSocket(inbound, key)).read({ bytes: 5 })

    expect(Buffer.from(received.subarray()).toString()).toBe('hello')
  })

  test('closes its connection if it cannot decrypt', async () => {
    const [outbound, inbound] = multiaddrConnectionPair()
    const socket = new EncryptedSocket(inbound, unchanged, exhausted)

    outbound.send(randomBytes(10))

    await expect.poll(() => [socket.status, outbound.status]).toEqual(['aborted', 'reset'])
  })

  test('closes its connection if it cannot encrypt', async () => {
    const [outbound, inbound] = multiaddrConnectionPair()
    const socket = new EncryptedSocket(outbound, exhausted, unchanged)

    expect(() => socket.send(randomBytes(10))).toThrow('counter overflow')

    await expect.poll(() => [socket.status, inbound.status]).toEqual(['aborted', 'reset'])
  })
})
