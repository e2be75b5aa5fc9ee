/**
 * Generates the benchmark figures that other documents quote. They are read from the tables in
 * measurements.md, so the documents cannot disagree with those tables.
 */
import { limitMs, partitionMs } from '../suites/asterisk/recovery.ts'
import { readSection } from './sections.ts'
import { formatFigure, formatCapped, type Summary } from './statistics.ts'
import { readSummary } from './table.ts'

/**
 * Thrown when a published table lacks a figure that a document quotes, because it was measured with
 * different sizes or products.
 */
export class MissingFigureError extends Error {}

/** A section of a document, and the function that generates it from the published tables. */
interface Quotation {
  readonly file: string
  readonly section: string
  readonly quote: (tables: string) => string
}

export const quotations: readonly Quotation[] = [
  { file: 'README.md', section: 'bench', quote: formatConvergence },
  { file: 'README.md', section: 'recovery', quote: formatRecovery },
  { file: 'bench/README.md', section: 'bench', quote: formatFindings },
  { file: 'src/manual/limits.md', section: 'bench', quote: formatExtrapolation },
]

const daemon = 'Lampfield daemon'

function formatConvergence(tables: string): string {
  const rows = ['2 nodes', '4 nodes', '8 nodes']
  const columns = ['single change', 'burst', 'after a partition', 'after a crash', 'a node joins']
  const cellsOf = (row: string): string[] =>
    columns.map((column) => describeTime(readFigure(tables, 'real', row, `${column} (ms)`)))

  const table = tableOf(
    ['', ...columns],
    rows.map((row) => [row, ...cellsOf(row)]),
  )
  const cores = readSection(tables, 'real')?.match(/(\d+)\scores,/)?.[1]
  return `Its first table is the time until all nodes agree. These are the medians for ${releaseOf(tables, 'real')}, with one process per node on a machine with ${cores} cores:\n\n${table}`
}

function formatRecovery(tables: string): string {
  const rows = ['Lampfield', 'SIP publication', 'res_corosync']
  const columns = ['Asterisk crashes', 'a restart', 'power loss', 'a partition heals']
  const cellsOf = (row: string): string[] =>
    columns.map((column) => describeTime(readFigure(tables, 'recovery', row, `${column} (ms)`)))

  const table = tableOf(
    [
      '',
      ...columns.map((column) => column.replace('partition', `${partitionMs / 1000} s partition`)),
    ],
    rows.map((row) => [row, ...cellsOf(row)]),
  )
  const version = versionOf(tables, 'recovery', 'Asterisk')
  return `The median time for which a remote lamp stays wrong, on two real servers with Asterisk ${version} and ${releaseOf(tables, 'recovery')}:\n\n${table}`
}

/** Reads the version of a product from the text below a suite's table. */
function versionOf(tables: string, suite: string, product: string): string {
  const section = readSection(tables, suite)?.replaceAll('\n', ' ')
  const version = section?.match(`${product} (\\d[\\d.]*\\d)`)?.[1]
  if (version === undefined) {
    throw new MissingFigureError(`the table of ${suite} lacks the version of ${product}`)
  }
  return version
}

function releaseOf(tables: string, suite: string): string {
  const version = versionOf(tables, suite, 'Lampfield')
  return `Lampfield ${version.replace(/\.0$/, '')}`
}

/**
 * Formats a median recovery time. Adds "at times over 30 s" if some repetitions never recovered,
 * which the median alone would hide.
 */
export function describeTime({ median, high }: Summary): string {
  const overLimit = formatCapped(Infinity, limitMs)
  if (median === Infinity) return overLimit

  const time = median < 1000 ? `${formatFigure(median)} ms` : `${formatFigure(median / 1000)} s`
  return high === Infinity ? `${time}, at times ${overLimit}` : time
}

