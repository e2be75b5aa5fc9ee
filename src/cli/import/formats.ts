/**
 * Shared values in files: CSV for spreadsheets, the JSON of `db show --json`, and the listing of
 * Asterisk's `database show`.
 */
import { CsvError, parse } from 'csv-parse/sync'
import type { DatabaseValue } from '../../control/schemas.ts'

/** A value of a file. Lines count from 1. */
export interface Row extends DatabaseValue {
  readonly line: number
}

export interface Fault {
  readonly line: number
  /** What is wrong, and the remedy. */
  readonly fault: string
}

/**
 * Reads any of the formats. The content decides which one it is, and lines above its beginning are
 * a title.
 */
export function rowsOf(text: string): (Row | Fault)[] {
  const lines = text.split('\n')
  for (const [at, line] of lines.entries()) {
    if (/^\s*(\[\s*([{\]]|$)|\{)/.test(line)) return jsonRows(lines.slice(at).join('\n'), at + 1)
    const header = headerOf(line)
    if (header !== undefined) return csvRows(lines.slice(at + 1).join('\n'), at + 2, header)
  }
  // A first value that has lost its slash is no title.
  const first = lines.findIndex(
    (line) =>
      listedValue.test(line.trim()) || /^\s*[^\s/]+\/\S+\s*:\s/.test(line) || listingEnd.test(line),
  )
  if (first >= 0) return listingRows(lines.slice(first), first + 1)
  const formats =
    'CSV below the header key,value, the output of "lampfield db show --json", or that of "database show" in Asterisk'
  return [
    {
      line: 1,
      fault: `${text.trim() === '' ? 'the file is empty' : 'the format is unknown'}: give ${formats}`,
    },
  ]
}

// What CSV and JSON have in common

type Field = 'family' | 'key' | 'value' | 'expires'

/** The field that a column or a property names, in any case and spelling. Others are comments. */
function fieldOf(name: string): Field | undefined {
  const letters = name.toLowerCase().replaceAll(/[^a-z]/g, '')
  return letters.startsWith('expir')
    ? 'expires'
    : (['family', 'key', 'value'] as const).find((field) => field === letters)
}

function rowOf(
  line: number,
  fields: readonly (Field | undefined)[],
  cells: readonly unknown[],
): Row | Fault {
  const cell = (field: Field): unknown => cells[fields.indexOf(field)]
  const [family, key, value, expires] = [
    cell('family') ?? '',
    cell('key'),
    cell('value'),
    cell('expires') ?? '',
  ]
  if (key === undefined || value === undefined)
    return { line, fault: `the ${key === undefined ? 'key' : 'value'} is missing` }
  if (typeof family !== 'string' || typeof key !== 'string' || typeof value !== 'string')
    return { line, fault: 'key and value must be strings: put them in quotation marks' }
  const row = { line, key: (family === '' ? key : `${family}/${key}`).replace(/^\//, ''), value }
  if (expires === '') return row
  const expiresAt = timeOf(String(expires))
  if (!Number.isNaN(expiresAt)) return { ...row, expiresAt }
  return {
    line,
    fault:
      'the expiry is not a time: write it as 2031-12-24 18:00 (local) or 2031-12-24T17:00Z, or leave it empty',
  }
}

/**
 * Reads ISO 8601, or milliseconds since 1970. Anything else is NaN: 01/02 is another day in each
 * country, and seconds would look expired.
 */
function timeOf(text: string): number {
  if (/^\d{13}(\.\d+)?$/.test(text)) return Number(text)
  const [, day, time] =
    /^(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d(?::\d\d(?:\.\d+)?)?(?:Z|[+-]\d\d:?\d\d)?)$/.exec(
      text.toUpperCase(),
    ) ?? []
  // Date takes February 30 for a day in March.
  return day !== undefined && new Date(day).getUTCDate() === Number(day.slice(-2))
    ? Date.parse(`${day}T${time}`)
    : Number.NaN
}

// CSV

/** In English, German, French and Spanish. */
const truthValue = 'true|false|wahr|falsch|vrai|faux|verdadero|falso'
const month =
  'jan|ene|f[eé][bv]|m[aä]r|a[pvb]r|ma[yi]|ju[nli]|aug|aoû|ago|sep|o[ck]t|nov|d[eéi][cz]'

/**
 * A spreadsheet runs `=A1`, and makes numbers, dates and truth values of `007`, `+4930123`, `may/1`
 * and `true`. An apostrophe prevents that, and is still there when the sheet is saved. Each of
 * these places gets one more, so the import can tell it from those of the text.
 */
const guards: readonly (readonly [add: RegExp, remove: RegExp])[] = [
  ['^', String.raw`'*(?:[^\p{L}']|(?:${truthValue})\s*$|(?:${month})\p{L}*[\s./-]*\d)`],
  // Where the separator is a semicolon, a cell begins behind it.
  ['(?<=;)', String.raw`'*\s*[=+@-]`],
  // The import drops spaces around a cell.
  [String.raw`(?<=\s)`, "'*$"],
].map(([before, after]) => [
  new RegExp(`${before}(?=${after})`, 'giu'),
  new RegExp(`${before}'(?=${after})`, 'giu'),
])

const guarded = (text: string): string =>
  guards.reduce((result, [add]) => result.replace(add, "'"), text)
const unguarded = (cell: string): string =>
  guards.reduceRight((result, [, remove]) => result.replace(remove, ''), cell)

/** With a byte-order mark, without which Excel does not read UTF-8. */
export function csvOf(values: readonly DatabaseValue[]): string {
  const cell = (text: string): string =>
    /[",;]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text
  const lines = values.map(({ key, value, expiresAt }) =>
    [key, value, expiresAt === undefined ? '' : new Date(expiresAt).toISOString()]
      .map((text) => cell(guarded(text)))
      .join(','),
  )
  return `\ufeff${['key,value,expires', ...lines].join('\n')}\n`
}

interface Header {
  readonly delimiter: string
  readonly fields: readonly (Field | undefined)[]
}

function headerOf(line: string): Header | undefined {
  if (!/key/i.test(line) || listedValue.test(line)) return undefined
  return [',', ';', '\t', '|']
    .map((delimiter) => ({ delimiter, fields: line.split(delimiter).map(fieldOf) }))
    .find(({ fields }) => fields.includes('key') && fields.includes('value'))
}

function csvRows(text: string, firstLine: number, { delimiter, fields }: Header): (Row | Fault)[] {
  const twice = fields.find((field, at) => field !== undefined && fields.indexOf(field) < at)
  if (twice !== undefined)
    return [
      { line: firstLine - 1, fault: `there are two columns for ${twice}: rename or remove one` },
    ]
  const rows: (Row | Fault)[] = []
  let line = firstLine
  const take = (record: string[]): null => {
    // Also inside quotation marks, which a spreadsheet sets only around some cells.
    const cells = record.map((cell) => cell.trim())
    if (cells.slice(fields.length).some(Boolean))
      rows.push({
        line,
        fault:
          'there are more cells than in the header: put a value that contains the separator in quotation marks',
      })
    else if (/^\d([.,]\d+)?E\+\d\d$/.test(cells[fields.indexOf('value')] ?? ''))
      rows.push({
        line,
        fault:
          'a spreadsheet has rounded this number: format the column as text, and enter the number again',
      })
    else if (cells.some(Boolean)) rows.push(rowOf(line, fields, cells.map(unguarded)))
    line += record.join('').split('\n').length
    return null
  }
  try {
    parse(text, {
      delimiter,
      record_delimiter: '\n',
      trim: true,
      relax_column_count: true,
      relax_quotes: true,
      on_record: take,
    })
  } catch (error) {
    if (!(error instanceof CsvError)) throw error
    rows.push({
      line,
      fault:
        'the quotation marks do not match: put them around the whole cell, and write each one inside it twice',
    })
  }
  return rows
}

// JSON

/** Parses each object by itself, because `JSON.parse` does not tell lines. */
function jsonRows(text: string, firstLine: number): (Row | Fault)[] {
  const rows: (Row | Fault)[] = []
  const expected = 'write each value as {"key": "desk/104", "value": "5001"}'
  let line = firstLine
  for (const [part, object, other] of text.matchAll(
    /[\s,[\]]+|(\{[^{}"]*(?:"[^"\\\n]*(?:\\.[^"\\\n]*){0,2000}"[^{}"]*){0,100}\})|([^])/gy,
  )) {
    if (other !== undefined)
      return [...rows, { line, fault: `the JSON is wrong or cut off from here on: ${expected}` }]
    if (object !== undefined) {
      try {
        const properties = JSON.parse(object) as object
        rows.push(rowOf(line, Object.keys(properties).map(fieldOf), Object.values(properties)))
      } catch {
        rows.push({ line, fault: `the object that begins here is not JSON: ${expected}` })
      }
    }
    line += part.split('\n').length - 1
  }
  const isCutOff = text.trimStart().startsWith('[') && !text.trimEnd().endsWith(']')
  return isCutOff
    ? [...rows, { line, fault: 'the closing ] is missing: see whether the file is complete' }]
    : rows
}

// Asterisk's listing

/**
 * Asterisk pads a key to 50 columns. Only by them can a colon and a space in a key be told from the
 * separator.
 */
const listedValue = /^\/(.{49}|.*?):(?:\s(.*))?$/
const listingEnd = /^\s*\d+\s+results\s+found/i

/** The lines of Asterisk's `database show`, which scripts of administrators read. */
export function asteriskListing(values: readonly DatabaseValue[]): string[] {
  return [
    ...values.map(({ key, value }) => `${`/${key}`.padEnd(50)}: ${value.padEnd(25)}`),
    `${values.length} results found.`,
  ]
}

/** The number of results is not compared, since people remove the lines that they do not want. */
function listingRows(lines: readonly string[], firstLine: number): (Row | Fault)[] {
  return lines.flatMap((text, at): Row | Fault | [] => {
    const line = firstLine + at
    const [, key, value = ''] = listedValue.exec(text.trim()) ?? []
    if (key !== undefined) return { line, key: key.trim(), value: value.trim() }
    if (text.trim() === '' || listingEnd.test(text) || text.includes('*CLI>')) return []
    return {
      line,
      fault: 'this is not a line of "database show": write /family/key : value, or remove it',
    }
  })
}
