/** Tests how the daemon's configuration becomes the options of its node. */
import { expect, onTestFinished, test, vi } from 'vitest'
import { readConfiguration } from '../../../src/app/daemon/configuration/configuration.ts'
import { createDaemonNode } from '../../../src/app/daemon/wiring.ts'
import { silentLog } from '../../../src/engine/basics/log.ts'

test('a daemon without a key file causes no process warning', () => {
  const emitWarning = vi.spyOn(process, 'emitWarning')
  onTestFinished(() => emitWarning.mockRestore())
  const configuration = readConfiguration({ config: '/dev/null' }, {})
  expect(configuration.settings.general.keyFile).toBeUndefined()

  createDaemonNode(configuration, silentLog)
  expect(emitWarning).not.toHaveBeenCalled()
})
