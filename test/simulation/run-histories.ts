/**
 * What the commands that run many histories have in common: their arguments and options, and the
 * loop with its progress line and failure reports.
 */
import { AssertionError } from 'node:assert'
import { setImmediate } from 'node:timers/promises'
import type { Command } from 'commander'
import { createCommand, parseWholeNumber } from './command-line.ts'

/** The options that `createHistoryCommand` defines. */
export interface HistoryFlags {
  readonly verbose: boolean
  readonly first: boolean
  readonly hash: boolean
  readonly trace: boolean
}

/** Creates the parser for a script whose arguments are a number of histories and the first seed. */
export function createHistoryCommand(script: string, description: string): Command {
  return createCommand(script, description)
    .argument('[histories]', 'the number of histories', parseWholeNumber, 100)
    .argument('[seed]', 'the seed of the first history', parseWholeNumber, 1)
    .option('--verbose', 'print each step of a history', false)
    .option('--first', 'stop at the first history that fails', false)
    .option('--hash', 'print a hash of what each history did, to verify a refactoring', false)
    .option('--trace', 'print the lines that --hash covers', false)
}

interface Run {
  readonly firstSeed: number
  readonly count: number
  readonly stopsAtFailure: boolean
  /** Whether the histories print lines of their own, which a progress line would garble. */
  readonly hasOwnOutput: boolean
  /** Returns the command that runs only this seed. */
  readonly commandOf: (seed: number) => string
  /** Returns statistics of the whole run, which are printed above the number of failures. */
  readonly formatStatistics?: () => string
}

/** Runs one history for each seed, and sets the exit code to 1 if any of them fails. */
export async function runHistories(
  { firstSeed, count, stopsAtFailure, hasOwnOutput, commandOf, formatStatistics }: Run,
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
  if (formatStatistics !== undefined) stdout.write(formatStatistics())
  stdout.write(`${failedCount} of ${doneCount} histories failed\n`)
  process.exitCode = failedCount === 0 ? 0 : 1
}
