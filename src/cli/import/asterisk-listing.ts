/** Reads and writes the listing of Asterisk's `database show`. */
import type { DatabaseValue } from '../../control/schemas.ts'
import type { RowHandler } from './row.ts'

const keyColumns = 50
const separator = /:(?=\s|$)/g
const listingEnd = /^\s*(\d+)\s+results\s+found/i

/** The lines of Asterisk's `database show`, which scripts of administrators read. */
export function asteriskListing(values: readonly DatabaseValue[]): string[] {
  return [
    ...values.map(({ key, value }) => `${`/${key}`.padEnd(keyColumns)}: ${value.padEnd(25)}`),
    `${values.length} results found.`,
  ]
}

export const isListedValue = (line: string): boolean => /^\s*\/.*:(\s|$)/.test(line)

/** A first value that has lost its slash begins a listing too, so it is not skipped as a title. */
export const beginsListing = (line: string): boolean =>
  isListedValue(line) || /^\s*[^\s/]+\/\S+\s*:\s/.test(line) || listingEnd.test(line)

/**
 * Reads one listing or several. Asterisk drops lines that its reader does not take within 100 ms,
 * so the values are counted. People also remove lines, so a wrong count is only a warning.
 */
export function readListing(lines: readonly string[], firstLine: number, onRow: RowHandler): void {
  const remedy = 'Asterisk drops lines that wait in a pipe, so write the listing to a file'
  let found = 0

  for (const [at, text] of lines.entries()) {
    const line = firstLine + at
    const [, stated] = listingEnd.exec(text) ?? []

    if (isListedValue(text)) {
      onRow({ line, ...splitValue(text.trim()) })
      found += 1
    } else if (stated !== undefined) {
      const fault = `Asterisk found ${stated} results, but the listing has ${found}: ${remedy}`
      if (Number(stated) !== found) onRow({ line, fault, severity: 'incomplete' })
      found = 0
    } else if (text.trim() !== '' && !text.includes('*CLI>')) {
      const fault = 'this is not a line of "database show": write /family/key : value, or remove it'
      onRow({ line, fault })
    }
  }

  if (found > 0) {
    const line = firstLine + lines.findLastIndex(isListedValue)
    const fault = `the listing ends without "results found", so it may be cut off: ${remedy}`
    onRow({ line, fault, severity: 'incomplete' })
  }
}

/**
 * Only the padding of the key tells the separator from a colon in the key. Asterisk counts its
 * bytes, which are as many as its characters in a code page.
 */
function splitValue(text: string): DatabaseValue {
  const colons = Array.from(text.matchAll(separator), ({ index }) => index)
  const endsColumn = (at: number): boolean =>
    at === keyColumns || (at < keyColumns && Buffer.byteLength(text.slice(0, at)) === keyColumns)
  const colon = colons.find(endsColumn) ?? text.search(separator)

  return { key: text.slice(1, colon).trim(), value: text.slice(colon + 1).trim() }
}
