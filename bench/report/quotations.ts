/** The figures that other pages quote. They are read from the published tables, and so agree. */
import { readSection } from './sections.ts'
import { format } from './statistics.ts'
import { readMedian } from './table.ts'

/** A table was published with other sizes or products than a quotation needs. */
export class MissingFigureError extends Error {}

/** The content of the section `<!-- bench -->` of each page. */
export const quotations: Readonly<Record<string, (tables: string) => string>> = {
  'README.md': headlineOf,
  'bench/README.md': findingsOf,
  'src/manual/limits.md': extrapolationOf,
}

function headlineOf(tables: string): string {
  const rate = columnOf(tables, 'headline', '20,000 at once (changes/s)')
  const latency = columnOf(tables, 'headline', 'single change (ms)')
  const memory = columnOf(tables, 'memory', 'resident (MB)')
  const nodeVersion = readSection(tables, 'memory')?.match(/Node\sv(\d+)/)?.[1]

  return [
    `Three daemons on one machine replicate ${rate('Lampfield daemon')} changes a second`,
    `(the library ${rate('Lampfield')}, corosync ${rate('corosync')}),`,
    `and a single change in ${latency('Lampfield daemon')} ms (corosync ${latency('corosync')} ms).`,
    `An idle daemon takes ${memory('idle')} MB with Node.js ${nodeVersion}.`,
  ].join(' ')
}

function findingsOf(tables: string): string {
  const single = columnOf(tables, 'real', 'single change (ms)')
  const healing = columnOf(tables, 'real', 'after a partition (ms)')
  const found = columnOf(tables, 'discovery', 'it has found all others (ms)')
  const received = columnOf(tables, 'convergence', 'received by each node (kB)')
  const dropped = columnOf(tables, 'death', 'states dropped (ms)')
  const rate = columnOf(tables, 'headline', '20,000 at once (changes/s)')
  const memory = columnOf(tables, 'memory', 'resident (MB)')

  return [
    `- [Convergence](measurements.md#convergence-of-real-nodes): a change takes ${single('2 nodes')} ms with 2 real nodes, and ${single('8 nodes')} ms with 8 that share the same cores. After a network partition they converge in ${healing('2 nodes')} and ${healing('8 nodes')} ms.`,
    `- [Discovery](measurements.md#discovery): a node has found 7 others by mDNS ${found('8 nodes')} ms after its start.`,
    `- [Traffic](measurements.md#by-the-number-of-nodes): when all nodes write at once, each receives ${received('10 nodes')} kB among 10 simulated nodes, and ${received('100 nodes')} kB among 100.`,
    `- [Failure detection](measurements.md#failure-detection): the states of a crashed node are dropped after ${dropped('process killed')} ms, and those of a silent host after ${dropped('network cable pulled')} ms.`,
    `- [Throughput](measurements.md#beside-corosync): the daemon replicates ${rate('Lampfield daemon')} changes a second, the library ${rate('Lampfield')}, and corosync ${rate('corosync')}.`,
    `- [Memory](measurements.md#memory): the daemon takes ${memory('idle')} MB when idle, and ${memory('with 50,000 shared values')} MB with 50,000 shared values.`,
  ].join('\n')
}

/** Each cost of a node is taken to grow in proportion to the number of nodes. */
function extrapolationOf(tables: string): string {
  const measured = (suite: string, row: string, measure: string): number =>
    Number(columnOf(tables, suite, measure)(row).replaceAll(',', ''))

  const pairMs = measured('connection', 'each later one', 'processor time at both ends (ms)')
  const idlePercent = measured('scale', '30 nodes', 'idle: processor (% of a core)')
  const changeMicroseconds = measured('cost', '64 nodes', 'processor for a change (µs)')
  const changeBytes = measured('cost', '64 nodes', 'sent for a change (bytes)')
  const changesPerSecond = 5

  const costsPerMember = {
    'processor for heartbeats (% of a core)': idlePercent / 30,
    [`processor for ${changesPerSecond} changes a second on every server (% of a core)`]:
      (100 * changesPerSecond * changeMicroseconds) / 1e6,
    'traffic for these changes (Mbit/s)': (8 * changesPerSecond * changeBytes) / 1e6,
    'processor time for the handshakes after a start (s)': pairMs / 2 / 1000,
  }
  const sizes = [200, 300, 500, 1000]
  const lines = [
    ['cost of one node, extrapolated', ...sizes.map((nodes) => `${format(nodes)} nodes`)],
    ['---', ...sizes.map(() => '---')],
    ...Object.entries(costsPerMember).map(([name, cost]) => [
      name,
      ...sizes.map((nodes) => format(nodes * cost)),
    ]),
  ]
  return lines.map((cells) => `| ${cells.join(' | ')} |`).join('\n')
}

/** Returns a function that gives the median of a row. */
function columnOf(tables: string, suite: string, measure: string): (row: string) => string {
  return (row) => {
    const median = readMedian(readSection(tables, suite) ?? '', row, measure)
    if (median === undefined) {
      throw new MissingFigureError(`the table of ${suite} lacks "${measure}" for "${row}"`)
    }
    return median
  }
}
