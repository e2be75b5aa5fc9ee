import type { Stream } from '@libp2p/interface'
import { retry, type Product } from './product.ts'

const protocol = '/bench/1'

/**
 * The least that a program on libp2p has to do: one open stream to each other participant, which
 * carries the bare values.
 */
export const libp2pStream: Product = {
  encryption: 'noise',
  storedBy: 'none',
  // Joining changes into messages is the work of a product.
  supportsBursts: false,
  reportsFailure: false,

  async join({ address, addresses, number, lampfield }, onValue) {
    // It gives Node 20 the function Promise.withResolvers, which libp2p needs.
    await import(lampfield)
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
