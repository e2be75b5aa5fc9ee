/**
 * Defines the row types that all parsers of `lampfield db import` produce. Also converts named
 * fields (`family`, `key`, `value` and `expires`) into a row, for both the CSV and the JSON parser.
 */
import type { DatabaseValue } from '../../api/schemas.ts'
import { LampfieldError } from '../../../engine/model/error.ts'

/** Where a row is in its file. Both numbers start at 1. */
export interface RowLocation {
  readonly line: number
  /** The row's position in a JSON list. `line` is then the line on which the list begins. */
  readonly item?: number
}

export const formatLocation = (fileName: string, { line, item }: RowLocation): string =>
  item === undefined ? `${fileName}:${line}` : `${fileName}: item ${item}`

/** A key and value read from an import file. */
export interface ImportRow extends DatabaseValue, RowLocation {
  /**
   * Set if a person or another system wrote the row, so that its phone numbers may be formatted. A
   * row of a backup is imported exactly as it is.
   */
  readonly isForeign?: true
}

/** A contact that is in the file but cannot be imported, so `--replace` must not delete it. */
export interface UnreadableContact {
  /** The text that holds the contact's numbers. */
  readonly text: string
  readonly name: string
  /** Set if the cell has words instead of a number, so that it may never have held one. */
  readonly isRemark?: boolean
}

export interface RowProblem extends RowLocation {
  /** Describes what is wrong with the row and how to fix it. */
  readonly message: string
  /**
   * How serious the problem is:
   *
   * - Undefined: an error, which rejects the whole file.
   * - `warning`: the problem is only printed.
   * - `incomplete`: values may be missing from the import. This is normally a warning. With
   *   `--replace` it is an error, because the missing values would be deleted from the cluster.
   * - `miscounted`: like `incomplete`, but also an error on standard input, where it means that
   *   Asterisk has dropped lines, and not that someone has edited a file.
   */
  readonly severity?: 'warning' | 'incomplete' | 'miscounted'
  readonly unreadable?: UnreadableContact
}

/**
 * Callback that receives each row or problem as soon as it is parsed. It can throw to abort
 * parsing.
 */
export type RowHandler = (row: ImportRow | RowProblem) => void

/**
 * How many lines at the top of a file are searched for a CSV header or the start of JSON. The data
 * may be preceded by a title or other text.
 */
export const maxTitleLines = 100

/**
 * Makes text from a file safe to quote in a message, by truncating it and removing characters that
 * could control the terminal or reorder the line.
 */
export const sanitizeForTerminal = (text: string): string =>
  text
    .replaceAll(/[\s\p{Cc}\p{Bidi_Control}]+/gu, ' ')
    .trim()
    .slice(0, 100)

export const importRefusedError = (...reasons: readonly string[]): LampfieldError =>
  new LampfieldError('file-invalid', [...reasons, 'nothing was imported'].join('\n'))

export type RowField = 'family' | 'key' | 'value' | 'expires'

/**
 * Maps the name of a CSV column or JSON property to a row field, ignoring case and punctuation.
 * Returns undefined for any other name, so extra CSV columns can hold comments.
 */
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
 * Parses an ISO 8601 date and time, or milliseconds since 1970, and returns NaN for anything else.
 * Other formats are unsafe: 01/02 means different days in different countries, and seconds since
 * 1970 would be read as a time long past.
 */
function parseTimestamp(text: string): number {
  if (/^\d{13}(\.\d+)?$/.test(text)) return Number(text)
  const [, day, time] =
    /^(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d(?::\d\d(?:\.\d+)?)?(?:Z|[+-]\d\d:?\d\d)?)$/.exec(
      text.toUpperCase(),
    ) ?? []
  // Check the day of the month, because `Date` silently turns February 30 into a day in March.
  return day !== undefined && new Date(day).getUTCDate() === Number(day.slice(-2))
    ? Date.parse(`${day}T${time}`)
    : Number.NaN
}
