/** A head office and a branch behind a WAN link, with the kernel's TCP. */
import { setTimeout as sleep } from 'node:timers/promises'
import { Lan } from '../../test/support/lan.ts'
import { addRouter, Line, type LineOptions } from '../../test/support/wan-link.ts'
import { has } from '../../test/support/machine.ts'
import { Cluster } from '../harness/cluster.ts'
import { NamespaceHost } from '../harness/host.ts'
import type { Bench, Suite } from '../harness/suite.ts'

const officeAddress = '10.77.0.1'
const joinMaxMs = 120_000

type Measure = (cluster: Cluster, line: Line, fill: () => Promise<unknown>) => Promise<void>

interface Sites {
  readonly hosts: readonly [office: NamespaceHost, branch: NamespaceHost]
  readonly line: Line
  /** Starts a backup that fills the upload of the branch. */
  readonly fill: () => Promise<unknown>
}

export async function withSites(
  options: LineOptions,
  use: (sites: Sites) => Promise<void>,
): Promise<void> {
  const ends: (() => void | Promise<void>)[] = []
  const life = { onTestFinished: (end: (typeof ends)[number]) => void ends.push(end) }
  const { hosts } = new Lan(life, 2)
  const line = await Line.open(life, addRouter(hosts), options)

  await use({
    hosts: [new NamespaceHost(officeAddress, hosts[0]), new NamespaceHost(line.address, line.host)],
    line,
    fill: () => line.backUp(life, hosts[0]!, officeAddress),
  })
  for (const end of ends.reverse()) await end()
}

/** The branch is not started. */
function withLine(bench: Bench, options: LineOptions, measure: Measure): Promise<void> {
  return withSites(options, async ({ hosts, line, fill }) => {
    const cluster = new Cluster('Lampfield', bench.lampfield, hosts)
    await cluster.start([0])
    await measure(cluster, line, fill)
    await cluster.stop()
  })
}

/**
 * Adds how often a lamp disappeared during the event, and how long lamps of the branch take after
 * or during it.
 */
async function disturbed(
  bench: Bench,
  row: string,
  options: LineOptions,
  event: Measure,
): Promise<void> {
  await withLine(bench, options, async (cluster, line, fill) => {
    await cluster.start([1])
    await sleep(5000)
    await event(cluster, line, fill)
    const before = line.bytes.up
    await sleep(10_000)
    if (row.startsWith('an idle')) {
      bench.add(
        'sent by the branch, with all headers (kbit/s)',
        row,
        (8 * (line.bytes.up - before)) / 10_000,
      )
    }
    for (const value of ['INUSE', 'RINGING', 'INUSE', 'RINGING', 'INUSE']) {
      const seen = cluster.expect('Single', value, [0]).catch(() => Number.POSITIVE_INFINITY)
      const { at } = await cluster.hosts[1]!.tell({ do: 'set', key: 'Single', value })
      bench.add(
        'delay of a change (ms)',
        row,
        (await Promise.race([seen, sleep(20_000, at + 20_000)])) - at,
      )
      await sleep(500)
    }
    bench.add('flickers', row, await cluster.total('losses'))
  })
}

async function join(bench: Bench, kbitPerSecond: number): Promise<void> {
  const [row, keys] = [`5,000 devices at ${kbitPerSecond} kbit/s`, 5000]
  await withLine(bench, { kbitPerSecond, bufferMs: 1000 }, async (cluster, line) => {
    await cluster.hosts[0]!.tell({ do: 'write', changes: keys, keys, first: 0 })
    const startedAt = await cluster.join(1)
    const completeAt = await Promise.race([cluster.count(keys, [1]), sleep(joinMaxMs, undefined)])
    if (completeAt === undefined) {
      return bench.leaveOut(row, `the branch did not join within ${joinMaxMs / 1000} s`)
    }
    bench.add('join (s)', row, (completeAt - startedAt) / 1000)
    bench.add('join, with all headers (kB)', row, line.bytes.down / 1000)
  })
}

export const lines: Suite = {
  title:
    'A head office and a branch, on a WAN link with a round trip of 40 ms. A flicker is a state that disappears at one of them',
  async run(bench) {
    if (!has('root', 'ip', 'perl')) return bench.leaveOut('lines', 'it needs ip and perl')
    const outage = (seconds: number): Promise<void> =>
      disturbed(bench, `after an outage of ${seconds} s`, {}, async (_, line) => {
        line.isOut = true
        await sleep(1000 * seconds)
        line.isOut = false
      })
    bench.progress('idle, outages and a backup')
    await Promise.all([
      disturbed(bench, 'an idle link', {}, async () => {}),
      outage(5),
      outage(10),
      disturbed(
        bench,
        'a backup fills 1 Mbit/s and 3 s of buffer',
        { kbitPerSecond: 1000, bufferMs: 3000 },
        async (_, __, fill) => void (await fill()),
      ),
    ])
    bench.progress('joins')
    await Promise.all([join(bench, 256), join(bench, 64)])
  },
}
