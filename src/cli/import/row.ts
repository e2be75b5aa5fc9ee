/** What the readers of all formats return, and the named fields that CSV and JSON share. */
import type { DatabaseValue } from '../../api/schemas.ts'
import { LampfieldError } from '../../model/error.ts'

/** A value of a file. Lines count from 1. */
export interface ImportRow extends DatabaseValue {
  readonly line: number
}

export interface RowProblem {
  readonly line: number
  /** What is wrong, and the remedy. */
  readonly message: string
  /**
   * Default: an error, which refuses the file. A `warning` is only printed. So is `incomplete`,
   * which suggests that values are missing, but it refuses a replacement, which would delete them.
   */
  readonly severity?: 'warning' | 'incomplete'
}

/** Receives each row as soon as it is parsed. It throws to stop the reader. */
export type RowHandler = (row: ImportRow | RowProblem) => void

/** A CSV header or the beginning of JSON is among this many lines. */
export const maxTitleLines = 100

/** Text from a file must not send control sequences to the terminal, or reorder its line. */
export const sanitizeForTerminal = (text: string): string =>
  text
    .replaceAll(/[\s\p{Cc}\p{Bidi_Control}]+/gu, ' ')
    .trim()
    .slice(0, 100)

export const importRefusedError = (...reasons: readonly string[]): LampfieldError =>
  new LampfieldError('file-invalid', [...reasons, 'nothing was imported'].join('\n'))

export type RowField = 'family' | 'key' | 'value' | 'expires'

/** The field that a column or a property names, in any case and spelling. Others are comments. */
export function parseFieldName(name: string): RowField | undefined {
  const letters = name.toLowerCase().replaceAll(/[^a-z]/g, '')
  return letters.startsWith('expir')
    ? 'expires'
    : (['family', 'key', 'value'] as const).find((field) => field === letters)
}

export function parseRow(
  line: number,
  fields: readonly (RowField | undefined)[],
  cells: readonly unknown[],
): ImportRow | RowProblem {
  const cellOf = (field: RowField): unknown => cells[fields.indexOf(field)]
  const family = cellOf('family') ?? ''
  const key = cellOf('key')
  const value = cellOf('value')
  const expires = cellOf('expires') ?? ''

  if (key === undefined || value === undefined) {
    return { line, message: `the ${key === undefined ? 'key' : 'value'} is missing` }
  }
  if (typeof family !== 'string' || typeof key !== 'string' || typeof value !== 'string') {
    return { line, message: 'key and value must be strings: put them in quotation marks' }
  }

  const row = { line, key: (family === '' ? key : `${family}/${key}`).replace(/^\//, ''), value }
  if (expires === '') return row

  const expiresAt = parseTimestamp(String(expires))
  if (!Number.isNaN(expiresAt)) return { ...row, expiresAt }
  return {
    line,
    message:
      'the expiry is not a time: write it as 2031-12-24 18:00 (local) or 2031-12-24T17:00Z, or leave it empty',
  }
}

/**
 * Reads ISO 8601, or milliseconds since 1970. Anything else is NaN: 01/02 is another day in each
 * country, and seconds would look expired.
 */
function parseTimestamp(text: string): number {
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
