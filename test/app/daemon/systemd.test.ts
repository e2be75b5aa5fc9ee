import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import { silentLog } from '../../../src/engine/basics/log.ts'
import { notifySystemd } from '../../../src/app/daemon/systemd.ts'
import { makeTempDirectory } from '../../support/machine.ts'

const directory = makeTempDirectory()

test('a notification to systemd that cannot be started is a warning', (t) => {
  t.onTestFinished(() => void vi.unstubAllEnvs())
  writeFileSync(join(directory, 'systemd-notify'), '#!/bin/sh\n', { mode: 0o755 })
  vi.stubEnv('PATH', directory)
  vi.stubEnv('NOTIFY_SOCKET', join(directory, 'socket'))
  // `spawn` throws E2BIG, as it does ENOMEM, instead of emitting it.
  vi.stubEnv('TOO_LONG', 'x'.repeat(3_000_000))
  const warn = vi.fn()

  notifySystemd('WATCHDOG=1', { ...silentLog, warn })

  expect(warn.mock.calls).toEqual([['systemd-notify WATCHDOG=1 failed: spawn E2BIG']])
})
