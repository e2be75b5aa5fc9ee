import type { Stream } from '@libp2p/interface'
import { retry, type Product } from './product.ts'

const protocol = '/bench/1'

/**
 * Benchmark adapter for the minimum that any libp2p application must do: it holds one stream open
 * to each other participant, and sends the raw values over it.
 */
export const libp2pStream: Product = {
  encryption: 'noise',
  storedBy: 'none',
  // This minimal baseline is not measured with bursts of changes, because it would have to batch
  // them into messages.
  supportsBursts: false,
  reportsFailure: false,

  async join({ address, addresses, number }, onValue) {
    const { createLibp2p } = await import('libp2p')
    const { tcp } = await import('@libp2p/tcp')
    const { noise } = await import('@libp2p/noise')
    const { yamux } = await import('@libp2p/yamux')
    const { multiaddr } = await import('@multiformats/multiaddr')
    const lp = await import('it-length-prefixed')

    const node = await createLibp2p({
      addresses: { listen: [`/ip4/${address}/tcp/4001`] },
      transports: [tcp()],
      connectionEncrypters: [noise()],
      streamMuxers: [yamux()],
    })

    const streams: Stream[] = []
    async function readStream(stream: Stream): Promise<void> {
      streams.push(stream)
      for await (const message of lp.decode(stream)) {
        const [key = '', value] = Buffer.from(message.subarray()).toString().split(' ')
        onValue(key, value)
      }
    }
    await node.handle(protocol, readStream)

    for (const other of addresses.slice(0, number)) {
      const target = multiaddr(`/ip4/${other}/tcp/4001`)
      void readStream(await retry(() => node.dialProtocol(target, protocol)))
    }

    return (key, value) => {
      onValue(key, value)
      const message = lp.encode.single(Buffer.from(`${key} ${value}`))
      for (const stream of streams) stream.send(message)
    }
  },
}
