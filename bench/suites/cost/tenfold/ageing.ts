/** The rows that show what a daemon with a cluster key costs after long use. */
import { hash, randomBytes } from 'node:crypto'
import { connect } from 'node:net'
import { finished } from 'node:stream/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { Daemon, daemonClusterKey } from '../../../harness/daemon.ts'
import { collectSamples } from '../../../harness/measures.ts'
import type { NamespaceHost } from '../../../harness/namespace-host.ts'
import { MeasurementError, type Bench } from '../../../harness/experiment.ts'
import { now, poll } from '../../../harness/time.ts'
import { visit } from './heap.ts'
import type { Nodes } from './nodes.ts'

/** Time for V8 to finish compiling and collecting, before idle CPU time is sampled. */
const calmMs = 3000
const idle = { samples: 5, eachMs: 2000 }

/** The sizes of a key ID and of a nonce, with which a connection begins. See PROTOCOL.md. */
const openingBytes = { keyId: 16, nonce: 24 }
const keyDigest = hash('sha256', Buffer.from(daemonClusterKey, 'hex'))
const keyId = hash('sha256', keyDigest, 'buffer').subarray(0, openingBytes.keyId)

export async function measureConnections(
  bench: Bench,
  host: NamespaceHost,
  createNodes: () => Nodes,
): Promise<void> {
  await measureAgeing(
    bench,
    host,
    '6,000 connections with the key',
    6000,
    async (daemon, from, to) => {
      for (let index = from; index < to; index += 1) {
        await exchangeNonces(host)
        // A node accepts 1,000 connections a second from one address.
        if (index % 10 === 0) await sleep(15)
      }

      // A daemon that can no longer create ciphers would look healthy, so a whole node must join too.
      await using nodes = createNodes()
      const options = { peers: [host.address], dataDirectory: undefined, entityId: undefined }
      await nodes.create('job', options).start()
      await poll(
        30_000,
        `a join after ${to} connections`,
        async () => (await daemon.countAlive()) > 1,
      )
    },
  )
}

export async function measureDepartures(
  bench: Bench,
  host: NamespaceHost,
  createNodes: () => Nodes,
  entityIdOf: (number: number) => string,
): Promise<void> {
  await measureAgeing(bench, host, '300 servers that have left', 300, (daemon, from, to) =>
    visit(daemon, createNodes, to - from, (index) => entityIdOf(1000 + from + index)),
  )
}

/** Measures a new daemon after a tenth of `total` events, and after all. */
async function measureAgeing(
  bench: Bench,
  host: NamespaceHost,
  name: string,
  total: number,
  causeEvents: (daemon: Daemon, from: number, to: number) => Promise<void>,
): Promise<void> {
  const row = bench.beginRow(`daemon: ${name}`)
  await using daemon = await Daemon.start(bench, host)

  const measure = async (stage: string): Promise<void> => {
    await sleep(calmMs)
    const shares = await collectSamples(() => measureIdleShare(daemon), { count: idle.samples })
    const { heapUsed, external } = await daemon.collectedMemory()

    row.add(`heap after ${stage} (MB)`, heapUsed / 1e6)
    row.add(`outside the heap after ${stage} (MB)`, external / 1e6)
    row.add(`idle after ${stage} (% of a core)`, ...shares.map((share) => 100 * share))
  }

  await row.attempt(async () => {
    await causeEvents(daemon, 0, total / 10)
    await measure('a tenth')
    await causeEvents(daemon, total / 10, total)
    await measure('all')
  })
}

async function measureIdleShare(daemon: Daemon): Promise<number> {
  const startedAt = now()
  const cpuBeforeMs = daemon.cpuMs()
  await sleep(idle.eachMs)
  return (daemon.cpuMs() - cpuBeforeMs) / (now() - startedAt)
}

/**
 * Opens a connection, and closes it once the daemon has what it needs to create its ciphers. A whole
 * handshake would take fifty times as long.
 */
async function exchangeNonces({ address, port }: NamespaceHost): Promise<void> {
  const socket = connect(port, address)
  socket.write(keyId)
  socket.once('data', () => socket.end(randomBytes(openingBytes.nonce)))

  try {
    await finished(socket)
  } catch (error) {
    // The daemon may reset a connection that ends before its handshake.
    if (socket.bytesRead === 0) throw new MeasurementError(`a connection failed: ${String(error)}`)
  }
  if (socket.bytesRead === 0) throw new MeasurementError('the daemon sent no nonce')
}
