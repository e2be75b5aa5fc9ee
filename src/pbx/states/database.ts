/** Validates the keys and values of the built-in channel `shared_db`. */
import { nameErrorMessage } from '../../engine/model/name.ts'

/**
 * The maximum length of a shared value. Control characters are not allowed, so JSON escaping at
 * most doubles the length, and the value stays within the general limit of 4,096 characters of
 * JSON.
 */
export const maxDatabaseValueLength = 1000

/**
 * Returns an error message unless the key has the form `family/key`, such as `desk/100`. The family
 * may itself contain slashes, as in `AMPUSER/100/device`.
 */
export const databaseKeyErrorMessage = (key: string): string | undefined =>
  /^[^/]+(\/[^/]+)+$/.test(key)
    ? undefined
    : 'write a family and a key with a slash between, such as desk/100'

/** Returns an error message if a shared value is invalid. The empty string is valid. */
export function databaseValueErrorMessage(value: unknown): string | undefined {
  if (typeof value !== 'string') return 'a value must be a string'
  if (value.length > maxDatabaseValueLength) {
    return `a value has at most ${maxDatabaseValueLength} characters`
  }
  return value === '' ? undefined : nameErrorMessage(value, Number.POSITIVE_INFINITY, 'value')
}
