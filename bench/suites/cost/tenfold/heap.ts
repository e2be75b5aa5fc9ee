/** The rows that show whether a daemon's heap grows with what has come and gone. */
import { json } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { Daemon } from '../../../harness/daemon.ts'
import type { NamespaceHost } from '../../../harness/namespace-host.ts'
import { range } from '../../../harness/numbers.ts'
import type { Bench } from '../../../harness/experiment.ts'
import { poll } from '../../../harness/time.ts'
import type { Nodes } from './nodes.ts'

const compactionMs = 3000
const visitorsAtOnce = 5

/** Lets `count` nodes join a daemon, write a value and stop. Without an entity ID, they are temporary. */
export async function visit(
  daemon: Daemon,
  createNodes: () => Nodes,
  count: number,
  entityIdOf?: (index: number) => string,
) {
  const visitOnce = async (index: number): Promise<void> => {
    await using nodes = createNodes()
    const peers = [daemon.host.address]
    const entityId = entityIdOf?.(index)
    const node = nodes.create('job', { peers, dataDirectory: undefined, entityId })
    await node.start()
    await node.until(() => node.isReady())
    await node.set('shared_db', 'job/last', node.entity)
    await node.stop()
  }
  for (let visited = 0; visited < count; visited += visitorsAtOnce) {
    await Promise.all(range(visitorsAtOnce).map((offset) => visitOnce(visited + offset)))
  }
}

/** Reads a daemon's heap, once the daemon no longer lists any visitor. */
export async function readHeapAfterVisits(daemon: Daemon): Promise<number> {
  await poll(300_000, 'the wait for the visitors to be dropped', async () => {
    const members = (await json(await daemon.request('GET', 'members'))) as unknown[]
    return members.length === 1
  })
  return daemon.heapBytes()
}

/** Measures the rows for readers and for changes, in a new daemon. */
export async function measureHeap(bench: Bench, ownedNodes: Nodes, host: NamespaceHost) {
  await using nodes = ownedNodes
  await using daemon = await Daemon.start(bench, host)

  const measure = async (row: string, total: number, step: (index: number) => Promise<void>) => {
    const heaps: number[] = []
    let index = 0
    for (const count of [total / 10, total]) {
      for (; index < count; index += 1) await step(index)
      await sleep(compactionMs)
      heaps.push(await daemon.heapBytes())
    }
    addHeapRow(bench, row, heaps)
  }

  await measure('2,000 readers of `/events`', 2000, async (index) => {
    const stream = await daemon.request('GET', `events?snapshot=true&reader=${index}`)
    stream.destroy()
  })

  const writer = nodes.create('writer', { peers: [host.address], dataDirectory: undefined })
  await writer.start()
  await writer.settled()
  await measure('80,000 changes to 10 values of 1,000 characters', 80_000, async (index) => {
    await writer.set('shared_db', `queue/${index % 10}`, String(index).padEnd(1000, '.'))
    // Send the changes in small batches, because a backlog skips overwritten values.
    if (index % 50 === 49) await writer.drain().then(() => sleep(1))
  })
}

export function addHeapRow(bench: Bench, name: string, [tenth, all]: readonly number[]): void {
  const row = bench.beginRow(`daemon: ${name}`)
  row.add('heap after a tenth (MB)', tenth! / 1e6)
  row.add('heap after all (MB)', all! / 1e6)
}
