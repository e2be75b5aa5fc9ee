/**
 * Prints the last lines of `.ci/run`: the failed tests and the totals from the Vitest JSON reports
 * that the arguments name. The failures are repeated here because CI logs are often truncated to
 * their end. A missing report counts as a failure.
 */
import { readFileSync } from 'node:fs'
import type { JsonAssertionResult, JsonTestResults } from 'vitest/node'

const totals = { passed: 0, failed: 0, skipped: 0 }

const print = (line: string): void => void process.stdout.write(`${line}\n`)
const hasFailed = ({ status }: { readonly status: string }): boolean => status === 'failed'

function printFailure({ fullName, failureMessages, meta }: JsonAssertionResult): void {
  const [reason = '', ...stack] = (failureMessages?.[0] ?? '').split('\n')
  const locations = stack.flatMap((line) => line.match(/test\/\S+\.test\.ts:\d+/) ?? [])
  print(`failed: ${fullName}\n  ${reason.slice(0, 400)}\n  ${locations.join(', ')}`)

  // `hung-processes.ts` adds this list to a test that has timed out.
  const { processes = [] } = meta as { readonly processes?: readonly string[] }
  for (const line of processes.slice(0, 3)) {
    print(`  still running at the timeout: ${line.slice(0, 200)}`)
  }
}

function addReport(report: JsonTestResults): void {
  // A file that fails to load is marked as failed but contains no failed test, so count it too.
  const brokenFiles = report.testResults.filter(
    (file) => hasFailed(file) && !file.assertionResults.some(hasFailed),
  )
  for (const { name } of brokenFiles) print(`failed as a whole: ${name}`)

  const tests = report.testResults.flatMap((file) => file.assertionResults)
  for (const test of tests.filter(hasFailed)) printFailure(test)

  totals.passed += report.numPassedTests
  totals.failed += report.numFailedTests + brokenFiles.length
  totals.skipped += report.numPendingTests + report.numTodoTests
}

for (const path of process.argv.slice(2)) {
  try {
    addReport(JSON.parse(readFileSync(path, 'utf8')))
  } catch (error) {
    print(`no report of the tests: ${(error as Error).message}`)
    totals.failed += 1
  }
}

const skipped = totals.skipped > 0 ? `, ${totals.skipped} skipped` : ''
print(`${totals.passed} passed, ${totals.failed} failed${skipped}`)
