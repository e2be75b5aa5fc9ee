/** Renders the results of a benchmark run as one self-contained HTML file without scripts. */
import { renderPlot } from './plots.ts'
import type { ExperimentResult } from './result.ts'
import { cellLegend, cellsOf, headerCellsOf } from './table.ts'

const legend = `${cellLegend} A plot has a dot for the median, and a bar for the spread.`

interface PageHeader {
  readonly summary: readonly string[]
  /** The machine and its load. */
  readonly machine: string
}

export function renderHtmlPage(
  results: readonly ExperimentResult[],
  { summary, machine }: PageHeader,
): string {
  return `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<title>Lampfield bench</title>
<style>
:root { color-scheme: light dark; font-family: sans-serif; line-height: 1.4 }
body { max-width: 60rem; margin: 2rem auto; padding: 0 1rem }
table { border-collapse: collapse; margin-bottom: 1rem; font-size: 0.85rem }
th, td { padding: 0.2rem 1.2rem 0.2rem 0; border-bottom: 1px solid #8884; text-align: left; white-space: nowrap }
figure { margin: 0 }
figure > svg { max-width: 100%; height: auto }
</style>
<h1>Lampfield bench</h1>
${[...summary, `${machine}.`, legend].map((line) => element('p', line)).join('\n')}
${results.map(renderSection).join('\n')}
</html>
`
}

function renderSection(result: ExperimentResult): string {
  const figures = result.isEmpty
    ? []
    : [renderTable(result), `<figure>${renderPlot(result)}</figure>`]
  return [
    element('h2', result.experiment.question),
    element('p', `Suite ${result.experiment.suite}. ${result.title}.`),
    ...figures,
    ...result.footnotes.map((message) => element('p', message)),
  ].join('\n')
}

function renderTable(result: ExperimentResult): string {
  const head = renderRow('th', headerCellsOf(result))
  const body = result.rows.map((row) => renderRow('td', cellsOf(result, row)))
  return ['<table>', head, ...body, '</table>'].join('\n')
}

function renderRow(tag: 'th' | 'td', cells: readonly string[]): string {
  return `<tr>${cells.map((cell) => element(tag, cell)).join('')}</tr>`
}

/**
 * Renders an HTML element with escaped content. Labels can contain user input, such as the
 * directory given to `--against`.
 */
function element(tag: string, content: string): string {
  const escaped = content.replaceAll(/[&<>"]/g, (character) => `&#${character.charCodeAt(0)};`)
  return `<${tag}>${escaped}</${tag}>`
}
