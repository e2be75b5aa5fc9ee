/** The figures that other pages quote. They are read from the published tables, and so agree. */
import { readSection } from './sections.ts'
import { format, type Summary } from './statistics.ts'
import { readSummary } from './table.ts'

/** A table was published with other sizes or products than a quotation needs. */
export class MissingFigureError extends Error {}

/** The content of the section `<!-- bench -->` of each page. */
export const quotations: Readonly<Record<string, (tables: string) => string>> = {
  'README.md': headlineOf,
  'bench/README.md': findingsOf,
  'src/manual/limits.md': extrapolationOf,
}

const daemon = 'Lampfield daemon'

function headlineOf(tables: string): string {
  const change = (row: string): Summary => figureOf(tables, 'headline', row, 'single change (ms)')
  const healing = columnOf(tables, 'headline', 'after a partition (ms)')
  const crash = columnOf(tables, 'headline', 'after a crash (ms)')
  const lamp = columnOf(tables, 'asterisk', 'single change (ms)')
  const memory = columnOf(tables, 'memory', 'resident (MB)')
  const nodeVersion = readSection(tables, 'memory')?.match(/Node\sv(\d+)/)?.[1]

  return [
    `Three daemons on one machine converge ${format(change(daemon).median)} ms after a change`,
    `(${compareTimes(change(daemon), change('corosync'))} corosync, at ${format(change('corosync').median)} ms),`,
    `${healing(daemon)} ms after a network partition heals, and ${crash(daemon)} ms after a crash.`,
    `A BLF state takes ${lamp('through Lampfield')} ms from one Asterisk to another,`,
    `against ${lamp('Asterisk directly')} ms by direct SIP publication.`,
    `An idle daemon uses ${memory('idle')} MB with Node.js ${nodeVersion}.`,
  ].join(' ')
}

/** Times whose spreads overlap can change places in the next run. */
export function compareTimes(own: Summary, other: Summary): string {
  if (own.high < other.low) return 'faster than'
  if (own.low > other.high) return 'slower than'
  return 'about as fast as'
}

function findingsOf(tables: string): string {
  const dropped = columnOf(tables, 'headline', 'silent host detected (ms)')
  const found = columnOf(tables, 'discovery', 'it has found all others (ms)')
  const received = columnOf(tables, 'convergence', 'received by each node (kB)')
  const idle = columnOf(tables, 'versus', 'idle: processor (% of a core)')
  const rate = columnOf(tables, 'versus', '20,000 at once (changes/s)')

  return [
    `- [Failure detection](measurements.md#convergence): the states of a silent host are dropped after ${dropped(daemon)} ms. corosync reports it after ${dropped('corosync')} ms.`,
    `- [Discovery](measurements.md#discovery): a node has found 7 others by mDNS ${found('8 nodes')} ms after its start.`,
    `- [Traffic](measurements.md#traffic): when all nodes write at once, each receives ${received('10 nodes')} kB among 10 simulated nodes, and ${received('100 nodes')} kB among 100.`,
    `- [Idle CPU](measurements.md#compared-with-other-products): one of three daemons uses ${idle(daemon)} % of a core, corosync ${idle('corosync')} %, and Serf ${idle('Serf')} %.`,
    `- [Throughput](measurements.md#compared-with-other-products): the library replicates ${rate('Lampfield')} changes a second. corosync delivers ${rate('corosync')}, or ${rate('corosync, many changes in a message')} with batching.`,
  ].join('\n')
}

/** In a full mesh, these costs grow with the number of nodes. The mesh is full up to 200 nodes. */
function extrapolationOf(tables: string): string {
  const measured = (suite: string, row: string, measure: string): number =>
    figureOf(tables, suite, row, measure).median

  const pairMs = measured('connection', 'each later one', 'processor time at both ends (ms)')
  const changeMicroseconds = measured('scale', '16 nodes', 'processor for a change (µs)')
  const changeBytes = measured('scale', '16 nodes', 'sent for a change (bytes)')

  const costsPerMember = {
    'CPU for one change a second on every server (% of a core)': (100 * changeMicroseconds) / 1e6,
    'traffic for these changes (Mbit/s)': (8 * changeBytes) / 1e6,
    'CPU time for the handshakes after a start (s)': pairMs / 2 / 1000,
  }
  const sizes = [50, 100, 200]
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
  return (row) => format(figureOf(tables, suite, row, measure).median)
}

function figureOf(tables: string, suite: string, row: string, measure: string): Summary {
  const figure = readSummary(readSection(tables, suite) ?? '', row, measure)
  if (figure === undefined) {
    throw new MissingFigureError(`the table of ${suite} lacks "${measure}" for "${row}"`)
  }
  return figure
}
