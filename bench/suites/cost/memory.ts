import { setTimeout as sleep } from 'node:timers/promises'
import { Daemon } from '../../harness/daemon.ts'
import { NamespaceHost } from '../../harness/namespace-host.ts'
import { phoneBookFamily, writePhoneBook } from '../../harness/phone-book.ts'
import type { Row, Suite } from '../../harness/suite.ts'

/**
 * Idle time before memory is measured. V8 returns unused memory to the operating system in several
 * steps, which take about 30 s.
 */
const idleMs = 40_000

/** Measures the whole daemon, including its store, HTTP server and event history. */
export const memory: Suite = {
  question: 'How much memory does a daemon need for its shared values?',
  title: `Two daemons, of which one writes the shared values. Resident memory is read after ${idleMs / 1000} s of rest, and then the heap after a garbage collection`,
  network: 'namespaces',

  async run(bench) {
    const hosts = NamespaceHost.createMany(2)
    await using writer = await Daemon.start(bench, hosts[0]!)
    await using reader = await Daemon.start(bench, hosts[1]!, writer)

    async function importValues(count: number, first: number): Promise<void> {
      await writer.run('db', 'import', writePhoneBook(writer.host.directory, count, first))
      await reader.untilValues(first + count)
    }

    async function measure(row: Row): Promise<void> {
      await sleep(idleMs)
      for (const daemon of [writer, reader]) {
        const { residentBytes, peakBytes } = daemon.memory()
        row.add('resident (MB)', residentBytes / 1e6)
        row.add('peak so far (MB)', peakBytes / 1e6)

        row.add('heap (MB)', (await daemon.heapBytes()) / 1e6)
      }
    }

    await measure(bench.beginRow('idle'))

    const filled = bench.beginRow('with 50,000 shared values')
    await importValues(50_000, 0)
    await measure(filled)
    if (bench.sizes.isPublished) return

    const emptied = bench.beginRow('after 120,000 were set and deleted')
    await importValues(70_000, 50_000)
    await writer.run('db', 'deltree', phoneBookFamily)
    await reader.untilValues(0)
    await measure(emptied)
  },
}
