/** Texts by family and key, as Asterisk's database has them. */
import { nameFault } from './name.ts'

/** With any characters, a text stays below the limit of a value as JSON. */
export const textMaxLength = 1000

/**
 * States what is wrong with a key such as `desk/100`, or returns undefined. A family can have
 * slashes too: `AMPUSER/100/device`.
 */
export const databaseKeyFault = (key: string): string | undefined =>
  /^[^/]+(\/[^/]+)+$/.test(key)
    ? undefined
    : 'write a family and a key with a slash between, such as desk/100'

/** States what is wrong with a value, or returns undefined. It can be empty. */
export function databaseTextFault(value: unknown): string | undefined {
  if (typeof value !== 'string') return 'a value must be a string'
  if (value.length > textMaxLength) return `a value has at most ${textMaxLength} characters`
  return value === ''
    ? undefined
    : nameFault(value, Number.POSITIVE_INFINITY)?.replace('a name', 'a value')
}
