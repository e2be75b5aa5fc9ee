/**
 * An application that runs as workers of `node:cluster`, as with `pm2 start -i 3`. Each worker has a
 * node, and adds 10 to a sum. The first argument holds the settings. The primary process takes
 * commands from the test, and sends it a report whenever something changes.
 */
import { execFileSync } from 'node:child_process'
import cluster, { type Worker } from 'node:cluster'
import { once } from 'node:events'
import { createServer } from 'node:http'
import {
  createNode,
  defineChannel,
  isFiniteNumber,
  sumReducer,
  type NodeOptions,
} from '../../src/index.ts'

export interface Settings {
  readonly options?: NodeOptions
  readonly workerCount?: number
  /** Shortens the workers' long intervals, so that a test need not wait a minute for an mDNS query. */
  readonly maxIntervalMs?: number
  /** Reports a lasting count of all starts, instead of the sum. */
  readonly countsStarts?: boolean
  readonly ignoresDisconnect?: boolean
}

export interface Report {
  /** The latest sum of each running worker. */
  sums: number[]
  exitCodes: number[]
  download?: string
}

export type Command = keyof typeof commands

const settings: Settings = JSON.parse(process.argv[2]!)
const { options, workerCount = 3, maxIntervalMs, countsStarts, ignoresDisconnect } = settings
const downloadMs = 2500
const sums = new Map<Worker, number>()
const exitCodes: number[] = []

function report(changes: Partial<Report>): void {
  process.send!(changes)
}

async function startWorker(readyEvent: 'message' | 'listening' = 'message'): Promise<void> {
  const worker = cluster.fork()
  worker.on('message', (sum: number) => {
    sums.set(worker, sum)
    report({ sums: [...sums.values()] })
  })
  worker.on('exit', (exitCode) => {
    worker.removeAllListeners('message')
    sums.delete(worker)
    exitCodes.push(exitCode)
    report({ exitCodes, sums: [...sums.values()] })
  })
  await once(worker, readyEvent)
}

/** Like `pm2 reload`, starts each new worker before it stops an old one. */
async function reload(readyEvent?: 'listening'): Promise<void> {
  const oldWorkers = [...sums.keys()]
  for (const worker of oldWorkers) {
    await startWorker(readyEvent)
    worker.process.kill('SIGINT')
    await once(worker, 'exit')
  }
}

async function disconnectDuringDownload(): Promise<void> {
  const response = await fetch('http://127.0.0.1:8080/')
  cluster.disconnect()
  report({ download: await response.text().catch(() => 'cut off') })
}

/** Returns a worker that has accepted a connection. Among connected workers, there always is one. */
function findDialledWorker(): Worker {
  const listeningPorts = new Set(listSockets('listening').map(({ port }) => port))
  const accepted = listSockets('established').filter(({ port }) => listeningPorts.has(port))
  return [...sums.keys()].find((worker) => accepted.some(({ pid }) => pid === worker.process.pid))!
}

function listSockets(state: string): { port: number; pid: number }[] {
  const table = execFileSync('ss', ['-Htnp', 'state', state], { encoding: 'utf8' })
  return [...table.matchAll(/:(\d+) .*pid=(\d+)/g)].map(([, port, pid]) => ({
    port: Number(port),
    pid: Number(pid),
  }))
}

const commands = {
  reload,
  // By default, pm2 takes the first port that a worker shares as the sign that it is ready.
  reloadAtFirstPort: () => reload('listening'),
  disconnectDuringDownload,
  disconnectAll: () => cluster.disconnect(),
  disconnectDialled: () => findDialledWorker().disconnect(),
  interruptAll: () => [...sums.keys()].forEach((worker) => worker.process.kill('SIGINT')),
}

function limitIntervals(maxMs: number): void {
  globalThis.setInterval = new Proxy(setInterval, {
    apply: (original, _, [callback, ms]) => original(callback, Math.min(ms, maxMs)),
  })
}

if (cluster.isPrimary) {
  process.on('message', (command: Command) => void commands[command]())
  await Promise.all(Array.from({ length: workerCount }, () => startWorker()))
} else {
  if (maxIntervalMs !== undefined) limitIntervals(maxIntervalMs)

  const slots = defineChannel({ name: 'slots', value: isFiniteNumber, reducer: sumReducer })
  const counts = defineChannel({ name: 'counts', value: isFiniteNumber, lasting: true })
  const node = createNode({ cluster: 'lampfield', channels: [slots, counts], ...options })
  await node.start()
  await node.set(slots, 'free', 10)
  const starts = (node.get(counts, 'starts') ?? 0) + 1
  if (countsStarts === true) await node.set(counts, 'starts', starts)

  const server = createServer((_, response) => {
    response.setHeader('connection', 'close').flushHeaders()
    setTimeout(() => response.end('complete'), downloadMs)
  })
  await once(server.listen(8080, '127.0.0.1'), 'listening')

  const read = (): number | undefined => (countsStarts ? starts : node.get(slots, 'free'))
  const timer = setInterval(() => process.send!(read(), () => {}), 100)
  const stop = (): void => {
    clearInterval(timer)
    void node.stop().then(() => process.exit())
  }
  process.once('SIGINT', stop)
  if (!ignoresDisconnect) process.once('disconnect', stop)
}
