/**
 * Fails `npm test` if a test, or a process that it starts, prints anything.
 *
 * Vitest pipes the output of its workers into its own. Listening there also catches what bypasses
 * `console`, such as a warning of Node.js, or a log that writes to its file descriptor.
 */
import type { Readable } from 'node:stream'
import type { TestProject } from 'vitest/node'

/** Lines that belong to the results: why a test was skipped, and the hints for a failed test. */
const resultPattern = /^(skipped, because this is missing|Repeat it with|Still running): /

export function setup({ vitest }: TestProject): () => void {
  // The tests of the other tiers may print.
  if (vitest.projects.length > 1) return () => {}

  const outputs: { text: string }[] = []
  for (const stream of [process.stdout, process.stderr]) {
    stream.on('pipe', (worker: Readable) => {
      const output = { text: '' }
      outputs.push(output)
      worker.on('data', (chunk) => (output.text += String(chunk)))
    })
  }

  return () => {
    const lines = outputs.flatMap(({ text }) => text.split('\n'))
    const strayLines = lines.filter((line) => line !== '' && !resultPattern.test(line))
    if (strayLines.length === 0) return

    process.stderr.write(
      `The quick tests must print nothing, but printed:\n${strayLines.join('\n')}\n`,
    )
    process.exitCode = 1
  }
}
