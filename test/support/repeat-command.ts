/** Names the command that repeats a failed test. */
import { beforeEach } from 'vitest'

beforeEach(({ task, onTestFailed }) => {
  const script =
    {
      slow: 'run test:slow',
      long: 'run test:long',
      live: 'run test:live',
      asterisk: 'run test:asterisk',
    }[task.file.projectName ?? ''] ?? 'test'
  onTestFailed(
    () => void process.stderr.write(`Repeat it with: npm ${script} -- -t '${task.name}'\n`),
  )
})
