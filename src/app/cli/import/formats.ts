/**
 * Detects the format of a file given to `lampfield db import` (CSV, JSON or the output of
 * Asterisk's `database show`) from its content, and runs the matching parser.
 */
import { beginsListing, isListingValueLine, readListing } from './asterisk-listing.ts'
import { parseHeaderAt, readCsv } from './csv.ts'
import { readJson } from './json.ts'
import { maxTitleLines, type RowHandler } from './row.ts'

const jsonStartPattern = /^\s*(\[\s*([{\]]|$)|\{)/

interface DetectedFormat {
  /** Index of the line at which the data starts. Earlier lines are skipped as a title. */
  readonly startIndex: number
  readonly read: (lines: readonly string[], firstLine: number, onRow: RowHandler) => void
}

/**
 * Parses a file in any supported format and passes each row to `onRow`. Returns the number of
 * leading lines that were not recognised, which is all lines if the format is unknown.
 */
export function readRows(text: string, onRow: RowHandler): number {
  const lines = text.split('\n')
  const format = detectFormat(lines)
  if (format !== undefined) {
    format.read(lines.slice(format.startIndex), format.startIndex + 1, onRow)
    return format.startIndex
  }

  const reason = text.trim() === '' ? 'the file is empty' : 'the format is unknown'
  const supportedFormats =
    'CSV below the header key,value, the output of "lampfield db show --json", or that of "database show" in Asterisk'
  onRow({ line: 1, message: `${reason}: give ${supportedFormats}` })
  return lines.length
}

/** Detects vCard and XML, which are common formats for phone books but cannot be imported. */
export function unsupportedFormatOf(text: string): 'vCard' | 'XML' | undefined {
  const content = text.trim()
  if (/^BEGIN\s*:\s*VCARD\b/i.test(content)) return 'vCard'

  // Require a closing tag at the end, because a CSV file can also start with `<`, in a cell such as
  // `<unknown>`.
  const isElement = content.startsWith('<') && /<\/[^<>]+>$/.test(content)
  return isElement || /^<\?xml\b/i.test(content) ? 'XML' : undefined
}

function detectFormat(lines: readonly string[]): DetectedFormat | undefined {
  let titleLineCount = 0
  for (const [startIndex, line] of lines.entries()) {
    if (jsonStartPattern.test(line)) {
      return {
        startIndex,
        read: (body, firstLine, onRow) => readJson(body.join('\n'), firstLine, onRow),
      }
    }

    const header = isListingValueLine(line) ? undefined : parseHeaderAt(lines, startIndex)
    if (header !== undefined) {
      return {
        startIndex,
        read: (body, firstLine, onRow) => readCsv(body, firstLine, header, onRow),
      }
    }

    if (line.trim() !== '') titleLineCount += 1
    if (titleLineCount === maxTitleLines) break
  }

  const startIndex = lines.findIndex(beginsListing)
  return startIndex < 0 ? undefined : { startIndex, read: readListing }
}
