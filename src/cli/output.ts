/**
 * The standard output of commands. A command whose output was not written whole must fail, or a
 * backup would lack its end.
 */
import { fstatSync, writeFileSync } from 'node:fs'
import { Writable } from 'node:stream'
import type { Output } from '../user-io/terminal.ts'

/** Returns the standard output. The process exits with 1 when a write fails. */
export function openStandardOutput(): Output {
  const output: Output = fstatSync(1).isFile() ? createFullWriteStream(1) : process.stdout

  output.on('error', ({ code, message }: NodeJS.ErrnoException) => {
    // The reader has seen enough, as in "lampfield devices | head".
    if (code === 'EPIPE') process.exit()
    process.stderr.write(
      `lampfield: the output cannot be written: ${code === 'ENOSPC' ? 'the disk is full' : message}\n`,
    )
    process.exit(1)
  })
  return output
}

/** `process.stdout` makes one system call for a file, and drops what that call did not take. */
function createFullWriteStream(descriptor: number): Writable {
  return new Writable({
    write(chunk: Buffer, _encoding, done) {
      try {
        writeFileSync(descriptor, chunk)
        done()
      } catch (error) {
        done(error as Error)
      }
    },
  })
}
