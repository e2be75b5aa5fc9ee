/** Tests what the published tables and their quotations say about the origin of a figure. */
import { describe, expect, test } from 'vitest'
import { tablesFile, withResult } from '../report/publish.ts'
import { quotations } from '../report/quotations.ts'
import { ExperimentResult } from '../report/result.ts'
import { readSection } from '../report/sections.ts'
import { findExperiment } from '../suites.ts'
import { read } from '../../test/support/manual-pages.ts'

/** Returns measurements.md after a run of an experiment in which every cell got the same samples. */
function publish(
  table: string,
  rows: readonly string[],
  measures: readonly string[],
  samples: readonly number[],
): string {
  const result = new ExperimentResult(findExperiment(table), { seed: 1, isQuick: false })
  for (const name of rows) {
    for (const measure of measures) result.add({ name }, measure, samples)
  }
  result.remarks.add('All servers ran Asterisk 99.1.')
  return withResult(read(tablesFile), result, { machine: 'Lampfield 9.9.9', load: 1 })
}

function quote(tables: string, file: string, section: string): string {
  return quotations.find((each) => each.file === file && each.section === section)!.quote(tables)
}

const recoveryColumns = ['Asterisk crashes', 'a restart', 'power loss', 'a partition heals'].map(
  (column) => `${column} (ms)`,
)

const convergenceColumns = [
  'single change',
  'burst',
  'after a partition',
  'after a crash',
  'a node joins',
].map((column) => `${column} (ms)`)

describe('a figure that rests on one sample', () => {
  const cases = [
    {
      table: 'asterisk-recovery',
      rows: ['Lampfield', 'SIP publication'],
      measures: recoveryColumns,
      file: 'README.md',
      section: 'recovery',
      line: /^\| Lampfield .*/m,
    },
    {
      table: 'memory',
      rows: ['idle'],
      measures: ['resident (MB)'],
      file: 'bench/README.md',
      section: 'bench',
      line: /.*an idle daemon.*/,
    },
    {
      table: 'large-clusters',
      rows: ['25 nodes'],
      measures: convergenceColumns,
      file: 'README.md',
      section: 'bench',
      line: /.*25 nodes, emulated.*/,
    },
  ]

  test.for(cases)('says so in the table of $table, and in $file', (each) => {
    const tables = publish(each.table, each.rows, each.measures, [70])

    expect(readSection(tables, each.table)).toMatch(/\| 70 † [^]*^† One sample/m)
    expect(quote(tables, each.file, each.section).match(each.line)?.[0]).toContain('(one sample)')
  })

  test.for(cases)('differs from equal samples in $table, and in $file', (each) => {
    const tables = publish(each.table, each.rows, each.measures, [70, 70])

    expect(readSection(tables, each.table)).not.toContain('†')
    expect(quote(tables, each.file, each.section).match(each.line)?.[0]).not.toContain('sample')
  })
})

describe('the row of res_corosync', () => {
  test('outlasts a run without that module, and keeps its own version of Asterisk', () => {
    const tables = publish(
      'asterisk-recovery',
      ['Lampfield', 'SIP publication'],
      recoveryColumns,
      [70, 70],
    )
    const comparison = quote(tables, 'README.md', 'recovery')

    expect(readSection(tables, 'res_corosync')).toBe(readSection(read(tablesFile), 'res_corosync'))
    expect(comparison).toContain('with Lampfield 9.9.9 and two servers with Asterisk 99.1')
    expect(comparison).toMatch(/^\| res_corosync \(Asterisk (?!99)[\d.]+\) \| (?!70 ms)/m)
  })

  test('is quoted from a run that has that module', () => {
    const rows = ['Lampfield', 'SIP publication', 'res_corosync']
    const tables = publish('asterisk-recovery', rows, recoveryColumns, [70, 70])

    expect(quote(tables, 'README.md', 'recovery')).toMatch(/^\| res_corosync +\| 70 ms +\|/m)
  })
})

test('the README quotes the largest emulated cluster', () => {
  const tables = publish('large-clusters', ['25 nodes', '80 nodes'], convergenceColumns, [70, 70])

  const quotation = quote(tables, 'README.md', 'bench')

  expect(quotation).toMatch(/^\| 80 nodes, emulated \|( 70 ms +\|){5}$/m)
})
