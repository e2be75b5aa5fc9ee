/** Texts by family and key, as Asterisk's database has them. */
import { nameErrorMessage } from './name.ts'

/** With any characters, a text stays below the limit of a value as JSON. */
export const maxDatabaseValueLength = 1000

/**
 * States what is wrong with a key such as `desk/100`, or returns undefined. A family can have
 * slashes too: `AMPUSER/100/device`.
 */
export const databaseKeyErrorMessage = (key: string): string | undefined =>
  /^[^/]+(\/[^/]+)+$/.test(key)
    ? undefined
    : 'write a family and a key with a slash between, such as desk/100'

/** States what is wrong with a value, or returns undefined. It can be empty. */
export function databaseValueErrorMessage(value: unknown): string | undefined {
  if (typeof value !== 'string') return 'a value must be a string'
  if (value.length > maxDatabaseValueLength) {
    return `a value has at most ${maxDatabaseValueLength} characters`
  }
  return value === ''
    ? undefined
    : nameErrorMessage(value, Number.POSITIVE_INFINITY)?.replace('a name', 'a value')
}
