import { Daemon } from '../../harness/daemon.ts'
import { NamespaceHost } from '../../harness/namespace-host.ts'
import { phoneBookFamily, writePhoneBook } from '../../harness/phone-book.ts'
import { formatCount, type Bench, type Suite } from '../../harness/suite.ts'

const smallCount = 5000
const largeCount = 10 * smallCount

interface Cost {
  readonly cpuMs: number
  readonly peakBytes: number
}

export const bulk: Suite = {
  question: 'Does the cost of the bulk db commands grow linearly with the number of values?',
  title:
    'The processor time of a new daemon that imports shared values, exports them, replaces half of them and deletes all, while a second daemon replicates them',
  network: 'namespaces',

  async run(bench) {
    const smallCosts = await runCommands(bench, smallCount)
    const largeCosts = await runCommands(bench, largeCount)

    for (const [command, small] of smallCosts) {
      const large = largeCosts.get(command)!
      const row = bench.beginRow(command)
      row.add(`${formatCount(smallCount, 'value')} (s)`, small.cpuMs / 1000)
      row.add(`${formatCount(largeCount, 'value')} (s)`, large.cpuMs / 1000)
      row.add('ratio', large.cpuMs / small.cpuMs)
      row.add('peak resident memory so far (MB)', large.peakBytes / 1e6)
    }
  },
}

async function runCommands(bench: Bench, valueCount: number): Promise<Map<string, Cost>> {
  const hosts = NamespaceHost.createMany(2)
  await using writer = await Daemon.start(bench, hosts[0]!)
  await using reader = await Daemon.start(bench, hosts[1]!, writer)
  const costs = new Map<string, Cost>()

  async function measure(command: string, args: string[], valuesAfter: number): Promise<void> {
    const cpuMsBefore = writer.cpuMs()
    await writer.run(...command.split(' '), ...args)
    await reader.untilValues(valuesAfter)
    costs.set(command, {
      cpuMs: writer.cpuMs() - cpuMsBefore,
      peakBytes: writer.memory().peakBytes,
    })
  }

  const { directory } = writer.host
  await measure('db import', [writePhoneBook(directory, valueCount)], valueCount)
  await measure('db show --json', [], valueCount)

  const halfNew = writePhoneBook(directory, valueCount, valueCount / 2)
  await measure('db import --replace', [halfNew, phoneBookFamily], valueCount)
  await measure('db deltree', [phoneBookFamily], 0)
  return costs
}
