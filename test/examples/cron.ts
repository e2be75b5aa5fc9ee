/**
 * A periodic job that exactly one of three servers, the leader, runs each second. If the leader
 * dies, another server takes over.
 */
import { setTimeout } from 'node:timers/promises'
import { createNode, defineChannel, isFiniteNumber } from 'lampfield'

const periodMs = 1000
/**
 * The time at which each job last ran. The channel is lasting, so that the time outlives the server
 * that wrote it and the next leader can read it.
 */
const runs = defineChannel({ name: 'runs', value: isFiniteNumber, lasting: true })
const node = createNode({ cluster: 'reports', channels: [runs] })
await node.start()

// On a signal, finish the job in progress before stopping the node.
const stopping = new AbortController()
const stop = (): void => stopping.abort()
process.once('SIGINT', stop).once('SIGTERM', stop)

while (!stopping.signal.aborted) {
  await setTimeout(100)
  const now = Date.now()
  const isLeader = node.leader(runs, { servers: 3 })?.status === 'self'
  if (!isLeader || now < (node.get(runs, 'report') ?? 0) + periodMs) continue
  await node.set(runs, 'report', now)
  // Wait until other servers have the new time. If this server crashed before that, the next leader
  // would repeat the job.
  await node.settled()
  console.log(`report at ${now}`)
}
await node.stop()
