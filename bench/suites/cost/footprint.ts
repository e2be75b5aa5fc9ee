import { setTimeout as sleep } from 'node:timers/promises'
import { Daemon } from '../../harness/daemon.ts'
import { NamespaceHost } from '../../harness/namespace-host.ts'
import { writePhoneBook } from '../../harness/phone-book.ts'
import { formatCount, type Suite } from '../../harness/suite.ts'
import { now } from '../../harness/time.ts'

/** Until then V8 is still compiling the code that an idle daemon runs. */
const warmUpMs = 150_000
const idleMs = 60_000
const valueCount = 50_000

/** Meant to be run with `--against`. */
export const footprint: Suite = {
  question: 'Does a daemon need more memory or idle CPU time than in another revision?',
  title: `Three daemons rest for ${warmUpMs / 1000} s, and are then measured for ${idleMs / 1000} s. Afterwards one of them imports ${formatCount(valueCount, 'value')}. The peak is that of the largest daemon`,
  network: 'namespaces',
  printsRatios: true,

  async run(bench) {
    const row = bench.beginRow('a daemon')
    const hosts = NamespaceHost.createMany(3)
    await using first = await Daemon.start(bench, hosts[0]!)
    await using second = await Daemon.start(bench, hosts[1]!, first)
    await using third = await Daemon.start(bench, hosts[2]!, first, second)
    const daemons = [first, second, third]
    await sleep(warmUpMs)

    const startedAt = now()
    const cpuMsBefore = daemons.map((daemon) => daemon.cpuMs())
    await sleep(idleMs)
    for (const [index, daemon] of daemons.entries()) {
      const cpuMs = daemon.cpuMs() - cpuMsBefore[index]!
      row.add('resident at rest (MB)', daemon.memory().residentBytes / 1e6)
      row.add('idle: processor (% of a core)', (100 * cpuMs) / (now() - startedAt))
    }

    await first.run('db', 'import', writePhoneBook(first.host.directory, valueCount))
    for (const daemon of daemons) await daemon.untilValues(valueCount)
    const peaks = daemons.map((daemon) => daemon.memory().peakBytes)
    row.add('peak in the import (MB)', Math.max(...peaks) / 1e6)
  },
}
