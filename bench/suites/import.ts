/** How late BLF lamps are while a large import shares a slow WAN link with them. */
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import { Daemon } from '../harness/daemon.ts'
import { writePhoneBook } from '../harness/phone-book.ts'
import { linkSettleMs, openSites, type Sites } from '../harness/sites.ts'
import { counted, type Bench, type Row, type Suite } from '../harness/suite.ts'
import { now, within } from '../harness/time.ts'

const values = 50_000
const kbitPerSecond = 2000
/** The second link is as slow as the first, but its round trip looks like that of a LAN. */
const roundTripsMs = [40, 2]
const lampIntervalMs = 200
const lampTimeoutMs = 60_000
/** Duplicates can still be on their way when the branch has all values. */
const drainMs = 2000

export const bulkImport: Suite = {
  title: `The daemon of a head office runs \`db import\` with ${counted(values, 'value')} (1.8 MB), and changes ${1000 / lampIntervalMs} BLF lamps a second. The WAN link to the daemon of a branch has ${kbitPerSecond / 1000} Mbit/s`,
  network: 'namespaces',
  needs: ['perl'],

  async run(bench) {
    for (const roundTripMs of roundTripsMs) {
      const row = bench.begin(`round trip of ${roundTripMs} ms`)
      await using sites = await openSites({ kbitPerSecond, roundTripMs })
      await row.attempt(() => measureImport(bench, row, sites))
    }
  },
}

async function measureImport(bench: Bench, row: Row, sites: Sites): Promise<void> {
  const file = writePhoneBook(sites.office.directory, values)
  await using office = await Daemon.start(bench, sites.office)
  await using branch = await Daemon.start(bench, sites.branch, office)
  await sleep(linkSettleMs)

  const carriedBytes = (): number => sites.link.bytes.up + sites.link.bytes.down
  const bytesBefore = carriedBytes()
  const delaysMs = await lampDelaysDuring(office, branch, async () => {
    const startedAt = now()
    await office.run('db', 'import', file)
    await branch.untilValues(values)
    row.add('until the branch has all (s)', (now() - startedAt) / 1000)
  })
  await sleep(drainMs)

  row.add('delay of a lamp (ms)', ...delaysMs)
  row.add('largest delay (ms)', Math.max(...delaysMs))
  row.add('sent both ways, with all headers (MB)', (carriedBytes() - bytesBefore) / 1e6)
}

/** Each delay is from the HTTP request to the writer until the event stream of the reader. */
async function lampDelaysDuring(
  writer: Daemon,
  reader: Daemon,
  work: () => Promise<void>,
): Promise<number[]> {
  const waiting = new Map<string, (at: number) => void>()
  const events = await reader.request('GET', 'events?types=change&channel=device_state&gatherMs=0')
  const lines = createInterface(events).on('line', (line) => {
    // A stream that falls behind gets a snapshot, which has many devices in a line.
    for (const [device] of line.matchAll(/Custom:lamp\d+/g)) waiting.get(device)?.(now())
  })

  async function timeLamp(device: string): Promise<number> {
    const shown = new Promise<number>((resolve) => waiting.set(device, resolve))
    const setAt = now()
    await writer.request('PUT', `deviceStates/${device}?deviceState=INUSE`)
    return (await within(lampTimeoutMs, 'a lamp', shown)) - setAt
  }

  // Each change has its own device, so a later one cannot hide it.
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
