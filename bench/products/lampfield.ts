import { setTimeout as sleep } from 'node:timers/promises'
import type { DeviceState, Node, NodeOptions } from 'lampfield'
import type { Built } from '../harness/build.ts'
import type { Group, Place, Product, Publish, Seen } from './product.ts'

const silent = { error() {}, warn() {}, info() {}, debug() {} }

/**
 * The program adds a data directory, its HTTP server with the history of all changes and the
 * metrics, and its setting of the garbage collector.
 */
const lampfieldAs = (form: 'library' | 'program'): Product => ({
  encryption: 'cluster key, noise',
  keeper: 'every node',
  takesBursts: true,
  reportsDeath: form === 'library',
  async join(place, seen) {
    const { number, addresses, ports, directory, group } = place
    const built = (await import(place.lampfield)) as Built
    if (group !== undefined) return joinGroup(built, place, group, seen)
    const all = addresses.map((address, index) => `${address}:${ports[index]}`)
    const options = {
      listen: [all[number]!],
      peers: all.slice(0, number),
      ...(form === 'program' && { dataDirectory: directory }),
    }
    const node = await startNode(built, number, options, seen)
    const program = {
      dataDirectory: directory,
      version: '0',
      log: silent,
      settings: () => [],
      hints: () => new Map(),
    }
    if (form === 'program') {
      await new built.ControlServer(node, {
        ...program,
        entriesMax: 250_000,
        logLevel: { level: 'info' },
      }).start()
      built.keepHeapSmall?.()
    }
    return (key, value) =>
      void (value === ''
        ? node.unset('device_state', key)
        : node.set('device_state', key, value as DeviceState))
  },
})

export const lampfield: Product = lampfieldAs('library')
export const lampfieldProgram: Product = lampfieldAs('program')

async function startNode(
  { createNode, entityIdOf }: Built,
  number: number,
  options: NodeOptions,
  seen: Seen,
): Promise<Node> {
  const node = createNode({
    cluster: 'bench',
    clusterKey: new Uint8Array(32).fill(1),
    name: `node${number}`,
    entityId: entityIdOf(number + 1),
    mdns: false,
    ...options,
  })
  node.addEventListener('change', ({ detail }) =>
    seen(detail.key, detail.after as DeviceState | undefined),
  )
  node.addEventListener('member', ({ detail }) =>
    seen(detail.to === 'suspect' ? 'Suspicion' : 'Contact', 'INUSE'),
  )
  await node.start()
  return node
}

/**
 * Each node starts when the one before it has joined, so groups must join in their order. The group
 * shows a value when all its nodes do, and the number at the end of a key chooses the node that
 * writes it.
 */
async function joinGroup(
  built: Built,
  { number, address, addresses, ports }: Place,
  group: Group,
  seen: Seen,
): Promise<Publish> {
  const nodes: Node[] = []
  const seenByOne: Seen = (key, value) => {
    if (key === 'Suspicion' || nodes.every((node) => node.get('device_state', key) === value)) {
      seen(key, value)
    }
  }
  for (let index = 0; index < group.nodes; index += 1) {
    const earlier = number * group.nodes + index
    const [listen, peers] = [
      [`${address}:${ports[number]! + index}`],
      earlier === 0 ? [] : [`${addresses[0]}:${ports[0]}`],
    ]
    const node = await startNode(
      built,
      earlier,
      { listen, peers, heartbeatMs: group.heartbeatMs },
      seenByOne,
    )
    nodes.push(node)
    await joined(node, earlier)
  }
  return (key, value) =>
    void nodes[Number(/\d*$/.exec(key)![0]) % nodes.length]!.set(
      'device_state',
      key,
      value as DeviceState,
    )
}

/**
 * Waits until a node sees so many others alive, and is connected with all of them or has stopped
 * dialling.
 */
async function joined(node: Node, others: number): Promise<void> {
  for (let [connected, connectedAt] = [0, performance.now()]; ; await sleep(50)) {
    const { members_alive: alive = 0, connections = 0 } = node.stats()
    if (connections !== connected) [connected, connectedAt] = [connections, performance.now()]
    if (alive > others && (connected >= others || performance.now() > connectedAt + 2000)) return
  }
}
