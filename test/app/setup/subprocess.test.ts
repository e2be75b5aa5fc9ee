import { expect, test } from 'vitest'
import { runProgram } from '../../../src/app/setup/subprocess.ts'

const countTimers = (): number =>
  process.getActiveResourcesInfo().filter((resource) => resource === 'Timeout').length

test('a missing program leaves no timer that keeps the command from exiting', async () => {
  const timersBefore = countTimers()
  expect(await runProgram('/nonexistent/asterisk', [], 5000)).toMatchObject({ kind: 'not-started' })
  expect(countTimers()).toBeLessThanOrEqual(timersBefore)
})
