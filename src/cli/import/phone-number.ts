/** Turns phone numbers as people write them into the form of a caller ID. */

/** E.164 allows 15 digits, and the prefix for international calls has up to 3. */
const callerIdPattern = /^(\+\d{1,15}|(00|011)?[\d*#]{1,15})$/

/** Fewer digits beside a slash or a comma are an area code, an extension or a PIN. */
const minCompleteNumberDigits = 8

/** Returns `+49305550101` for `+49 (0)30 555-0101`, and undefined for anything but one number. */
export function parseCallerId(input: string): string | undefined {
  const isDecimal = /^\d+\.\d\d?$/.test(input)
  const number = input
    .replaceAll(/[\s\p{Cf}\p{Pd}.]/gu, '')
    .replace(/^((?:\+|00)\d{1,3})\(0\)/, '$1')
    .replaceAll(/[()]/g, '')
    .replace(/^([+0]\d{1,7})\//, '$1')

  return callerIdPattern.test(number) && /\d/.test(number) && !isDecimal ? number : undefined
}

/** Splits a cell that has several numbers. Google Contacts writes `:::` between them. */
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
