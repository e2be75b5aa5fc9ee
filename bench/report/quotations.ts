/**
 * Generates the benchmark figures that other documents quote. They are read from the tables in
 * measurements.md, so the documents cannot disagree with those tables.
 */
import { markdownTable } from 'markdown-table'
import { limitMs, partitionMs } from '../suites/asterisk/recovery.ts'
import { readSection } from './sections.ts'
import { formatFigure, formatCapped } from './statistics.ts'
import { readSummary, type TableCell } from './table.ts'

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
]

const daemon = 'Lampfield daemon'

function formatConvergence(tables: string): string {
  const columns = ['single change', 'burst', 'after a partition', 'after a crash', 'a node joins']
  const cellsOf = (table: string, row: string): string[] =>
    columns.map((column) => describeTime(readFigure(tables, table, row, `${column} (ms)`)))

  const realRows = ['2 nodes', '4 nodes', '8 nodes'].map((row) => [
    row,
    ...cellsOf('cluster-size', row),
  ])
  const largest = emulatedRowsOf(tables).at(-1)!
  const emulatedRow = [`${largest}, emulated`, ...cellsOf('large-clusters', largest)]
  const cores = readSection(tables, 'cluster-size')?.match(/(\d+)\scores,/)?.[1]

  return [
    `Its first table is the time until all nodes agree. These are the medians for ${releaseOf(tables, 'cluster-size')}, with one process per node on a machine with ${cores} cores:`,
    markdownTable([['', ...columns], ...realRows, emulatedRow]),
  ].join('\n\n')
}

function formatRecovery(tables: string): string {
  const columns = ['Asterisk crashes', 'a restart', 'power loss', 'a partition heals']
  const cellsOf = (section: string, row: string): string[] =>
    columns.map((column) => describeTime(readFigure(tables, section, row, `${column} (ms)`)))

  // Few builds of Asterisk have res_corosync, so its row is usually from a run on another Asterisk.
  const corosyncRow = readSection(tables, 'asterisk-recovery')?.includes('| res_corosync ')
    ? ['res_corosync', ...cellsOf('asterisk-recovery', 'res_corosync')]
    : [
        `res_corosync (Asterisk ${versionOf(tables, 'res_corosync', 'Asterisk')})`,
        ...cellsOf('res_corosync', 'res_corosync'),
      ]
  const rows = ['Lampfield', 'SIP publication'].map((row) => [
    row,
    ...cellsOf('asterisk-recovery', row),
  ])

  const titles = columns.map((column) =>
    column.replace('partition', `${partitionMs / 1000} s partition`),
  )
  const table = markdownTable([['', ...titles], ...rows, corosyncRow])
  const version = versionOf(tables, 'asterisk-recovery', 'Asterisk')
  return `The median time for which a remote lamp stays wrong, with ${releaseOf(tables, 'asterisk-recovery')} and two servers with Asterisk ${version}, in network namespaces of one machine:\n\n${table}`
}

/** Reads the version of a product from the text below a table. */
function versionOf(tables: string, table: string, product: string): string {
  const section = readSection(tables, table)?.replaceAll('\n', ' ')
  const version = section?.match(`${product} (\\d[\\d.]*\\d)`)?.[1]
  if (version === undefined) {
    throw new MissingFigureError(`the table of ${table} lacks the version of ${product}`)
  }
  return version
}

function releaseOf(tables: string, table: string): string {
  const version = versionOf(tables, table, 'Lampfield')
  return `Lampfield ${version.replace(/\.0$/, '')}`
}

/**
 * Formats a median recovery time. Adds "at times over 30 s" if some repetitions never recovered,
 * which the median alone would hide.
 */
export function describeTime(cell: TableCell): string {
  const { median, high } = cell
  const overLimit = formatCapped(Infinity, limitMs)
  if (median === Infinity) return withSampleNote(overLimit, cell)

  const time = median < 1000 ? `${formatFigure(median)} ms` : `${formatFigure(median / 1000)} s`
  return high === Infinity ? `${time}, at times ${overLimit}` : withSampleNote(time, cell)
}

/** Every quoted figure passes through here, so that none hides that it rests on one sample. */
function withSampleNote(text: string, { isOneSample }: TableCell): string {
  return isOneSample === true ? `${text} (one sample)` : text
}

function formatFindings(tables: string): string {
  const change = columnReader(tables, 'failures', 'single change (ms)', 'ms')
  const memory = columnReader(tables, 'memory', 'resident (MB)', 'MB')
  const nodeVersion = readSection(tables, 'memory')?.match(/Node\sv(\d+)/)?.[1]
  const dropped = columnReader(tables, 'failures', 'silent host detected (ms)', 'ms')
  const found = columnReader(tables, 'discovery', 'it has found all others (ms)', 'ms')
  const received = columnReader(tables, 'convergence', 'received by each node (kB)', 'kB')
  const idle = columnReader(tables, 'alternatives', 'idle: processor (% of a core)', '%')
  const rate = columnReader(tables, 'alternatives', '20,000 at once (changes/s)')

  return [
    `- [Convergence](measurements.md#convergence): three daemons converge ${change(daemon)} after a change, and corosync after ${change('corosync')}.`,
    `- [Failure detection](measurements.md#convergence): the states of a silent host are dropped after ${dropped(daemon)}. corosync reports it after ${dropped('corosync')}.`,
    `- [Discovery](measurements.md#discovery): a node has found 7 others by mDNS ${found('8 nodes')} after its start.`,
    `- [Traffic](measurements.md#traffic): when all nodes write at once, each receives ${received('10 nodes')} among 10 simulated nodes, and ${received('100 nodes')} among 100.`,
    `- [Idle CPU](measurements.md#compared-with-other-products): one of three daemons uses ${idle(daemon)} of a core, corosync ${idle('corosync')}, and Serf ${idle('Serf')}.`,
    `- [Memory](measurements.md#memory): an idle daemon uses ${memory('idle')} with Node.js ${nodeVersion}.`,
    `- [Throughput](measurements.md#compared-with-other-products): the library replicates ${rate('Lampfield')} changes a second. corosync delivers ${rate('corosync')}, or ${rate('corosync, many changes in a message')} with batching.`,
  ].join('\n')
}

/** Returns the rows of `large-clusters` whose emulation has got as far as its last column. */
function emulatedRowsOf(tables: string): string[] {
  const section = readSection(tables, 'large-clusters') ?? ''
  const rows = section.match(/(?<=^\| )\d+ nodes(?= +\|)/gm) ?? []
  const complete = rows.filter((row) => readSummary(section, row, 'a node joins (ms)'))
  if (complete.length === 0) {
    throw new MissingFigureError('the table of large-clusters has no complete row')
  }
  return complete.toSorted((a, b) => Number.parseInt(a) - Number.parseInt(b))
}

/** Returns a function that looks up a row's formatted median in one column of a published table. */
function columnReader(
  tables: string,
  table: string,
  measure: string,
  unit = '',
): (row: string) => string {
  return (row) => {
    const cell = readFigure(tables, table, row, measure)
    return withSampleNote(`${formatFigure(cell.median)} ${unit}`.trimEnd(), cell)
  }
}

function readFigure(tables: string, table: string, row: string, measure: string): TableCell {
  const figure = readSummary(readSection(tables, table) ?? '', row, measure)
  if (figure === undefined) {
    throw new MissingFigureError(`the table of ${table} lacks "${measure}" for "${row}"`)
  }
  return figure
}
