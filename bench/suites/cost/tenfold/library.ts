/** The rows for the methods of `Node`. Each lasts until the other node has seen its effect. */
import type { Node } from 'lampfield'
import type { BuiltLibrary } from '../../../harness/library.ts'
import { range } from '../../../harness/numbers.ts'
import { MeasurementError } from '../../../harness/experiment.ts'
import { inBatches, type Meter } from './meter.ts'
import { keysOf, ttlMs, untilKeys, writeAll, type Nodes } from './nodes.ts'

const states = 'device_state'
const values = 'shared_db'

export async function measureStates(meter: Meter, ownedNodes: Nodes): Promise<void> {
  await using nodes = ownedNodes
  const [writer, reader] = await nodes.startPair()
  const keys = keysOf(meter.size, (number) => `PJSIP/${number}`)
  const untilStates = (count: number) => untilKeys([writer, reader], states, count)
  const setAll = async (options = {}): Promise<void> => {
    await writeAll(writer, keys, (key) => writer.set(states, key, 'NOT_INUSE', options))
    await untilStates(keys.length)
  }

  await meter.once('`set` of 100,000 states', setAll)
  await measureReads(meter, writer, reader, keys)
  await measureWaiters(meter, writer, reader, keys.slice(0, keys.length / 10))
  await meter.once('`unset` of 100,000 states', async () => {
    await writeAll(writer, keys, (key) => writer.unset(states, key))
    await untilStates(0)
  })

  const connection = new AbortController()
  await meter.once('`set` of 100,000 states with one signal', () =>
    setAll({ signal: connection.signal }),
  )
  await meter.once('abort of that signal', async () => {
    connection.abort()
    await untilStates(0)
  })

  await setAll({ ttlMs })
  await measureTakeovers(meter, nodes, writer, reader)
  await meter.once('expiry of 100,000 states at once', async () => {
    nodes.clock.skip()
    await untilStates(0)
  })
}

async function measureReads(meter: Meter, writer: Node, reader: Node, keys: readonly string[]) {
  await meter.repeat('`get` and `own` of 100,000 keys', () =>
    inBatches(keys, (key) => reader.get(states, key) === writer.own(states, key)),
  )
  await meter.once('`explain` of 100,000 keys', () =>
    inBatches(keys, (key) => reader.explain(states, key)),
  )
  await meter.repeat('`list` of 100,000 states', () => reader.list(states))
  await meter.repeat('`entries` of 100,000 states', () => [...reader.entries(states)])

  let count = 0
  await meter.repeat('`snapshot` of 100,000 states', async () => {
    // Without a change, the node would return the previous snapshot.
    count += 1
    await writer.set(states, keys[0]!, count % 2 === 0 ? 'INUSE' : 'BUSY')
    writer.snapshot(states)
  })
  await meter.repeat('`watch` with 100,000 initial values', async () => {
    const watch = reader.watch('*', { initial: true })
    for (let read = 0; read < keys.length; read += 1) await watch.next()
    await watch.return!()
  })
  await meter.repeat('`check` and `settled` with 100,000 states', async () => {
    await writer.settled()
    if (!(await reader.check()).agreed) throw new MeasurementError('two nodes disagree')
  })
  await meter.once('`roundTrips` with 100 changes', () =>
    writer.roundTrips({ changes: meter.size / 1000 }),
  )
}

async function measureWaiters(meter: Meter, writer: Node, reader: Node, keys: readonly string[]) {
  await meter.once('`until` for each of 10,000 keys', async () => {
    const waits: Promise<unknown>[] = []
    await inBatches(keys, (key) => {
      waits.push(reader.until(() => reader.get(states, key) === 'RINGING'))
    })
    await writeAll(writer, keys, (key) => writer.set(states, key, 'RINGING'))
    await Promise.all(waits)
  })

  await meter.once('`watch` for each of 10,000 keys, with one signal', async () => {
    const controller = new AbortController()
    const changes = keys.map((key) => reader.watch(key, { signal: controller.signal }).next())
    await writeAll(writer, keys, (key) => writer.set(states, key, 'INUSE'))
    await Promise.all(changes)
    controller.abort()
  })

  await meter.once('`addEventListener` and `removeEventListener`, 10,000 times', () => {
    const { signal } = new AbortController()
    const listeners = keys.map(() => () => {})
    for (const listener of listeners) reader.addEventListener('change', listener, { signal })
    for (const listener of listeners) reader.removeEventListener('change', listener)
  })
}

/** Measures the calls with which all states of the writer come or go at once. */
async function measureTakeovers(meter: Meter, nodes: Nodes, writer: Node, reader: Node) {
  const partner = nodes.create('partner', { entityId: writer.entity, peers: writer.addresses() })
  partner.standBy(true)
  await meter.once('`start` of a node that fetches 100,000 states', async () => {
    await partner.start()
    await untilKeys([partner], states, meter.size)
  })

  await meter.once('`standBy`, which withdraws 100,000 states', async () => {
    writer.standBy(true)
    partner.standBy(false)
    await untilKeys([writer, reader, partner], states, 0)
  })
  writer.standBy(false)
  await partner.stop()
  await untilKeys([writer, reader], states, meter.size)

  await meter.once('`useEntity` with 100,000 states', async () => {
    await writer.useEntity('02:00:00:00:01:00')
    await writer.settled()
    await untilKeys([writer, reader], states, meter.size)
  })
}

export async function measureLastingValues(meter: Meter, ownedNodes: Nodes): Promise<void> {
  await using nodes = ownedNodes
  const [writer, reader] = await nodes.startPair()
  const keys = keysOf(meter.size, (number) => `blocked/4930${number}`)

  await meter.once('`set` of 100,000 lasting values', async () => {
    await writeAll(writer, keys, (key) => writer.set(values, key, 'spam', { ttlMs }))
    await untilKeys([writer, reader], values, keys.length)
  })
  await meter.repeat('`list` of 100,000 lasting values that expire', () => reader.list(values))
  await meter.once('`stop` with 100,000 lasting values', () => writer.stop())

  writer.usePeers(reader.addresses())
  await meter.once('`start` with 100,000 stored values', async () => {
    await writer.start()
    await writer.settled()
  })
  await meter.once('expiry of 100,000 lasting values at once', async () => {
    nodes.clock.skip()
    await untilKeys([writer, reader], values, 0)
  })
}

/** Measures the methods that depend on the number of servers, in a simulated cluster. */
export async function measureMembers(meter: Meter, library: BuiltLibrary): Promise<void> {
  const cluster = new library.VirtualCluster({ seed: 1 })
  const [observer] = await cluster.add(1)
  const { node } = observer

  // The servers crash one after the other, so that each has a condition, and few run at a time.
  for (let count = 1; count < meter.size; count += 1) {
    const [server] = await cluster.add(1)
    await cluster.waitFor(() => node.members().length > count, 60_000)
    server.kill()
  }
  await cluster.pass(120_000)

  await meter.repeat(
    '`members`, `leader`, `channels`, `conditions` and `stats` with 200 servers',
    () => [node.members(), node.leader(states), node.channels(), node.conditions(), node.stats()],
  )
  await meter.once('`usePeers` with 200 addresses', () =>
    node.usePeers(range(meter.size).map((index) => `10.78.0.${index + 1}`)),
  )
  await meter.once('`introduce` with 200 facts', () =>
    node.introduce(() => Object.fromEntries(range(meter.size).map((index) => [index, 'a fact']))),
  )
  await observer.stop()
}
