import { execFileSync, spawnSync } from 'node:child_process'
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import { Lan } from '../../../test/support/lan.ts'
import { Cleanup } from '../../harness/cleanup.ts'
import { Daemon } from '../../harness/daemon.ts'
import { NamespaceHost } from '../../harness/namespace-host.ts'
import { writePhoneBook } from '../../harness/phone-book.ts'
import { linkSettleMs, openSites } from '../../harness/sites.ts'
import {
  formatCount,
  MeasurementError,
  type Bench,
  type Row,
  type Experiment,
} from '../../harness/experiment.ts'
import { now, withTimeout } from '../../harness/time.ts'

const valueCount = 50_000
const kbitPerSecond = 2000
/**
 * Round-trip times of the links to test. The second link has the same low bandwidth as the first,
 * but the latency of a LAN.
 */
const roundTripsMs = [40, 2]
const lampIntervalMs = 200
const lampTimeoutMs = 60_000
/**
 * Time to wait before reading the traffic counters, because duplicates may still be in flight after
 * the branch has all values.
 */
const drainMs = 2000

/** Two hosts with a slow link between them. */
interface LinkedHosts {
  readonly office: NamespaceHost
  readonly branch: NamespaceHost
  /** Returns the bytes that each host has sent so far, including protocol headers. */
  sentBytes(): { readonly office: number; readonly branch: number }
}

export const bulkImport: Experiment = {
  title: `The daemon of a head office runs \`db import\` with ${formatCount(valueCount, 'value')} (1.8 MB), and changes ${1000 / lampIntervalMs} BLF lamps a second. The WAN link to the daemon of a branch has ${kbitPerSecond / 1000} Mbit/s`,
  network: 'namespaces',
  needs: ['perl'],

  async run(bench) {
    for (const roundTripMs of roundTripsMs) {
      const row = bench.beginRow(`round trip of ${roundTripMs} ms`)
      await using sites = await openSites({ kbitPerSecond, roundTripMs })
      const { office, branch, link } = sites
      const sentBytes = () => ({ office: link.bytes.down, branch: link.bytes.up })
      await row.attempt(() => measureImport(bench, row, { office, branch, sentBytes }))
    }

    const row = bench.beginRow('no delay, limited by `tc tbf`')
    await using cleanup = new Cleanup()
    await row.attempt(() => measureImport(bench, row, openShapedLan(cleanup)))
  },
}

/**
 * Creates a LAN whose bandwidth is limited by a token bucket. Pings pass without delay, so the
 * nodes don't recognise the link as a slow one.
 */
function openShapedLan(cleanup: Cleanup): LinkedHosts {
  if (spawnSync('tc', ['-V']).status !== 0) throw new MeasurementError('it needs tc')

  const [office, branch] = new Lan(cleanup, 2).hosts as [string, string]
  const tokenBucket = `rate ${kbitPerSecond}kbit burst 16kb latency 200ms`
  runIn(office, `tc qdisc add dev eth0 root tbf ${tokenBucket}`)

  return {
    office: new NamespaceHost('10.77.0.1', office),
    branch: new NamespaceHost('10.77.0.2', branch),
    sentBytes: () => ({ office: sentBytesOf(office), branch: sentBytesOf(branch) }),
  }
}

function sentBytesOf(namespace: string): number {
  const output = runIn(namespace, 'ip -json -stats link show eth0')
  const [link] = JSON.parse(output) as [{ stats64: { tx: { bytes: number } } }]
  return link.stats64.tx.bytes
}

function runIn(namespace: string, commandLine: string): string {
  const args = ['netns', 'exec', namespace, ...commandLine.split(' ')]
  return execFileSync('ip', args, { encoding: 'utf8' })
}

async function measureImport(bench: Bench, row: Row, hosts: LinkedHosts): Promise<void> {
  const file = writePhoneBook(hosts.office.directory, valueCount)
  await using office = await Daemon.start(bench, hosts.office)
  await using branch = await Daemon.start(bench, hosts.branch, office)
  await sleep(linkSettleMs)

  const before = hosts.sentBytes()
  const delaysMs = await lampDelaysDuring(office, branch, async () => {
    const startedAt = now()
    await office.run('db', 'import', file)
    await branch.untilValues(valueCount)
    row.add('until the branch has all (s)', (now() - startedAt) / 1000)
  })
  await sleep(drainMs)
  const after = hosts.sentBytes()

  row.add('delay of a lamp (ms)', ...delaysMs)
  row.add('largest delay (ms)', Math.max(...delaysMs))
  row.add('sent by the office (MB)', (after.office - before.office) / 1e6)
  row.add('sent by the branch (MB)', (after.branch - before.branch) / 1e6)
}

/**
 * Changes lamps at a steady rate while `work` runs, and returns their delays. Each is measured from
 * the HTTP request to the writer until the change appears on the reader's event stream.
 */
async function lampDelaysDuring(
  writer: Daemon,
  reader: Daemon,
  work: () => Promise<void>,
): Promise<number[]> {
  const waiting = new Map<string, (at: number) => void>()
  const events = await reader.request('GET', 'events?types=change&channel=device_state&gatherMs=0')
  const lines = createInterface(events).on('line', (line) => {
    // Match every device in the line, because a stream that falls behind receives a snapshot with
    // many devices at once.
    for (const [device] of line.matchAll(/Custom:lamp\d+/g)) waiting.get(device)?.(now())
  })

  async function timeLamp(device: string): Promise<number> {
    const shown = new Promise<number>((resolve) => waiting.set(device, resolve))
    const setAt = now()
    await writer.request('PUT', `deviceStates/${device}?deviceState=INUSE`)
    return (await withTimeout(lampTimeoutMs, 'a lamp', shown)) - setAt
  }

  // Use a new device for each change, so that a later change cannot overwrite one that is still in
  // flight.
  const delays: Promise<number>[] = []
  const timer = setInterval(
    () => delays.push(timeLamp(`Custom:lamp${delays.length}`)),
    lampIntervalMs,
  )
  try {
    await work().finally(() => clearInterval(timer))
    return await Promise.all(delays)
  } finally {
    lines.close()
    events.destroy()
  }
}
