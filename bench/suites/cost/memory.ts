import { setTimeout as sleep } from 'node:timers/promises'
import { ip, Lan } from '../../../test/support/lan.ts'
import { Cleanup } from '../../harness/cleanup.ts'
import { Cluster } from '../../harness/cluster.ts'
import { Daemon } from '../../harness/daemon.ts'
import {
  formatCount,
  minQuotedSamples,
  type Bench,
  type Experiment,
  type Row,
} from '../../harness/experiment.ts'
import { collectSamples } from '../../harness/measures.ts'
import { NamespaceHost } from '../../harness/namespace-host.ts'
import { phoneBookFamily, writePhoneBook } from '../../harness/phone-book.ts'

/**
 * Idle time before memory is measured. V8 returns unused memory to the operating system in several
 * steps, which take about 30 s.
 */
const idleMs = 40_000
const compactionMs = 3000
/** Each daemon is one sample. */
const pairCount = Math.ceil(minQuotedSamples / 2)
const entryCount = 50_000

type Pair = readonly [writer: Daemon, reader: Daemon]

/** Measures the whole daemon, including its store, HTTP server and event history. */
export const memory: Experiment = {
  title: `${pairCount} pairs of daemons, in each of which one writes the shared values. Resident memory is read after ${idleMs / 1000} s of rest, and then the heap after a garbage collection`,
  network: 'namespaces',
  printsRatios: true,

  async run(bench) {
    await measureDaemons(bench)
    await measureDeviceStates(bench)
  },
}

async function measureDaemons(bench: Bench): Promise<void> {
  await using cleanup = new Cleanup()
  const pairs = await collectSamples(() => startPair(bench, cleanup), { count: pairCount })
  await measureAtRest(bench.beginRow('idle'), pairs)

  const filled = bench.beginRow(`with ${formatCount(entryCount, 'shared value')}`)
  for (const pair of pairs) await importValues(pair, entryCount, 0)
  await measureAtRest(filled, pairs)
  if (bench.sizes.isPublished) return

  const emptied = bench.beginRow('after 120,000 were set and deleted')
  for (const pair of pairs) {
    const [writer, reader] = pair
    await importValues(pair, 120_000 - entryCount, entryCount)
    await writer.run('db', 'deltree', phoneBookFamily)
    await reader.untilValues(0)
  }
  await measureAtRest(emptied, pairs)
}

/** Each pair has a LAN of its own, because the pairs would otherwise find each other by mDNS. */
async function startPair(bench: Bench, cleanup: Cleanup): Promise<Pair> {
  const { hosts } = new Lan(cleanup, 2)
  for (const host of hosts) ip(`-n ${host} route add default dev eth0`)

  const writer = await Daemon.start(bench, new NamespaceHost('10.77.0.1', hosts[0]))
  cleanup.onTestFinished(() => writer[Symbol.asyncDispose]())
  const reader = await Daemon.start(bench, new NamespaceHost('10.77.0.2', hosts[1]), writer)
  cleanup.onTestFinished(() => reader[Symbol.asyncDispose]())
  return [writer, reader]
}

async function importValues([writer, reader]: Pair, count: number, first: number): Promise<void> {
  await writer.run('db', 'import', writePhoneBook(writer.host.directory, count, first))
  await reader.untilValues(first + count)
}

async function measureAtRest(row: Row, pairs: readonly Pair[]): Promise<void> {
  await sleep(idleMs)
  for (const daemon of pairs.flat()) {
    const { residentBytes, peakBytes } = daemon.memory()
    row.add('resident (MB)', residentBytes / 1e6)
    row.add('peak so far (MB)', peakBytes / 1e6)
    row.add('heap (MB)', (await daemon.heapBytes()) / 1e6)
  }
}

async function measureDeviceStates(bench: Bench): Promise<void> {
  const row = bench.beginRow(
    `a library node that receives ${formatCount(entryCount, 'device state')}`,
  )
  await using cluster = new Cluster(bench, NamespaceHost.createMany(2))
  const { first: writer, last: reader } = cluster
  await cluster.start()
  const bytesBefore = await reader.call('heapBytes')

  await writer.call('writeBurst', { first: 0, keys: entryCount })
  await cluster.untilBurst(entryCount)
  await sleep(compactionMs)

  row.add(
    'heap for each entry (bytes)',
    ((await reader.call('heapBytes')) - bytesBefore) / entryCount,
  )
}
