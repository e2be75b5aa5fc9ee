/** How late lamps are while a large import shares a slow WAN link with them. */
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import { has } from '../../test/support/machine.ts'
import { Daemon } from '../harness/daemon.ts'
import { withSites } from './lines.ts'
import { writePhoneBook } from '../harness/phone-book.ts'
import type { Suite } from '../harness/suite.ts'

const values = 50_000
const lampIntervalMs = 200
/** The nodes measure the round trip of the link in this time. */
const restMs = 5000
/** Duplicates can still be on their way when the branch has all values. */
const afterMs = 2000
const lampMaxMs = 60_000

export const bulkImport: Suite = {
  title:
    'The daemon of a head office runs `db import` with a file of 1.8 MB, and changes 5 lamps a second. The WAN link to the daemon of a branch has 2 Mbit/s and a round trip of 40 ms',
  async run(bench) {
    if (!has('root', 'ip', 'perl')) return bench.leaveOut('import', 'it needs ip and perl')
    const row = '50,000 shared values'
    bench.progress(row)

    await withSites({ kbitPerSecond: 2000 }, async ({ hosts, line }) => {
      const file = writePhoneBook(hosts[0].directory, values)
      const [office, branch] = (await Daemon.startAll(bench.lampfield, hosts)) as [Daemon, Daemon]
      await sleep(restMs)

      const carriedBytes = (): number => line.bytes.up + line.bytes.down
      const bytesBefore = carriedBytes()
      const delaysMs = await lampDelaysDuring(office, branch, async () => {
        const startedAt = performance.now()
        await office.run('db', 'import', file)
        await branch.untilValues(values)
        bench.add('until the branch has all (s)', row, (performance.now() - startedAt) / 1000)
      })
      await sleep(afterMs)

      bench.add('delay of a lamp (ms)', row, ...delaysMs)
      bench.add('largest delay (ms)', row, Math.max(...delaysMs))
      bench.add('sent both ways, with all headers (MB)', row, (carriedBytes() - bytesBefore) / 1e6)
      office.kill()
      branch.kill()
    })
  },
}

/** Each delay is from the HTTP request to the writer until the event stream of the reader. */
async function lampDelaysDuring(
  writer: Daemon,
  reader: Daemon,
  work: () => Promise<void>,
): Promise<number[]> {
  // Each change has a device of its own, so a later one cannot hide it.
  const waiting = new Map<string, (at: number) => void>()
  const events = await reader.request('GET', 'events?types=change&channel=device_state&gatherMs=0')
  const lines = createInterface(events).on('line', (line) => {
    // A stream that falls behind gets a snapshot, which has many devices in a line.
    for (const [device] of line.matchAll(/Custom:lamp\d+/g)) {
      waiting.get(device)?.(performance.now())
    }
  })

  async function delayOf(device: string): Promise<number> {
    const shown = new Promise<number>((resolve) => waiting.set(device, resolve))
    const setAt = performance.now()
    await writer.request('PUT', `deviceStates/${device}?deviceState=INUSE`)

    const shownAt = await Promise.race([shown, sleep(lampMaxMs, undefined)])
    if (shownAt === undefined) throw new Error(`a lamp took more than ${lampMaxMs / 1000} s`)
    return shownAt - setAt
  }

  const delays: Promise<number>[] = []
  const timer = setInterval(
    () => delays.push(delayOf(`Custom:lamp${delays.length}`)),
    lampIntervalMs,
  )
  await work()
  clearInterval(timer)

  const delaysMs = await Promise.all(delays)
  lines.close()
  events.destroy()
  return delaysMs
}
