import { setTimeout as sleep } from 'node:timers/promises'
import type { Stream } from '@libp2p/interface'
import type { Product } from './product.ts'

const protocol = '/bench/1'

/**
 * The least that a program on libp2p has to do: one open stream to each other participant, which
 * carries the bare values.
 */
export const libp2pStream: Product = {
  encryption: 'noise',
  keeper: 'none',
  // Joining changes into messages is the work of a product.
  takesBursts: false,
  reportsDeath: false,
  async join({ address, addresses, number, lampfield }, seen) {
    // It gives Node 20 the function Promise.withResolvers, which libp2p needs.
    await import(lampfield)
    const [{ createLibp2p }, { tcp }, { noise }, { yamux }, { multiaddr }, lp] = await Promise.all([
      import('libp2p'),
      import('@libp2p/tcp'),
      import('@chainsafe/libp2p-noise'),
      import('@chainsafe/libp2p-yamux'),
      import('@multiformats/multiaddr'),
      import('it-length-prefixed'),
    ])
    const node = await createLibp2p({
      addresses: { listen: [`/ip4/${address}/tcp/4001`] },
      transports: [tcp()],
      connectionEncrypters: [noise()],
      streamMuxers: [yamux()],
    })
    const streams: Stream[] = []
    async function use(stream: Stream): Promise<void> {
      streams.push(stream)
      for await (const message of lp.decode(stream)) {
        const [key = '', value] = Buffer.from(message.subarray()).toString().split(' ')
        seen(key, value)
      }
    }
    await node.handle(protocol, use)
    for (const other of addresses.slice(0, number)) {
      const dial = (): Promise<Stream> =>
        node.dialProtocol(multiaddr(`/ip4/${other}/tcp/4001`), protocol)
      let stream: Stream | undefined
      // The other one may not listen yet.
      while (stream === undefined) stream = await dial().catch(() => sleep(50, undefined))
      void use(stream)
    }
    return (key, value) => {
      seen(key, value)
      const message = lp.encode.single(Buffer.from(`${key} ${value}`))
      for (const stream of streams) stream.send(message)
    }
  },
}
