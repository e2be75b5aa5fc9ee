/**
 * Detects common reasons why a user's hook program (`on_change` or `on_alarm`) cannot be started.
 * The operating system's error can be misleading: if a script's interpreter is missing, the error
 * says that the script itself does not exist.
 */
import { closeSync, existsSync, openSync, readSync, statSync } from 'node:fs'
import { isBug } from '../../../engine/basics/telemetry.ts'

/** Linux reads at most this many bytes of a script's `#!` line. */
const maxShebangBytes = 256

/** Returns why a hook program cannot run and how to fix it, or undefined if no problem is found. */
export function hookErrorMessage(file: string): string | undefined {
  let line: string
  try {
    if (!statSync(file).isFile()) return 'it is not a file'
    line = readFirstLine(file)
  } catch (error) {
    if (isBug(error)) throw error
    // Report no problem if the hook program cannot be read, because it may still be executable.
    return undefined
  }
  if (/^(\xef\xbb\xbf|\xff\xfe)#/.test(line)) {
    return 'it begins with a byte-order mark: save it as UTF-8 without one'
  }
  const [, interpreter] = /^#![ \t]*(\S+)/.exec(line) ?? []
  if (interpreter === undefined) return undefined
  // A CRLF line ending breaks a script's `#!` line. The exception is a line such as
  // `#!/usr/bin/perl -w`, because Perl tolerates a CR after its options.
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
