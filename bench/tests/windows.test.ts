/** Tests what the bench does differently on Windows, by pretending to be that platform. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { expect, onTestFinished, test, vi } from 'vitest'
import { killGroup } from '../harness/processes.ts'

test('on Windows, the bench kills an experiment without a process group', async () => {
  const runner = spawn('sleep', ['60'])
  const platform = vi.spyOn(process, 'platform', 'get').mockReturnValue('win32')
  onTestFinished(() => platform.mockRestore())

  killGroup(runner)

  expect(await once(runner, 'exit')).toEqual([null, 'SIGKILL'])
})
