/** Finds the format of a file with shared values from its content. */
import { beginsListing, isListedValue, readListing } from './asterisk-listing.ts'
import { headerAt, readCsv } from './csv.ts'
import { readJson } from './json.ts'
import { titleMaxLines, type RowHandler } from './row.ts'

const beginsJson = /^\s*(\[\s*([{\]]|$)|\{)/

interface Format {
  /** The index of its first line. Lines above it are a title. */
  readonly at: number
  readonly read: (lines: readonly string[], firstLine: number, onRow: RowHandler) => void
}

/** Reads any of the formats. Returns how many lines at the top belong to none. */
export function readRows(text: string, onRow: RowHandler): number {
  const lines = text.split('\n')
  const format = formatOf(lines)
  if (format !== undefined) {
    format.read(lines.slice(format.at), format.at + 1, onRow)
    return format.at
  }

  const reason = text.trim() === '' ? 'the file is empty' : 'the format is unknown'
  const formats =
    'CSV below the header key,value, the output of "lampfield db show --json", or that of "database show" in Asterisk'
  onRow({ line: 1, fault: `${reason}: give ${formats}` })
  return lines.length
}

/** Recognizes the formats that phone books often have, but that cannot be imported. */
export function unsupportedFormatOf(text: string): 'vCard' | 'XML' | undefined {
  const content = text.trim()
  if (/^BEGIN\s*:\s*VCARD\b/i.test(content)) return 'vCard'

  // A table can begin with a cell such as `<unknown>`, but it does not also end with a closing tag.
  const isElement = content.startsWith('<') && /<\/[^<>]+>$/.test(content)
  return isElement || /^<\?xml\b/i.test(content) ? 'XML' : undefined
}

function formatOf(lines: readonly string[]): Format | undefined {
  let titleLines = 0
  for (const [at, line] of lines.entries()) {
    if (beginsJson.test(line)) {
      return { at, read: (body, firstLine, onRow) => readJson(body.join('\n'), firstLine, onRow) }
    }

    const header = isListedValue(line) ? undefined : headerAt(lines, at)
    if (header !== undefined) {
      return { at, read: (body, firstLine, onRow) => readCsv(body, firstLine, header, onRow) }
    }

    if (line.trim() !== '') titleLines += 1
    if (titleLines === titleMaxLines) break
  }

  const at = lines.findIndex(beginsListing)
  return at < 0 ? undefined : { at, read: readListing }
}
