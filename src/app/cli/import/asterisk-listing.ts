/** Parses and formats the output of Asterisk's `database show` command (a "listing"). */
import type { DatabaseValue } from '../../api/schemas.ts'
import type { RowHandler } from './row.ts'

const keyColumnWidth = 50
const separatorPattern = /:(?=\s|$)/g
const listingEndPattern = /^\s*(\d+)\s+results\s+found/i

/**
 * Formats values in the layout of Asterisk's `database show`, because administrators' scripts parse
 * this output.
 */
export function formatAsteriskListing(values: readonly DatabaseValue[]): string[] {
  return [
    ...values.map(({ key, value }) => `${`/${key}`.padEnd(keyColumnWidth)}: ${value.padEnd(25)}`),
    `${values.length} results found.`,
  ]
}

export const isListingValueLine = (line: string): boolean => /^\s*\/.*:(\s|$)/.test(line)

/**
 * Whether a line can be the first line of Asterisk's `database show` output. The import skips
 * everything before that first line as a title. A malformed `family/key : value` line, which lacks
 * the leading slash, matches too, so that the import reports an error instead of silently skipping
 * a value.
 */
export const beginsListing = (line: string): boolean =>
  isListingValueLine(line) || /^\s*[^\s/]+\/\S+\s*:\s/.test(line) || listingEndPattern.test(line)

/**
 * Parses the output of one or more `database show` commands. The output may be incomplete, because
 * Asterisk drops lines that are not read within 100 ms. To detect that, the number of values is
 * compared with each "N results found" line. A mismatch in a file is just a warning, because people
 * also delete lines on purpose.
 */
export function readListing(lines: readonly string[], firstLine: number, onRow: RowHandler): void {
  const remedy = 'Asterisk drops lines that wait in a pipe, so write the listing to a file'
  let valueCount = 0

  for (const [index, text] of lines.entries()) {
    const line = firstLine + index
    const [, statedCount] = listingEndPattern.exec(text) ?? []

    if (isListingValueLine(text)) {
      onRow({ line, ...parseValueLine(text.trim()) })
      valueCount += 1
    } else if (statedCount !== undefined) {
      const message = `Asterisk found ${statedCount} results, but the listing has ${valueCount}: ${remedy}`
      if (Number(statedCount) !== valueCount) onRow({ line, message, severity: 'miscounted' })
      valueCount = 0
    } else if (text.trim() !== '' && !text.includes('*CLI>')) {
      const message =
        'this is not a line of "database show": write /family/key : value, or remove it'
      onRow({ line, message })
    }
  }

  if (valueCount > 0) {
    const line = firstLine + lines.findLastIndex(isListingValueLine)
    const message = `the listing ends without "results found", so it may be cut off: ${remedy}`
    onRow({ line, message, severity: 'incomplete' })
  }
}

/**
 * Splits a `/family/key : value` line into key and value. A key can contain colons too, so the
 * preferred separator is the colon at the end of the key column, which Asterisk pads to 50 bytes.
 * The file's original encoding is unknown here, so the colon may come after either 50 characters or
 * 50 UTF-8 bytes.
 */
function parseValueLine(text: string): DatabaseValue {
  const colonOffsets = Array.from(text.matchAll(separatorPattern), ({ index }) => index)
  const endsKeyColumn = (offset: number): boolean =>
    offset === keyColumnWidth ||
    (offset < keyColumnWidth && Buffer.byteLength(text.slice(0, offset)) === keyColumnWidth)
  const separatorOffset = colonOffsets.find(endsKeyColumn) ?? text.search(separatorPattern)

  return {
    key: text.slice(1, separatorOffset).trim(),
    value: text.slice(separatorOffset + 1).trim(),
  }
}
