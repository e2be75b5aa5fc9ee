/** Prints the command that reruns a failed test. */
import { beforeEach } from 'vitest'
import { isFullLevel } from './level.ts'

beforeEach(({ task, onTestFailed }) => {
  onTestFailed(() => {
    const { name } = task.file
    const tier = /\.(slow|system)\.test\.ts$/.exec(name)?.[1]
    const selection = tier === undefined ? name : `${tier} ${name}`
    const command = `${isFullLevel ? 'TEST_LEVEL=full ' : ''}npm test -- ${selection}`
    // Replace special characters, because the name is used as a regular expression inside shell
    // quotes.
    const pattern = task.name.replaceAll(/[$'()*+?[\\\]^{|}]|^-/g, '.')
    process.stderr.write(`Repeat it with: ${command} -t '${pattern}'\n`)

    // System tests often share their servers, so a test may depend on those before it.
    if (tier === 'system') {
      process.stderr.write(`If it needs the tests before it: ${command}\n`)
    }
  })
})
