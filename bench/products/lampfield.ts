import type { DeviceState } from 'lampfield'
import type { Built } from '../cluster.ts'
import type { Product } from './product.ts'

const silent = { error() {}, warn() {}, info() {}, debug() {} }

/** The program adds a data directory, and its HTTP server with the history of all changes and the metrics. */
const lampfieldAs = (form: 'library' | 'program'): Product => ({
  encryption: 'cluster key, noise',
  keeper: 'every node',
  takesBursts: true,
  reportsDeath: form === 'library',
  async join({ number, address, addresses, directory, lampfield: entry }, seen) {
    const { createNode, ControlServer } = (await import(entry)) as Built
    const node = createNode({
      cluster: 'bench',
      clusterKey: new Uint8Array(32).fill(1),
      name: `node${number}`,
      entityId: `02:00:00:00:00:${(number + 16).toString(16)}`,
      mdns: false,
      listen: [`${address}:4001`],
      peers: addresses.slice(0, number).map((other) => `${other}:4001`),
      ...(form === 'program' && { dataDirectory: directory }),
    })
    node.addEventListener('change', ({ detail }) => seen(detail.key, detail.after as DeviceState | undefined))
    node.addEventListener('member', ({ detail }) => seen(detail.to === 'suspect' ? 'Suspicion' : 'Contact', 'INUSE'))
    await node.start()
    const program = { dataDirectory: directory, version: '0', log: silent, settings: () => [], hints: () => new Map() }
    if (form === 'program') await new ControlServer(node, { ...program, entriesMax: 250_000, logLevel: { level: 'info' } }).start()
    return (key, value) => void (value === '' ? node.unset('device_state', key) : node.set('device_state', key, value as DeviceState))
  },
})

export const lampfield: Product = lampfieldAs('library')
export const lampfieldProgram: Product = lampfieldAs('program')
