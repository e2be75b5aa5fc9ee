/** Tests the `on_change` hook of a server that boots before the others, in virtual time. */
import { mkdtempSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { ChangeHook } from '../../../../src/app/daemon/hooks/change-hook.ts'
import { HookRunner } from '../../../../src/app/daemon/hooks/hook-runner.ts'
import { HookStates } from '../../../../src/app/daemon/hooks/hook-states.ts'
import { silentLog } from '../../../../src/engine/basics/log.ts'
import { makeTempDirectory } from '../../../support/machine.ts'
import { startVirtualCluster } from '../../../support/virtual-cluster.ts'

const directories = makeTempDirectory()

/** Cuts the power of two servers while the door lamp of `other` is on. */
async function cutPower() {
  const [cluster, server, other] = await startVirtualCluster(2)
  await cluster.pass(10_000)
  for (const each of [server, other]) each.kill({ power: true })

  const directory = mkdtempSync(join(directories, 'data-'))
  const savedStates = new HookStates(directory, silentLog)
  savedStates.reset(new Map([['device_state PJSIP/door', 'INUSE']]))
  await savedStates.close({ areInitialRunsDue: false })

  // Put the timeout of the hook on the virtual clock.
  onTestFinished(() => void vi.restoreAllMocks())
  vi.spyOn(AbortSignal, 'timeout').mockImplementation((delayMs) => {
    const controller = new AbortController()
    cluster.clock.after(delayMs, () => controller.abort())
    return controller.signal
  })

  const runs: string[] = []
  const runner = new HookRunner(silentLog, directory)
  vi.spyOn(runner, 'run').mockImplementation(async ({ args: [, , before, after], isInitial }) => {
    runs.push(isInitial ? `initial ${after}` : `${before} -> ${after}`)
  })

  async function bootWithHook(): Promise<void> {
    await server.start()
    const hook = new ChangeHook(server.node, runner, directory, silentLog)
    hook.configure({
      onChange: '/bin/true',
      onAlarm: undefined,
      channel: ['device_state'],
      pattern: ['*'],
      concurrency: 1,
      timeLimitS: 10,
    })
    hook.start()

    // The hook reads its file in real time, and then compares the states.
    const { promise: hasCompared, resolve } = Promise.withResolvers<void>()
    void hook.catchUp({ isPlannedRestart: false, waitForAsterisk: async () => resolve() })
    await cluster.until(() => server.node.hasJoined(), 30_000)
    await cluster.letRun(hasCompared)
  }
  return { cluster, other, runs, bootWithHook }
}

test('a lamp of a server that boots later has not changed', async () => {
  const { cluster, other, runs, bootWithHook } = await cutPower()
  await bootWithHook()
  await cluster.pass(15_000)
  await other.start()
  await cluster.pass(15_000)
  await other.node.set('device_state', 'PJSIP/door', 'INUSE')
  await cluster.pass(60_000)

  expect(runs).toEqual(['initial INUSE'])
})

test('a lamp of a server whose Asterisk is still booting has not changed', async () => {
  const { cluster, other, runs, bootWithHook } = await cutPower()
  await other.start()
  other.node.introduce(() => ({ asterisk: 'silent', booting: 'true' }))
  await cluster.pass(5000)
  await bootWithHook()
  await cluster.pass(15_000)
  await other.node.set('device_state', 'PJSIP/door', 'INUSE')
  await cluster.pass(60_000)

  expect(runs).toEqual(['initial INUSE'])
})

test('a lamp of a server that does not return is gone after a minute', async () => {
  const { cluster, runs, bootWithHook } = await cutPower()
  await bootWithHook()
  await cluster.pass(62_000)

  expect(runs).toEqual(['INUSE -> '])
})

test('a lamp that a running server no longer has is gone at once', async () => {
  const { cluster, other, runs, bootWithHook } = await cutPower()
  await other.start()
  await bootWithHook()
  await cluster.pass(1000)

  expect(runs).toEqual(['INUSE -> '])
})
