/**
 * Standard output for CLI commands. A write error such as a full disk makes the command fail,
 * because otherwise a backup made with `lampfield db export` could be truncated without notice.
 */
import { fstatSync, writeFileSync } from 'node:fs'
import { Writable } from 'node:stream'
import type { Output } from '../user-io/terminal.ts'

/**
 * Returns the standard output stream, set up so that a failed write exits the process with code 1.
 */
export function openStandardOutput(): Output {
  const output: Output = fstatSync(1).isFile() ? createFullWriteStream(1) : process.stdout

  output.on('error', ({ code, message }: NodeJS.ErrnoException) => {
    // Exit quietly if the reader closed the pipe, as in "lampfield devices | head".
    if (code === 'EPIPE') process.exit()
    process.stderr.write(
      `lampfield: the output cannot be written: ${code === 'ENOSPC' ? 'the disk is full' : message}\n`,
    )
    process.exit(1)
  })
  return output
}

/**
 * Returns a stream that writes every chunk to a file completely. When redirected to a file,
 * `process.stdout` makes a single system call per chunk and drops the rest after a short write.
 */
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
