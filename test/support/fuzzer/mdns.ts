/** Announces servers with odd addresses, IDs and names, and answers the dials that follow. */
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { createServer } from 'node:net'
import { generateKeyPairFromSeed } from '@libp2p/crypto/keys'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import * as dns from 'dns-packet'
import { protocolsOf } from '../../../src/engine/libp2p/protocols.ts'
import { ignoreError, type Choices, type PortFuzzer } from './choices.ts'
import { sendOddHandshake } from './tcp.ts'

const { serviceTag } = protocolsOf('lampfield')

/** Each of these is either on the test's own LAN or has no route. */
const oddHosts = [
  '/ip4/10.77.0.200',
  '/ip4/10.77.0.255',
  '/ip4/10.77.0.256',
  '/ip4/010.77.0.2',
  '/ip4/10.77',
  '/ip4/...',
  '/ip4/dead.beef',
  '/ip4/::1',
  '/ip4/0.0.0.0',
  '/ip4/127.0.0.1',
  '/ip4/192.0.2.1',
  '/ip4/224.0.0.251',
  '/ip4/255.255.255.255',
  '/ip6/::',
  '/ip6/:::',
  '/ip6/10.77.0.2',
  '/ip6/::ffff:10.77.0.2',
  '/ip6/fe80::1',
  '/ip6/fe80::1%eth0',
  '/ip6zone/eth0/ip6/fe80::1',
  '/ip6/ff02::fb',
  '/dns4/pbx.invalid',
  '/dnsaddr/pbx.invalid',
  '',
]

export async function fuzzMdns(
  choices: Choices,
  ownHost: string,
  daemonHost: string,
): Promise<PortFuzzer> {
  const fuzzer = { send, reactionCount: 0 }

  const responseChoices = choices.fork()
  const server = createServer((connection) => {
    fuzzer.reactionCount += 1
    sendOddHandshake(responseChoices, connection)
  })
  await once(server.listen(4001, ownHost), 'listening')

  const socket = createSocket('udp4').on('error', ignoreError)
  await once(socket.bind(5353), 'listening')
  socket.setMulticastInterface(ownHost)

  const peers = await Promise.all(
    Array.from({ length: 500 }, async () =>
      peerIdFromPrivateKey(await generateKeyPairFromSeed('Ed25519', choices.bytes(32))),
    ),
  )

  function createPeerId(): string {
    const peer = choices.pick(peers)
    const text = peer.toString()
    const odd = [
      text.slice(0, -1),
      text.toLowerCase(),
      `${text}0`,
      peer.toCID().toString(),
      '_'.repeat(52),
      '',
    ]
    return choices.mostly(text, odd)
  }

  function createAddress(): string {
    const host = choices.mostly(`/ip4/${ownHost}`, [...oddHosts, `/ip4/${daemonHost}`])
    const port = choices.chance(0.5) ? choices.number(4001) : choices.below(100_000)
    const transport = choices.mostly('tcp', ['tcp', 'udp', 'TCP', 'tcp/1/tcp'])
    return `${host}/${transport}/${port}${choices.mostly('', ['', '/', '/ws', '/p2p-circuit'])}`
  }

  function createResponse(name: string): dns.Packet {
    const peer = createPeerId()
    const instance = `${peer.slice(-20) || 'x'}.${name}`
    const addresses = [createAddress(), ...choices.some(2, createAddress)]
    const records = [
      ...addresses.map((address) => `dnsaddr=${address}/p2p/${peer}`),
      ...choices.some(1, () => `cluster=${choices.string('lampfield', 'other')}`),
    ].map((record): dns.Answer => {
      const data = Buffer.from(record).subarray(0, 255)
      return { name: instance, type: 'TXT', ttl: choices.pick([0, 120, 2 ** 32 - 1]), data }
    })

    const pointer: dns.Answer = { name, type: 'PTR', data: instance }
    const sections = choices.mostly<dns.Packet>({ answers: [pointer, ...records] }, [
      { answers: [pointer], additionals: records },
      { answers: [pointer, { name, type: 'TXT', data: [] }] },
      { answers: records },
    ])
    return { type: 'response', ...sections }
  }

  function send(): void {
    const name = choices.mostly(serviceTag, [
      protocolsOf('other').serviceTag,
      serviceTag.toUpperCase(),
      '.',
    ])
    const questions = choices.some(2, (): dns.Question => ({
      name,
      type: choices.pick(['PTR', 'TXT', 'A']),
    }))
    const packet = choices.chance(0.1)
      ? { type: 'query' as const, questions }
      : createResponse(name)
    socket.send(dns.encode(packet), 5353, choices.mostly('224.0.0.251', [daemonHost]))
  }

  return fuzzer
}
