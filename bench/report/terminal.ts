import { labelOf, type SuiteResult, type RowId } from './result.ts'
import { cellsOf, headerCellsOf, padCells } from './table.ts'

/**
 * Minimum column width, enough for a cell such as "1,600 (1,200 to 1,600)". It is fixed, because
 * rows are printed before the later ones are known.
 */
const cellWidth = 22
const eraseLine = process.stderr.isTTY ? '\r\u001B[K' : ''

/** Prints the progress of a benchmark run, and its result tables row by row. */
export class Terminal {
  #lastHeader = ''

  constructor(
    readonly output: NodeJS.WritableStream,
    readonly stepCount: number,
  ) {}

  print(text: string): void {
    process.stderr.write(eraseLine)
    this.output.write(`${text}\n`)
  }

  printTitle({ suite, title }: SuiteResult): void {
    this.#lastHeader = ''
    this.print(`\n${suite.question}\n${title}.\n`)
  }

  /**
   * Shows which row is being measured. On a terminal this is a status line, which the next output
   * overwrites.
   */
  showProgress(step: number, { name, suite }: SuiteResult, row: RowId): void {
    const { stderr } = process
    const line = `${this.#stepLabel(step)}, ${name}: ${labelOf(row)}`

    if (stderr.isTTY) stderr.write(eraseLine + line.slice(0, stderr.columns - 1))
    else if (suite.plan === undefined) stderr.write(`${line}\n`)
  }

  /**
   * Prints a result row, unless it has no samples. The table header is printed first if it is new
   * or its columns have changed.
   */
  printRow(step: number, result: SuiteResult, id: RowId, labelWidth: number): void {
    const row = result.find(id)
    if (row === undefined) return

    const titles = headerCellsOf(result)
    const widths = [
      this.#stepLabel(this.stepCount).length,
      labelWidth,
      ...titles.slice(1).map(({ length }) => Math.max(length, cellWidth)),
    ]
    const formatLine = (cells: readonly string[]): string =>
      padCells(cells, widths).join('  ').trimEnd()

    const head = formatLine(['', ...titles])
    if (head !== this.#lastHeader) this.print(head)
    this.#lastHeader = head
    this.print(formatLine([this.#stepLabel(step), ...cellsOf(result, row)]))
  }

  #stepLabel(step: number): string {
    return `step ${step} of ${this.stepCount}`
  }
}
