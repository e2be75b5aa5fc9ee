/** A file for `lampfield db import` that compresses about as well as real names and numbers. */
import { createHash } from 'node:crypto'
import { writeFileSync } from 'node:fs'

export const phoneBookFamily = 'cidname'

/** Each line has 36 bytes. `first` is the number of the first line. */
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

/** A syllable for each byte. */
function pronounceableWord(bytes: Uint8Array): string {
  const syllables = [...bytes].map(
    (byte) => `${'bdfghkmw'[byte % 8]}${'aeio'[(byte >> 3) % 4]}${'lnrs'[(byte >> 5) % 4]}`,
  )
  return syllables.join('').replace(/^./, (first) => first.toUpperCase())
}
