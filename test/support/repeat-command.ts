/** Prints the command that repeats a failed test. */
import { beforeEach } from 'vitest'

beforeEach(({ task, onTestFailed }) => {
  onTestFailed(() => {
    const { projectName, name } = task.file
    const script = projectName === 'quick' ? 'test' : `run test:${projectName}`
    const command = `npm ${script} -- ${name}`
    // The name becomes a regular expression between the quotes of a shell.
    const pattern = task.name.replaceAll(/[$'()*+?[\\\]^{|}]|^-/g, '.')
    process.stderr.write(`Repeat it with: ${command} -t '${pattern}'\n`)

    // End-to-end tests often share their servers, so one can depend on what an earlier one did.
    if (name.startsWith('test/e2e/')) {
      process.stderr.write(`If it needs the tests before it: ${command}\n`)
    }
  })
})
