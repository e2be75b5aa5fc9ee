/** The loop of the commands that run many histories, with its progress line and failure reports. */
import { AssertionError } from 'node:assert'
import { setImmediate } from 'node:timers/promises'

interface Run {
  readonly firstSeed: number
  readonly count: number
  readonly stopsAtFailure: boolean
  /** Whether the histories print lines of their own, which a progress line would garble. */
  readonly hasOwnOutput: boolean
  /** Returns the command that runs only this seed. */
  readonly commandOf: (seed: number) => string
}

/** Runs one history for each seed, and sets the exit code to 1 if any of them fails. */
export async function runHistories(
  { firstSeed, count, stopsAtFailure, hasOwnOutput, commandOf }: Run,
  simulate: (seed: number) => Promise<void>,
): Promise<void> {
  const { stdout, stderr } = process
  const showProgress = (line: string): void => {
    if (stderr.isTTY && !hasOwnOutput) stderr.write(`\r\u001B[K${line}`)
  }

  let doneCount = 0
  let failedCount = 0
  while (doneCount < count && !(stopsAtFailure && failedCount > 0)) {
    const seed = firstSeed + doneCount
    showProgress(`seed ${seed}: ${doneCount} of ${count} done, ${failedCount} failed`)
    // Yield to the event loop, so that the clusters of earlier histories can be garbage collected.
    await setImmediate()

    await simulate(seed).catch((error: Error) => {
      failedCount += 1
      showProgress('')
      const problem = error instanceof AssertionError ? error.message : error.stack
      stdout.write(`seed ${seed}: ${problem}\nRepeat it with: ${commandOf(seed)} --verbose\n`)
    })
    doneCount += 1
  }

  showProgress('')
  stdout.write(`${failedCount} of ${doneCount} histories failed\n`)
  process.exitCode = failedCount === 0 ? 0 : 1
}
