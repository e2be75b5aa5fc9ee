/**
 * Converts formatted phone numbers, such as `+49 30 555-0101`, to the plain form of a caller ID, so
 * that a dialplan can look them up.
 */

/**
 * Matches a caller ID: at most 15 digits, as in E.164, after an optional international prefix (`+`,
 * `00` or `011`). Only a service code has `*` or `#`, and it does not begin with a phone number.
 */
const callerIdPattern = /^(\+\d{1,15}|(?!\d{5,}[*#])(00|011)?[\d*#]{1,15})$/

/**
 * A cell is split into several phone numbers at a slash, comma or semicolon only if each part has
 * at least this many digits. A shorter part is an area code, an extension or a PIN, as in
 * `030/5550101`.
 */
const minCompleteNumberDigits = 8

/**
 * Matches the extension in `555-0101 x12`, `555-0101 (ext. 12)` or `555-0101 #12`, once spaces and
 * dots are removed. The digits before it tell it from a part of a service code such as `*21#`.
 */
const extensionPattern =
  /(?<=^[^*#]{0,20}\d{5}\)?)[,;(]?(?:(?:x|ext|extn|extension)[:=]?\d+|#\d*)\)?$/i

/** Also turns full-width digits into ASCII, and removes the label of a link, `tel:`. */
const removeSeparators = (input: string): string =>
  input
    .normalize('NFKC')
    .replaceAll(/[\s\p{Cf}\p{Pd}.]/gu, '')
    .replace(/^tel:/i, '')

export const hasExtension = (input: string): boolean =>
  extensionPattern.test(removeSeparators(input))

/**
 * Converts a formatted phone number to a caller ID, for example `+49 (0)30 555-0101` to
 * `+49305550101`. An extension is dropped, because a call from it shows the main number. Returns
 * undefined unless the input is exactly one phone number.
 */
export function parseCallerId(input: string): string | undefined {
  const isDecimal = /^\d+\.\d\d?$/.test(input)
  const number = removeSeparators(input)
    .replace(extensionPattern, '')
    .replace(/^((?:\+|00)\d{1,3})\(0\)/, '$1')
    .replaceAll(/[()]/g, '')
    .replace(/^([+0]\d{1,7})\//, '$1')

  return callerIdPattern.test(number) && /\d/.test(number) && !isDecimal ? number : undefined
}

/**
 * Splits a CSV cell that contains several phone numbers. `:::` is the separator that Google
 * Contacts uses.
 */
export function splitNumbers(cell: string): string[] {
  const isCompleteNumber = (part: string): boolean =>
    part.replaceAll(/\D/g, '').length >= minCompleteNumberDigits

  const splitAt = (text: string, separator: RegExp): string[] => {
    const parts = text.split(separator)
    return parts.every(isCompleteNumber) ? parts : [text]
  }

  return cell
    .split(/:::|\n/)
    .flatMap((text) => splitAt(text, /[,;]/))
    .flatMap((text) => splitAt(text, /\//))
    .map((text) => text.trim())
    .filter(Boolean)
}
