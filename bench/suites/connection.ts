/** What a new connection costs. Both ends run in this process, and their start is not measured. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Node } from 'lampfield'
import type { Built } from '../harness/build.ts'
import { findFreePort } from '../harness/loopback-host.ts'
import { sample } from '../harness/measures.ts'
import type { Suite } from '../harness/suite.ts'

const pairs = 10
/** Identify, the streams of gossipsub and the last syncs finish within this time. */
const afterMs = 500
const timeoutMs = 30_000

export const connection: Suite = {
  title: `Two running nodes connect for the first time, until ${afterMs} ms after each shows the key of the other. ${pairs} pairs take turns in one process`,
  network: 'loopback',

  async run(bench) {
    const built = (await import(bench.lampfield)) as Built
    const measure = 'processor time at both ends (ms)'

    const first = bench.begin('the first connection of a process')
    first.add(measure, await connectPair(built))

    const later = bench.begin('each later one')
    later.add(measure, ...(await sample(() => connectPair(built), { count: pairs - 1 })))
  },
}

/** Returns the CPU time in milliseconds. */
async function connectPair(built: Built): Promise<number> {
  const port = await findFreePort()
  const listener = await startNode(built, 1, port)
  const dialler = await startNode(built, 2, 0)
  const nodes = [listener, dialler]
  await sleep(200)

  const before = process.cpuUsage()
  dialler.usePeers([`127.0.0.1:${port}`])
  const signal = AbortSignal.timeout(timeoutMs)
  for (const node of nodes) {
    await node.until(() => node.list('device_state').length === 2, { signal })
  }
  await sleep(afterMs)
  const { user, system } = process.cpuUsage(before)

  await Promise.all(nodes.map((node) => node.stop()))
  return (user + system) / 1000
}

async function startNode(built: Built, number: number, port: number): Promise<Node> {
  const node = built.createNode({
    cluster: 'bench',
    clusterKey: new Uint8Array(32).fill(1),
    name: `node${number}`,
    entityId: built.entityIdOf(number),
    mdns: false,
    listen: [`127.0.0.1:${port}`],
  })
  await node.start()
  await node.set('device_state', `Node/${number}`, 'INUSE')
  return node
}
