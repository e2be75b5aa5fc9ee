import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pino } from 'pino'
import { describe, expect, test, vi } from 'vitest'
import { ApiServer } from '../../../../src/app/api/server.ts'
import { Node } from '../../../../src/engine/node/node.ts'
import { readConfiguration } from '../../../../src/app/daemon/configuration/configuration.ts'
import { HookRunner } from '../../../../src/app/daemon/hooks/hook-runner.ts'
import { Service } from '../../../../src/app/daemon/service.ts'
import { makeTempDirectory } from '../../../support/machine.ts'

const directory = makeTempDirectory()
const runsFile = join(directory, 'runs')

/** Creates a daemon whose hooks record whether they found the control socket. */
function createService(): Service {
  const hook = join(directory, 'hook')
  const script = `#!/bin/sh
    test -S "$LAMPFIELD_DATA_DIR/control.sock" && socket=found || socket=missing
    echo "$1 $2: $socket" >>${runsFile}`
  writeFileSync(hook, script, { mode: 0o755 })
  writeFileSync(runsFile, '')

  const config = join(directory, 'lampfield.conf')
  const lines = [
    '[general]',
    `data_dir = ${join(directory, 'data')}`,
    'listen = 127.0.0.1:0',
    'mdns = no',
    '[hooks]',
    `on_change = ${hook}`,
    `on_alarm = ${hook}`,
  ]
  writeFileSync(config, lines.join('\n'))
  return new Service(readConfiguration({ config }, {}), pino({ level: 'silent' }), '0.0.1')
}

describe('a daemon that is slow to open its control socket', () => {
  test('runs the hooks for earlier changes and alarms once the socket is open', async (t) => {
    t.onTestFinished(() => void vi.restoreAllMocks())
    const startNode = vi.spyOn(Node.prototype, 'start')
    const runHook = vi.spyOn(HookRunner.prototype, 'run')
    const startServer = vi.spyOn(ApiServer.prototype, 'start')

    // Before the socket opens, cause a change and an alarm, and let every hook that they start end.
    startServer.mockImplementationOnce(async function (this: ApiServer, http) {
      const node = startNode.mock.contexts[0] as Node
      await node.set('device_state', 'Custom:door', 'INUSE')
      node.internals.monitorPlugins.rules.add(() => [
        { kind: 'reload-failed', subject: '', message: '' },
      ])
      await node.until(() =>
        node.internals.monitor.isRaised({ kind: 'reload-failed', subject: '' }),
      )
      await Promise.all(runHook.mock.results.map(({ value }) => value))
      await this.start(http)
    })

    const service = createService()
    t.onTestFinished(() => service.stop({ isRestart: false }))
    await service.start(new AbortController().signal)

    const readRuns = (): string[] => readFileSync(runsFile, 'utf8').trim().split('\n').sort()
    await expect.poll(readRuns).toHaveLength(2)
    expect(readRuns()).toEqual(['device_state Custom:door: found', 'reload-failed begun: found'])
  })
})
