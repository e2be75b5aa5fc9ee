/** Prints the command that repeats a failed test. */
import { beforeEach } from 'vitest'

beforeEach(({ task, onTestFailed }) => {
  onTestFailed(() => {
    const { projectName, name } = task.file
    const script = projectName === 'quick' ? 'test' : `run test:${projectName}`
    // The name becomes a regular expression between the quotes of a shell.
    const pattern = task.name.replaceAll(/[$'()*+?[\\\]^{|}]|^-/g, '.')
    process.stderr.write(`Repeat it with: npm ${script} -- ${name} -t '${pattern}'\n`)
  })
})
