/**
 * A plain libp2p node with gossipsub, as a baseline for Lampfield. Like Lampfield, it loads its
 * dependencies as they are installed, so that the startup times are comparable.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { gossipsub } from '@chainsafe/libp2p-gossipsub'
import { noise } from '@libp2p/noise'
import { yamux } from '@libp2p/yamux'
import { identify } from '@libp2p/identify'
import { tcp } from '@libp2p/tcp'
import { multiaddr } from '@multiformats/multiaddr'
import { createLibp2p } from 'libp2p'
import { retry, type ValueListener, type ParticipantOptions, type Publish } from '../product.ts'

const topic = 'bench'
const port = 4001
/**
 * A generous timeout for dials and handshakes. With libp2p's defaults, handshakes fail when many
 * processes share a core.
 */
const timeoutMs = 120_000

/**
 * Starts a gossipsub node. Resolves once all other participants are connected and have subscribed
 * to the topic.
 */
export async function join(
  { address, addresses, number }: ParticipantOptions,
  onValue: ValueListener,
): Promise<Publish> {
  const node = await createLibp2p({
    start: false,
    addresses: { listen: [`/ip4/${address}/tcp/${port}`] },
    transports: [tcp()],
    connectionEncrypters: [noise()],
    streamMuxers: [yamux()],
    connectionManager: {
      maxIncomingPendingConnections: addresses.length,
      dialTimeout: timeoutMs,
      addressDialTimeout: timeoutMs,
      inboundUpgradeTimeout: timeoutMs,
      inboundStreamProtocolNegotiationTimeout: timeoutMs,
      outboundStreamProtocolNegotiationTimeout: timeoutMs,
    },
    connectionMonitor: { enabled: false },
    services: {
      identify: identify({ timeout: timeoutMs }),
      pubsub: gossipsub({ emitSelf: true, allowPublishToZeroTopicPeers: true }),
    },
  })

  const { pubsub } = node.services
  pubsub.addEventListener('message', ({ detail }) => {
    const [key = '', value] = Buffer.from(detail.data).toString().split(' ')
    onValue(key, value)
  })
  await node.start()
  pubsub.subscribe(topic)

  const dials = addresses
    .slice(0, number)
    .map((other) => retry(() => node.dial(multiaddr(`/ip4/${other}/tcp/${port}`))))
  await Promise.all(dials)
  while (pubsub.getSubscribers(topic).length < addresses.length - 1) await sleep(100)

  return (key, value) => void pubsub.publish(topic, Buffer.from(`${key} ${value}`))
}
