#!/usr/bin/env node
/** The entry of the program. */
import { run } from './program.ts'

process.stdout.on('error', ({ code, message }: NodeJS.ErrnoException) => {
  // The reader has seen enough, as in "lampfield devices | head".
  if (code === 'EPIPE') process.exit()
  process.stderr.write(`lampfield: the output cannot be written: ${code === 'ENOSPC' ? 'the disk is full' : message}\n`)
  process.exit(1)
})
process.exitCode = await run(process.argv.slice(2), process)
