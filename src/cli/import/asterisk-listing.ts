/** Reads and writes the listing of Asterisk's `database show`. */
import type { DatabaseValue } from '../../api/schemas.ts'
import type { RowHandler } from './row.ts'

const keyColumnWidth = 50
const separatorPattern = /:(?=\s|$)/g
const listingEndPattern = /^\s*(\d+)\s+results\s+found/i

/** The lines of Asterisk's `database show`, which scripts of administrators read. */
export function formatAsteriskListing(values: readonly DatabaseValue[]): string[] {
  return [
    ...values.map(({ key, value }) => `${`/${key}`.padEnd(keyColumnWidth)}: ${value.padEnd(25)}`),
    `${values.length} results found.`,
  ]
}

export const isListingValueLine = (line: string): boolean => /^\s*\/.*:(\s|$)/.test(line)

/** A first value that has lost its slash begins a listing too, so it is not skipped as a title. */
export const beginsListing = (line: string): boolean =>
  isListingValueLine(line) || /^\s*[^\s/]+\/\S+\s*:\s/.test(line) || listingEndPattern.test(line)

/**
 * Reads one listing or several. Asterisk drops lines that its reader does not take within 100 ms,
 * so the values are counted. People also remove lines, so a wrong count is only a warning.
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
      if (Number(statedCount) !== valueCount) onRow({ line, message, severity: 'incomplete' })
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
 * Only the padding of the key tells the separator from a colon in the key. Asterisk counts its
 * bytes, which are as many as its characters in a code page.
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
