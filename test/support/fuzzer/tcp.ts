/** Sends odd first bytes of a libp2p handshake: multistream-select, and then Noise. */
import { connect, type Socket } from 'node:net'
import { createEncoder, toUint8Array, writeVarUint } from 'lib0/encoding'
import { ignoreError, type Choices, type PortFuzzer } from './choices.ts'

/**
 * A second address of the fuzzer's host. The daemon postpones its dials to a host that is connecting
 * to it, so these connections must not come from the address that the fuzzer announces.
 */
export const tcpSourceHost = '10.77.0.102'

export function fuzzTcp(choices: Choices, daemonHost: string): PortFuzzer {
  const fuzzer = {
    reactionCount: 0,
    send(): void {
      const socket = connect(
        { port: 4001, host: daemonHost, localAddress: tcpSourceHost },
        () => (fuzzer.reactionCount += 1),
      )
      sendOddHandshake(choices, socket)
    },
  }
  return fuzzer
}

/** Writes a handshake to a connection of either direction, and then closes or resets it. */
export function sendOddHandshake(choices: Choices, socket: Socket): void {
  const handshake = Buffer.concat([
    encodeProtocol(choices, choices.string('/multistream/1.0.0')),
    encodeProtocol(
      choices,
      choices.string('/noise', '/noise', '/noise', '/yamux/1.0.0', 'ls', 'na'),
    ),
    ...choices.some(3, () => createNoiseFrame(choices)),
  ])
  const bytes = choices.mostly(handshake, [
    handshake.subarray(0, choices.below(handshake.length)),
    choices.bytes(choices.pick([15, 16, 40, 2000])),
    Buffer.from('GET / HTTP/1.1\r\n\r\n'),
  ])
  socket.on('error', ignoreError).resume().write(bytes)

  const isReset = choices.chance(0.3)
  setTimeout(
    () => (isReset && socket.readyState === 'open' ? socket.resetAndDestroy() : socket.end()),
    choices.pick([0, 20, 500, 3000]),
  )
}

function encodeProtocol(choices: Choices, protocol: string): Buffer {
  const line = Buffer.from(`${protocol}\n`)
  const length = createEncoder()
  writeVarUint(length, choices.mostly(line.length, [0, 1, line.length, 1025, 2 ** 32, 2 ** 52]))
  return Buffer.concat([toUint8Array(length), line])
}

/** A Noise handshake begins with a public key of 32 bytes. A key of zeros has a low order. */
function createNoiseFrame(choices: Choices): Buffer {
  const size = choices.mostly(32, [0, 1, 31, 48, 96, 200])
  const length = Buffer.alloc(2)
  length.writeUInt16BE(choices.mostly(size, [0, size + 1, 65_535]))
  return Buffer.concat([length, choices.mostly(choices.bytes(size), [Buffer.alloc(size)])])
}
