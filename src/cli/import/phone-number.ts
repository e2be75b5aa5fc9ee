/** Turns phone numbers as people write them into the form of a caller ID. */

/** E.164 allows 15 digits, and the prefix for international calls has up to 3. */
const callerId = /^(\+\d{1,15}|(00|011)?[\d*#]{1,15})$/

/** Fewer digits beside a slash or a comma are an area code, an extension or a PIN. */
const wholeNumberMinDigits = 8

/** Returns `+49305550101` for `+49 (0)30 555-0101`, and undefined for anything but one number. */
export function callerIdOf(written: string): string | undefined {
  const isDecimal = /^\d+\.\d\d?$/.test(written)
  const number = written
    .replaceAll(/[\s\p{Cf}\p{Pd}.]/gu, '')
    .replace(/^((?:\+|00)\d{1,3})\(0\)/, '$1')
    .replaceAll(/[()]/g, '')
    .replace(/^([+0]\d{1,7})\//, '$1')

  return callerId.test(number) && /\d/.test(number) && !isDecimal ? number : undefined
}

/** Splits a cell that has several numbers. Google Contacts writes `:::` between them. */
export function splitNumbers(cell: string): string[] {
  const isWhole = (part: string): boolean =>
    part.replaceAll(/\D/g, '').length >= wholeNumberMinDigits

  const splitAt = (text: string, separator: RegExp): string[] => {
    const parts = text.split(separator)
    return parts.every(isWhole) ? parts : [text]
  }

  return cell
    .split(/:::|\n/)
    .flatMap((text) => splitAt(text, /[,;]/))
    .flatMap((text) => splitAt(text, /\//))
    .map((text) => text.trim())
    .filter(Boolean)
}
