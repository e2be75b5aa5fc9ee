/** The memory to plan for: that of the whole daemon, with its store, HTTP server and history. */
import { setTimeout as sleep } from 'node:timers/promises'
import { Daemon } from '../harness/daemon.ts'
import { NamespaceHost } from '../harness/host.ts'
import { phoneBookFamily, writePhoneBook } from '../harness/phone-book.ts'
import type { Suite } from '../harness/suite.ts'

/** V8 returns unused memory to the system when a process has been quiet for at least 8 s. */
const restMs = 12_000

const rows = {
  idle: 'idle',
  filled: 'with 50,000 shared values',
  emptied: 'after 120,000 were set and deleted',
}

export const memory: Suite = {
  title: `Two daemons, of which one runs \`db import\` and \`db deltree\`. Resident memory is read after ${restMs / 1000} s of rest, and then the heap after a garbage collection`,
  async run(bench) {
    bench.progress(rows.idle)
    const daemons = await Daemon.startAll(bench.lampfield, NamespaceHost.several(2))
    const [writer] = daemons as [Daemon]

    async function measure(row: string): Promise<void> {
      await sleep(restMs)
      for (const daemon of daemons) {
        bench.add('resident (MB)', row, daemon.residentBytes() / 1e6)
        bench.add('heap (MB)', row, (await daemon.heapBytes()) / 1e6)
      }
    }

    async function importValues(count: number, first: number): Promise<void> {
      await writer.run('db', 'import', writePhoneBook(writer.host.directory, count, first))
      for (const daemon of daemons) await daemon.untilValues(first + count)
    }

    await measure(rows.idle)

    bench.progress(rows.filled)
    await importValues(50_000, 0)
    await measure(rows.filled)

    bench.progress(rows.emptied)
    await importValues(70_000, 50_000)
    await writer.run('db', 'deltree', phoneBookFamily)
    for (const daemon of daemons) await daemon.untilValues(0)
    await measure(rows.emptied)
  },
}
