/**
 * An application that runs as three workers of `node:cluster`, as with `pm2 start -i 3`. Each worker
 * has a node with the options in the first argument, and adds 10 to a sum. The primary process sends
 * the test each worker's latest sum and exit code, and takes the commands `reload` and `disconnect`.
 */
import cluster, { type Worker } from 'node:cluster'
import { once } from 'node:events'
import { createNode, defineChannel, isFiniteNumber, sumReducer } from '../../src/index.ts'

const sums = new Map<Worker, number>()

async function startWorker(): Promise<void> {
  const worker = cluster.fork()
  worker.on('message', (sum: number) => {
    sums.set(worker, sum)
    process.send!([...sums.values()])
  })
  await once(worker, 'message')
}

/** Like `pm2 reload`, starts each new worker before it stops an old one. */
async function reload(): Promise<void> {
  const oldWorkers = [...sums.keys()]
  for (const worker of oldWorkers) {
    await startWorker()
    worker.removeAllListeners('message')
    sums.delete(worker)
    worker.process.kill('SIGINT')
    await once(worker, 'exit')
  }
}

if (cluster.isPrimary) {
  process.on('message', (command) => void (command === 'reload' ? reload() : cluster.disconnect()))
  cluster.on('exit', (_, exitCode) => process.send!(exitCode))
  await Promise.all([startWorker(), startWorker(), startWorker()])
} else {
  const slots = defineChannel({ name: 'slots', value: isFiniteNumber, reducer: sumReducer })
  const node = createNode({ channels: [slots], ...JSON.parse(process.argv[2]!) })
  await node.start()
  await node.set(slots, 'free', 10)

  const timer = setInterval(() => process.send!(node.get(slots, 'free'), () => {}), 100)
  const stop = (): void => {
    clearInterval(timer)
    void node.stop().then(() => process.exit())
  }
  process.once('SIGINT', stop).once('disconnect', stop)
}
