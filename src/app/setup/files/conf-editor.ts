/**
 * Edits the text of lampfield.conf, for `lampfield asterisk setup` and `lampfield join`. It reads
 * the text with the daemon's parser, so that no edit lands in a block comment or changes its extent.
 */
import {
  parseConf,
  splitConfLines,
  type ConfEntry,
  type ConfLine,
} from '../../daemon/configuration/conf-file.ts'

export const findEntries = (text: string, section: string): ConfEntry[] =>
  parseConf('', text, []).filter((entry) => entry.section === section)

export const formatSetting = (key: string, value: string): string =>
  `${key} = ${value.replaceAll(';', '\\;')}`

/**
 * Returns the text with `addedLines` directly below the header of `section`. If there is no such
 * header, the lines of `newHeader` begin a new section. Removing the new lines restores the text
 * exactly.
 */
export function withLinesInSection(
  text: string,
  section: string,
  addedLines: readonly string[],
  newHeader: readonly string[],
): string {
  const lines = splitConfLines(text)
  const insertAt = (index: number, newLines: readonly string[]): string =>
    text
      .split('\n')
      .toSpliced(index, 0, ...newLines)
      .join('\n')

  const headerIndex = lines.findIndex((line) => line.header === section && !line.endsInComment)
  if (headerIndex >= 0) return insertAt(headerIndex + 1, addedLines)

  // A block comment that is never closed would swallow a section at the end of the file.
  const lastLine = lines.at(-1)!
  const endIndex = lastLine.text === '' ? lines.length - 1 : lines.length
  return insertAt(lastLine.endsInComment ? 0 : endIndex, [...newHeader, ...addedLines])
}

/**
 * Returns the text with `key` set to `values`, one line for each. Existing lines with other values
 * are commented out.
 */
export function withSetting(
  text: string,
  section: string,
  key: string,
  values: readonly string[],
): string {
  const entries = findEntries(text, section).filter((entry) => entry.key === key)
  const obsoleteLineNumbers = new Set(
    entries.filter(({ value }) => !values.includes(value)).map(({ line }) => line),
  )
  const remainingText = splitConfLines(text)
    .map((line, index) => (obsoleteLineNumbers.has(index + 1) ? commentOut(line) : line.text))
    .join('\n')

  const addedLines = values
    .filter((value) => !entries.some((entry) => entry.value === value))
    .map((value) => formatSetting(key, value))
  if (addedLines.length === 0) return remainingText

  if (remainingText.trim() === '') return [`[${section}]`, ...addedLines, ''].join('\n')
  const terminatedText = remainingText.endsWith('\n') ? remainingText : `${remainingText}\n`
  return withLinesInSection(terminatedText, section, addedLines, ['', `[${section}]`])
}

/** Comments out a line. A block comment that ends or begins on the line still does so. */
function commentOut({ text, startsInComment, endsInComment }: ConfLine): string {
  const settingOffset = startsInComment ? text.indexOf('--;') + '--;'.length : 0
  const commented = `${text.slice(0, settingOffset)}; ${text.slice(settingOffset)}`
  return endsInComment ? `${commented}\n;--` : commented
}
