#!/usr/bin/env node
/** Entry point of the `lampfield` executable. */
import { openStandardOutput } from './output.ts'
import { run } from './program.ts'

process.exitCode = await run(process.argv.slice(2), {
  env: process.env,
  // Use a getter, because Node.js opens standard input on first access and most commands never need
  // it.
  get stdin() {
    return process.stdin
  },
  stdout: openStandardOutput(),
  stderr: process.stderr,
})
