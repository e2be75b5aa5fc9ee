#!/usr/bin/env node
/** The entry of the program. */
import { openStandardOutput } from './output.ts'
import { run } from './program.ts'

process.exitCode = await run(process.argv.slice(2), {
  env: process.env,
  // Node.js opens the standard input at its first use, and most commands never need it.
  get stdin() {
    return process.stdin
  },
  stdout: openStandardOutput(),
  stderr: process.stderr,
})
