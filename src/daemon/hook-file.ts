/**
 * Finds out why a hook cannot be started. If the interpreter of a script is missing, the system
 * only reports that the script is.
 */
import { closeSync, existsSync, openSync, readSync, statSync } from 'node:fs'
import { isBug } from '../cluster/telemetry.ts'

/** Linux reads no more of the line that names the interpreter. */
const maxShebangBytes = 256

/** States what is wrong with the file and what to do, or returns undefined. */
export function hookErrorMessage(file: string): string | undefined {
  let line: string
  try {
    if (!statSync(file).isFile()) return 'it is not a file'
    line = readFirstLine(file)
  } catch (error) {
    if (isBug(error)) throw error
    // A program can be executable without being readable.
    return undefined
  }
  if (/^(\xef\xbb\xbf|\xff\xfe)#/.test(line)) {
    return 'it begins with a byte-order mark: save it as UTF-8 without one'
  }
  const [, interpreter] = /^#![ \t]*(\S+)/.exec(line) ?? []
  if (interpreter === undefined) return undefined
  // Perl accepts a carriage return after its options.
  if (line.endsWith('\r') && !/perl\s+-/.test(line)) {
    return 'it has Windows line endings (CRLF): save it with LF, or run dos2unix on it'
  }
  const interpreterPath = Buffer.from(interpreter, 'latin1').toString()
  return existsSync(interpreterPath)
    ? undefined
    : `its interpreter ${interpreterPath} does not exist: install it, or correct the first line`
}

function readFirstLine(file: string): string {
  const bytes = Buffer.alloc(maxShebangBytes)
  const descriptor = openSync(file, 'r')
  try {
    return bytes.toString('latin1', 0, readSync(descriptor, bytes)).split('\n')[0]!
  } finally {
    closeSync(descriptor)
  }
}
