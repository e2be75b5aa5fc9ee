import { createNode } from 'lampfield'
import { describe, expect, test } from 'vitest'
import { silentLog } from '../../../src/cluster/environment.ts'
import { AlarmHook } from '../../../src/daemon/alarm-hook.ts'
import { readConfiguration } from '../../../src/daemon/configuration/configuration.ts'
import { HookRunner } from '../../../src/daemon/hook-runner.ts'
import type { Condition } from '../../../src/model/condition.ts'

describe('the hook on_alarm', () => {
  test('still runs for the next alarm after an internal error', async () => {
    const errors: string[] = []
    const node = createNode({ log: { ...silentLog, error: (message) => errors.push(message) } })

    const notifiedServers: unknown[] = []
    const runner = new HookRunner(silentLog, '')
    runner.run = async ({ args: [, , server] }) => {
      if (server === 'pbx2') throw new TypeError('a bug')
      notifiedServers.push(server)
    }
    const hook = new AlarmHook(node, runner)
    hook.configure({ ...readConfiguration({}, {}).settings.hooks, onAlarm: '/bin/true' })
    hook.start()

    for (const server of ['pbx2', 'pbx3']) {
      const condition = { kind: 'server-dead', server, message: '', remedy: '' } as Condition
      for (const observer of node.monitorPlugins.observers) observer(condition, 'begun')
    }

    await expect.poll(() => notifiedServers).toEqual(['pbx3'])
    expect(errors).toEqual(['internal error in the hook on_alarm, please report it: a bug'])
  })
})
