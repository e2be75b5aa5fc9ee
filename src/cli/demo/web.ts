/** `lampfield demo --web`: three nodes serve their pages, and keys cause faults. */
import { on, once } from 'node:events'
import { createServer, type AddressInfo } from 'node:net'
import { ReadStream } from 'node:tty'
import type { Terminal } from '../../user-io/terminal.ts'
import { DemoCluster, type DemoStep } from './cluster.ts'
import { simulatePhones } from './office.ts'
import { createSteps } from './steps.ts'

const keysHelp = 'Keys: p partitions pbx3, h heals, k kills pbx1, r restarts it, Ctrl-C quits.'
const ctrlC = '\u0003'

/** Runs until Ctrl-C. The process exits with 1 if a step was not seen. */
export async function runWebDemo({ stdin, stdout }: Terminal): Promise<void> {
  const cluster = new DemoCluster(stdout, await findFreePorts(3))
  const performOrExit = async ({ description, action }: DemoStep): Promise<void> => {
    // The lamps of the story do not apply, because keys come in any order.
    if (!(await cluster.performStep({ description, action }))) process.exit(1)
  }

  const { start, set } = createSteps(cluster)
  await performOrExit(start)
  await performOrExit(set)
  for (const [index, server] of cluster.servers.entries()) {
    void simulatePhones(server, 100 * (index + 1) + 1)
    stdout.write(`The page of ${server.name} is at ${server.webUiUrl}\n`)
  }

  const keys = readKeys(stdin)
  stdout.write(`\n${keysHelp}\n\n`)
  try {
    for await (const key of keys) {
      const steps = stepsForKey(key, cluster)
      for (const step of steps) await performOrExit(step)
      if (steps.length === 0 && key.trim() !== '') stdout.write(`${keysHelp}\n\n`)
    }
  } finally {
    // After an error, the phones would keep the process alive.
    setImmediate(() => process.exit())
  }
}

/** A key that does not apply now, such as `h` without a partition, has no steps. */
function stepsForKey(key: string, cluster: DemoCluster): DemoStep[] {
  const [pbx1, , pbx3] = cluster.servers
  const { partition, diverge, heal, kill, restart } = createSteps(cluster)

  if (key === 'p' && !pbx3.isPartitioned) return [partition, diverge]
  if (key === 'h' && pbx3.isPartitioned) return [heal]
  if (key === 'k' && pbx1.isStarted) return [kill]
  if (key === 'r' && !pbx1.isStarted) return [restart]
  return []
}

/** Keys wait until the step before them is over, but Ctrl-C takes effect at once. */
function readKeys(stdin: Terminal['stdin']): AsyncIterable<string> {
  // In raw mode a key needs no Enter, and Ctrl-C sends no signal.
  if (stdin instanceof ReadStream) stdin.setRawMode(true)
  stdin.setEncoding('utf8')
  stdin.on('data', (text: string) => {
    if (text.includes(ctrlC)) process.exit(130)
  })

  const chunks = on(stdin, 'data') as AsyncIterable<[string]>
  return (async function* () {
    for await (const [text] of chunks) yield* text
  })()
}

/** The ports are chosen beforehand, so that a page keeps its address when its node restarts. */
async function findFreePorts(count: number): Promise<number[]> {
  const servers = Array.from({ length: count }, () => createServer().listen(0, '127.0.0.1'))
  await Promise.all(servers.map((server) => once(server, 'listening')))

  const ports = servers.map((server) => (server.address() as AddressInfo).port)
  await Promise.all(servers.map((server) => once(server.close(), 'close')))
  return ports
}
