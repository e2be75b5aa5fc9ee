/** Finds the format of a file with shared values from its content. */
import { beginsListing, isListedValue, readListing } from './asterisk-listing.ts'
import { headerAt, readCsv } from './csv.ts'
import { readJson } from './json.ts'
import type { RowHandler } from './row.ts'

const beginsJson = /^\s*(\[\s*([{\]]|$)|\{)/

/** A CSV header or the beginning of JSON is among this many lines, not counting empty ones. */
const titleMaxLines = 100

/** Reads any of the formats. Lines above its beginning are a title. */
export function readRows(text: string, onRow: RowHandler): void {
  const lines = text.split('\n')
  let titleLines = 0
  for (const [at, line] of lines.entries()) {
    if (beginsJson.test(line)) return readJson(lines.slice(at).join('\n'), at + 1, onRow)

    const header = isListedValue(line) ? undefined : headerAt(lines, at)
    if (header !== undefined) return readCsv(lines.slice(at), at + 1, header, onRow)

    if (line.trim() !== '') titleLines += 1
    if (titleLines === titleMaxLines) break
  }

  const first = lines.findIndex(beginsListing)
  if (first >= 0) return readListing(lines.slice(first), first + 1, onRow)

  const reason = text.trim() === '' ? 'the file is empty' : 'the format is unknown'
  const formats =
    'CSV below the header key,value, the output of "lampfield db show --json", or that of "database show" in Asterisk'
  onRow({ line: 1, fault: `${reason}: give ${formats}` })
}