function formatFindings(tables: string): string {
  const change = columnReader(tables, 'headline', 'single change (ms)')
  const memory = columnReader(tables, 'memory', 'resident (MB)')
  const nodeVersion = readSection(tables, 'memory')?.match(/Node\sv(\d+)/)?.[1]
  const dropped = columnReader(tables, 'headline', 'silent host detected (ms)')
  const found = columnReader(tables, 'discovery', 'it has found all others (ms)')
  const received = columnReader(tables, 'convergence', 'received by each node (kB)')
  const idle = columnReader(tables, 'versus', 'idle: processor (% of a core)')
  const rate = columnReader(tables, 'versus', '20,000 at once (changes/s)')

  return [
    `- [Convergence](measurements.md#convergence): three daemons converge ${change(daemon)} ms after a change, and corosync after ${change('corosync')} ms.`,
    `- [Failure detection](measurements.md#convergence): the states of a silent host are dropped after ${dropped(daemon)} ms. corosync reports it after ${dropped('corosync')} ms.`,
    `- [Discovery](measurements.md#discovery): a node has found 7 others by mDNS ${found('8 nodes')} ms after its start.`,
    `- [Traffic](measurements.md#traffic): when all nodes write at once, each receives ${received('10 nodes')} kB among 10 simulated nodes, and ${received('100 nodes')} kB among 100.`,
    `- [Idle CPU](measurements.md#compared-with-other-products): one of three daemons uses ${idle(daemon)} % of a core, corosync ${idle('corosync')} %, and Serf ${idle('Serf')} %.`,
    `- [Memory](measurements.md#memory): an idle daemon uses ${memory('idle')} MB with Node.js ${nodeVersion}.`,
    `- [Throughput](measurements.md#compared-with-other-products): the library replicates ${rate('Lampfield')} changes a second. corosync delivers ${rate('corosync')}, or ${rate('corosync, many changes in a message')} with batching.`,
  ].join('\n')
}

/**
 * Builds a table that extrapolates the measured costs of one node to larger clusters. These costs
 * grow linearly with the number of nodes in a full mesh, which Lampfield uses for up to 200 nodes.
 */
function formatExtrapolation(tables: string): string {
  const measured = (suite: string, row: string, measure: string): number =>
    readFigure(tables, suite, row, measure).median

  const pairMs = measured('connection', 'each later one', 'processor time at both ends (ms)')
  const changeMicroseconds = measured('scale', '16 nodes', 'processor for a change (µs)')
  const changeBytes = measured('scale', '16 nodes', 'sent for a change (bytes)')

  const costsPerMember = {
    'CPU for one change a second on every server (% of a core)': (100 * changeMicroseconds) / 1e6,
    'traffic for these changes (Mbit/s)': (8 * changeBytes) / 1e6,
    'CPU time for the handshakes after a start (s)': pairMs / 2 / 1000,
  }
  const sizes = [50, 100, 200]
  return tableOf(
    ['cost of one node, extrapolated', ...sizes.map((nodes) => `${formatFigure(nodes)} nodes`)],
    Object.entries(costsPerMember).map(([name, cost]) => [
      name,
      ...sizes.map((nodes) => formatFigure(nodes * cost)),
    ]),
  )
}

function tableOf(head: readonly string[], body: readonly (readonly string[])[]): string {
  const lines = [head, head.map(() => '---'), ...body]
  return lines.map((cells) => `| ${cells.join(' | ')} |`).join('\n')
}

/** Returns a function that looks up a row's formatted median in one column of a published table. */
function columnReader(tables: string, suite: string, measure: string): (row: string) => string {
  return (row) => formatFigure(readFigure(tables, suite, row, measure).median)
}

function readFigure(tables: string, suite: string, row: string, measure: string): Summary {
  const figure = readSummary(readSection(tables, suite) ?? '', row, measure)
  if (figure === undefined) {
    throw new MissingFigureError(`the table of ${suite} lacks "${measure}" for "${row}"`)
  }
  return figure
}
