/** A job that one of three servers runs each second. When this server dies, another one goes on. */
import { setTimeout } from 'node:timers/promises'
import { createNode, defineChannel, isFiniteNumber } from 'lampfield'

const periodMs = 1000
/** When each job ran last. The next leader must know it, so it outlives the server. */
const runs = defineChannel({ name: 'runs', value: isFiniteNumber, lasting: true })
const node = createNode({ cluster: 'reports', channels: [runs] })
await node.start()

// A job in progress is finished first.
const stopping = new AbortController()
process.once('SIGTERM', () => stopping.abort())

while (!stopping.signal.aborted) {
  await setTimeout(100)
  const now = Date.now()
  const isLeader = node.leader(runs, { servers: 3 })?.status === 'self'
  if (!isLeader || now < (node.get(runs, 'report') ?? 0) + periodMs) continue
  await node.set(runs, 'report', now)
  // A crash loses a value that has not left the server, and the next leader would repeat the job.
  await node.settled()
  console.log(`report at ${now}`)
}
await node.stop()
