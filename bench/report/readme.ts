/** Publishes the figures of a suite in bench/README.md, and the headline in README.md. */
import { execFileSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { format, leftOutOf, plotOf, quantile, tableOf, type Result } from './report.ts'

export interface Conditions {
  /** The machine and the revision. */
  readonly machine: string
  readonly load: number
}

/** The first mark of a table keeps its machine and revision: `<!-- real: 2 cores, ... -->`. */
const tableMarks = /<!-- ([\w-]+): (.+) -->/g

export function writeReadme(result: Result, conditions: Conditions): void {
  if (hasPlot(result)) writeFileSync(`bench/plots/${result.name}.svg`, plotOf(result))
  edit('bench/README.md', (page) => withResult(page, result, conditions))

  const hasHeadline = result.name === 'versus' && result.figures.get(silence)?.has('Lampfield')
  if (hasHeadline) edit('README.md', (page) => withSection(page, 'bench', [headlineOf(result)]))

  execFileSync('npx', ['oxfmt', 'README.md', 'bench/README.md'])
}

/** Replaces the table of a suite, and says anew where the tables of the page were measured. */
export function withResult(page: string, result: Result, { machine, load }: Conditions): string {
  const { name, title, network } = result
  const caption = result.plot === undefined ? 'The same figures with all samples' : 'Over time'
  const plot = hasPlot(result) ? [`![${caption}](plots/${name}.svg)`] : []
  const source = network === 'simulated' ? `\`${name}\`` : `\`${name}\`, load ${format(load)}`
  const paragraphs = [`${title} (${source}).`, tableOf(result), ...plot, ...leftOutOf(result)]

  const withTable = withSection(page, name, paragraphs, `${name}: ${machine}`)
  return withSection(withTable, 'machine', [machinesOf(withTable)])
}

const hasPlot = ({ name, isCurve, plot }: Result): boolean =>
  isCurve || plot !== undefined || name === 'versus'

function machinesOf(page: string): string {
  const tables = [...page.matchAll(tableMarks)].map(([, suite, machine]) => ({ suite, machine }))
  const machines = [...new Set(tables.map(({ machine }) => machine))]
  if (machines.length === 1) return `All tables: ${machines[0]}.`

  const lines = machines.map((machine) => {
    const suites = tables.filter((table) => table.machine === machine)
    return `- ${machine}: ${suites.map(({ suite }) => `\`${suite}\``).join(', ')}.`
  })
  return lines.join('\n')
}

const silence = 'silent host noticed (ms)'

function headlineOf({ figures }: Result): string {
  const median = (measure: string): number => quantile(figures.get(measure)!.get('Lampfield')!, 0.5)
  return (
    `With three nodes of the library on one machine, a change reaches all in ${format(median('single change (ms)'))} ms, ` +
    `a burst runs at ${format(median('changes per second, 20,000 at once'))} changes a second,\n` +
    `and a silent server is dropped after ${format(median(silence) / 1000)} s.`
  )
}

function withSection(
  page: string,
  name: string,
  paragraphs: readonly string[],
  mark = name,
): string {
  const section = new RegExp(`<!-- ${name}(: .+)? -->\\n[^]*<!-- /${name} -->`)
  if (!section.test(page)) throw new Error(`the page has no section <!-- ${name} -->`)
  return page.replace(section, () =>
    [`<!-- ${mark} -->`, ...paragraphs, `<!-- /${name} -->`].join('\n\n'),
  )
}

function edit(file: string, change: (page: string) => string): void {
  writeFileSync(file, change(readFileSync(file, 'utf8')))
}
