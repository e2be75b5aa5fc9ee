/** Finds the format of a file with shared values from its content. */
import { beginsListing, isListedValue, listingRows } from './asterisk-listing.ts'
import { csvRows, headerAt } from './csv.ts'
import { jsonRows } from './json.ts'
import type { Fault, Row } from './row.ts'

const beginsJson = /^\s*(\[\s*([{\]]|$)|\{)/

/** Reads any of the formats. Lines above its beginning are a title. */
export function rowsOf(text: string): (Row | Fault)[] {
  const lines = text.split('\n')
  for (const [at, line] of lines.entries()) {
    if (beginsJson.test(line)) return jsonRows(lines.slice(at).join('\n'), at + 1)

    const header = isListedValue(line) ? undefined : headerAt(lines, at)
    if (header !== undefined) return csvRows(lines.slice(at).join('\n'), at + 1, header)
  }

  const first = lines.findIndex(beginsListing)
  if (first >= 0) return listingRows(lines.slice(first), first + 1)

  const reason = text.trim() === '' ? 'the file is empty' : 'the format is unknown'
  const formats =
    'CSV below the header key,value, the output of "lampfield db show --json", or that of "database show" in Asterisk'
  return [{ line: 1, fault: `${reason}: give ${formats}` }]
}
