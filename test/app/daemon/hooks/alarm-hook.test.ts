import type { Node } from 'lampfield'
import { describe, expect, test } from 'vitest'
import { silentLog } from '../../../../src/engine/basics/log.ts'
import { AlarmHook } from '../../../../src/app/daemon/hooks/alarm-hook.ts'
import { readConfiguration } from '../../../../src/app/daemon/configuration/configuration.ts'
import { HookRunner } from '../../../../src/app/daemon/hooks/hook-runner.ts'
import { startVirtualCluster } from '../../../support/virtual-cluster.ts'

/** Starts a hook that calls `onRun` with the kind, phase and server, instead of a program. */
function startHook(node: Node, onRun: (call: string) => void): void {
  const runner = new HookRunner(silentLog, '')
  runner.run = async ({ args }) => onRun(args.slice(0, 3).join(' '))
  const hook = new AlarmHook(node, runner)
  hook.configure({ ...readConfiguration({}, {}).settings.hooks, onAlarm: '/bin/true' })
  hook.start()
}

describe('the hook on_alarm', () => {
  test('still runs for the next alarm after an internal error', async () => {
    const [cluster, a, b, c] = await startVirtualCluster(4)
    const calls: string[] = []
    startHook(a.node, (call) => {
      if (call.endsWith(b.name)) throw new TypeError('a bug')
      calls.push(call)
    })

    b.kill()
    await expect(cluster.pass(5000)).rejects.toThrow('internal error in the hook on_alarm')
    c.kill()
    await cluster.pass(5000)

    expect(calls).toEqual(['server-dead begun server3'])
  })

  test('does not run for a note, which the event condition has', async () => {
    const [cluster, a, b] = await startVirtualCluster(2)
    const calls: string[] = []
    const kinds: string[] = []
    startHook(a.node, (call) => calls.push(call))
    a.node.addEventListener('condition', ({ detail }) => kinds.push(detail.kind))

    await b.stop()
    await cluster.waitFor(() => kinds.includes('server-left'), 60_000)

    expect(calls).toEqual([])
  })
})
