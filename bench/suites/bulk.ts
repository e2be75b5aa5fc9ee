/** Whether the cost of the bulk commands grows in proportion to the number of values. */
import { Daemon } from '../harness/daemon.ts'
import { NamespaceHost } from '../harness/namespace-host.ts'
import { phoneBookFamily, writePhoneBook } from '../harness/phone-book.ts'
import { counted, type Bench, type Suite } from '../harness/suite.ts'

const few = 5000
const many = 10 * few

interface Cost {
  readonly cpuMs: number
  readonly peakBytes: number
}

export const bulk: Suite = {
  title:
    'The processor time of a new daemon that imports shared values, exports them, replaces half of them and deletes all, while a second daemon replicates them',
  network: 'namespaces',

  async run(bench) {
    const costsOfFew = await runCommands(bench, few)
    const costsOfMany = await runCommands(bench, many)

    for (const [command, small] of costsOfFew) {
      const large = costsOfMany.get(command)!
      const row = bench.begin(command)
      row.add(`${counted(few, 'value')} (s)`, small.cpuMs / 1000)
      row.add(`${counted(many, 'value')} (s)`, large.cpuMs / 1000)
      row.add('ratio', large.cpuMs / small.cpuMs)
      row.add('peak resident memory so far (MB)', large.peakBytes / 1e6)
    }
  },
}

async function runCommands(bench: Bench, values: number): Promise<Map<string, Cost>> {
  const hosts = NamespaceHost.several(2)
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
  await measure('db import', [writePhoneBook(directory, values)], values)
  await measure('db show --json', [], values)

  const halfNew = writePhoneBook(directory, values, values / 2)
  await measure('db import --replace', [halfNew, phoneBookFamily], values)
  await measure('db deltree', [phoneBookFamily], 0)
  return costs
}
