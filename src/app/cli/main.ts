/**
 * Entry point of the `lampfield` command. The Debian package, which has its own Node.js, runs the
 * bundle of this file directly. The npm package loads the bundle through `launcher.cjs`.
 */
import './check-node.cjs'
import { openStandardOutput } from './output.ts'

// Load the program after the check. A systemd unit can name an old Node.js that cannot parse it.
const { run } = await import('./program.ts')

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
