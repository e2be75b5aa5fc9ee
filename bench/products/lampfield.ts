import type { DeviceState } from 'lampfield'
import type { Product } from './product.ts'

export const lampfield: Product = {
  encryption: 'noise',
  keeper: 'every node',
  takesBursts: true,
  reportsDeath: true,
  async join({ number, address, addresses, lampfield: entry }, seen) {
    const { createNode } = (await import(entry)) as typeof import('lampfield')
    const node = createNode({
      cluster: 'bench',
      name: `node${number}`,
      entityId: `02:00:00:00:00:${(number + 16).toString(16)}`,
      mdns: false,
      listen: [`${address}:4001`],
      peers: addresses.slice(0, number).map((other) => `${other}:4001`),
    })
    node.addEventListener('change', ({ detail }) => seen(detail.key, detail.after as DeviceState | undefined))
    node.addEventListener('member', () => seen('Contact', 'INUSE'), { once: true })
    await node.start()
    return (key, value) => void (value === '' ? node.unset('device_state', key) : node.set('device_state', key, value as DeviceState))
  },
}
