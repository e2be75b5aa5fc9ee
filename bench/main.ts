/** Entry point of `npm run bench`. See README.md in this folder. */
import { readOptions } from './options.ts'
import { BenchRun } from './run.ts'

const run = new BenchRun(readOptions())

for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => run.interrupt())

// Exit if output can no longer be written, because the terminal was closed or the reader of a pipe
// has exited.
for (const stream of [process.stdout, process.stderr]) stream.on('error', () => process.exit(1))

await run.start()
