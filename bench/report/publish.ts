/** Implements `--readme`, which writes benchmark results into the repository's Markdown files. */
import { execFileSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { renderPlot } from './plots.ts'
import { MissingFigureError, quotations } from './quotations.ts'
import type { ExperimentResult } from './result.ts'
import { withSection } from './sections.ts'
import { formatFigure, oneSampleNote } from './statistics.ts'
import { renderMarkdownTable } from './table.ts'

export const tablesFile = 'bench/measurements.md'

export interface RunConditions {
  /** The CPU, the versions of Node.js and Lampfield, and the git revision. */
  readonly machine: string
  readonly load: number
}

/**
 * Writes an experiment's table into measurements.md, and updates the documents that quote figures from
 * it. Returns a warning for each document that could not be updated.
 */
export function publish(result: ExperimentResult, conditions: RunConditions): string[] {
  if (result.experiment.hasPublishedPlot === true) {
    writeFileSync(`bench/plots/${result.name}.svg`, renderPlot(result))
  }

  const tables = withResult(readFileSync(tablesFile, 'utf8'), result, conditions)
  writeFileSync(tablesFile, tables)

  const warnings: string[] = []
  for (const { file, section, quote } of quotations) {
    try {
      writeFileSync(file, withSection(readFileSync(file, 'utf8'), section, [quote(tables)]))
    } catch (error) {
      if (!(error instanceof MissingFigureError)) throw error
      warnings.push(`${file} is not updated, because ${error.message}.`)
    }
  }

  execFileSync('npx', ['oxfmt', tablesFile, ...new Set(quotations.map(({ file }) => file))])
  return warnings
}

export function withResult(
  page: string,
  result: ExperimentResult,
  { machine, load }: RunConditions,
): string {
  const { name, title } = result
  const { suite, network, hasPublishedPlot = false } = result.experiment
  const conditions = network === 'simulated' ? machine : `${machine}, load ${formatFigure(load)}`
  const plot = hasPublishedPlot ? [`![Plot of the suite ${suite}](plots/${name}.svg)`] : []

  return withSection(page, name, [
    `${title}.`,
    renderMarkdownTable(result),
    `Suite \`${suite}\`: ${conditions}.`,
    ...plot,
    ...(result.hasOneSample ? [oneSampleNote] : []),
    ...result.footnotes,
  ])
}
