/**
 * Encrypts a socket as libp2p's private networks specify: each side sends a random nonce, and then
 * encrypts its bytes with XSalsa20.
 *
 * Workaround: `@libp2p/pnet` 3.0.27 does the same, but never frees its ciphers. They fill one
 * WebAssembly memory, which ends the process after about 5,000 connections.
 */
import { randomBytes } from 'node:crypto'
import type { AbortOptions, MultiaddrConnection } from '@libp2p/interface'
import { AbstractMultiaddrConnection, byteStream, type SendResult } from '@libp2p/utils'
import { xsalsa20 } from '@noble/ciphers/salsa.js'
import { limits } from '../network/limits.ts'

const nonceBytes = 24
const blockBytes = 64

type Cipher = (data: Uint8Array) => Uint8Array

/** Exchanges the nonces, and returns a socket that encrypts with the 32 bytes of `key`. */
export async function encryptSocket(
  socket: MultiaddrConnection,
  key: Uint8Array,
): Promise<MultiaddrConnection> {
  const signal = AbortSignal.timeout(limits.exchangeTimeoutMs)
  const bytes = byteStream(socket)
  const ownNonce = randomBytes(nonceBytes)
  const [remoteNonce] = await Promise.all([
    bytes.read({ bytes: nonceBytes, signal }),
    bytes.write(ownNonce, { signal }),
  ])

  const encrypt = createCipher(key, ownNonce)
  const decrypt = createCipher(key, remoteNonce.slice())
  return new EncryptedSocket(bytes.unwrap(), encrypt, decrypt)
}

/** Returns the cipher for one direction of a connection. It throws after 256 GiB. */
export function createCipher(key: Uint8Array, nonce: Uint8Array): Cipher {
  let position = 0
  return (data) => {
    // The key stream can only be entered at a block boundary, so pad the data back to the last one.
    const offset = position % blockBytes
    const buffer = new Uint8Array(offset + data.length)
    buffer.set(data, offset)
    xsalsa20(key, nonce, buffer, buffer, (position - offset) / blockBytes)
    position += data.length
    return buffer.subarray(offset)
  }
}

export class EncryptedSocket extends AbstractMultiaddrConnection {
  constructor(
    private readonly socket: MultiaddrConnection,
    private readonly encrypt: Cipher,
    private readonly decrypt: Cipher,
  ) {
    super({ log: socket.log, remoteAddr: socket.remoteAddr, direction: socket.direction })

    socket.addEventListener('message', ({ data }) => this.#receive(data.subarray()))
    socket.addEventListener('drain', () => this.onMuxerDrain())
    socket.addEventListener('close', ({ error, local }) => {
      if (error === undefined) this.onTransportClosed()
      else if (local === true) this.abort(error)
      else this.onRemoteReset()
    })
  }

  /** If the cipher throws, the base class aborts the connection. */
  sendData(data: Parameters<AbstractMultiaddrConnection['sendData']>[0]): SendResult {
    const canSendMore = this.socket.send(this.encrypt(data.subarray()))
    return { sentBytes: data.byteLength, canSendMore }
  }

  sendClose(options?: AbortOptions): Promise<void> {
    return this.socket.close(options)
  }

  sendReset(error: Error): void {
    this.socket.abort(error)
  }

  sendPause(): void {
    this.socket.pause()
  }

  sendResume(): void {
    this.socket.resume()
  }

  #receive(ciphertext: Uint8Array): void {
    try {
      this.onData(this.decrypt(ciphertext))
    } catch (error) {
      this.abort(error as Error)
    }
  }
}
