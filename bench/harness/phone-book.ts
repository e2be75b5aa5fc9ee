/**
 * Generates a phone book for `lampfield db import`. The data compresses about as well as real names
 * and numbers.
 */
import { createHash } from 'node:crypto'
import { writeFileSync } from 'node:fs'

export const phoneBookFamily = 'cidname'

/**
 * Writes a CSV phone book with `valueCount` lines of 36 bytes each, and returns its path. `first`
 * is the index of the first entry, and the same index always yields the same entry.
 */
export function writePhoneBook(directory: string, valueCount: number, first = 0): string {
  const file = `${directory}/phone-book.csv`
  const lines = Array.from({ length: valueCount }, (_, index) => phoneBookLine(first + index))
  writeFileSync(file, `key,value\n${lines.join('')}`)
  return file
}

function phoneBookLine(index: number): string {
  const random = createHash('sha256').update(String(index)).digest()
  const number = 2_000_000_000 + 10_000 * index + (random.readUInt16BE(5) % 10_000)
  const name = `${pronounceableWord(random.subarray(0, 2))} ${pronounceableWord(random.subarray(2, 5))}`
  return `${phoneBookFamily}/${number},${name}\n`
}

/** Builds a capitalised, name-like word with one syllable for each input byte. */
function pronounceableWord(bytes: Uint8Array): string {
  const syllables = [...bytes].map(
    (byte) => `${'bdfghkmw'[byte % 8]}${'aeio'[(byte >> 3) % 4]}${'lnrs'[(byte >> 5) % 4]}`,
  )
  return syllables.join('').replace(/^./, (first) => first.toUpperCase())
}
