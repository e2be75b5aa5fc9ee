/**
 * Tests the aspects of stopping a node that depend on real libp2p connections and real timers, over
 * loopback.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { createNode, type Node } from 'lampfield'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { watchdogIntervalMs } from '../../../src/app/daemon/systemd.ts'
import { systemClock } from '../../../src/engine/basics/clock.ts'
import { silentLog } from '../../../src/engine/basics/log.ts'

const db = 'shared_db'
const options = { mdns: false, listen: ['127.0.0.1:0'], channels: [db] }

/**
 * Starts a server and a node that stands for a short-lived script. `warnings` collects the warnings
 * that the script's node logs.
 */
async function startPair() {
  const warnings: string[] = []
  const server = createNode({ ...options, name: 'server', entityId: '02:00:00:00:00:01' })
  await server.start()
  onTestFinished(() => server.stop())

  const log = { ...silentLog, warn: (line: string) => void warnings.push(line) }
  const script = createNode({ ...options, name: 'script', peers: server.addresses(), log })
  await script.start()
  onTestFinished(() => script.stop())
  await script.settled()
  // Wait until the server is classified as near (LAN). Under load the first pings are slow enough
  // to make it look far, and large commits are not gossiped to a far member.
  await script.until(() => script.members()[1]?.distance === 'near')
  return { server, script, warnings }
}

/** Writes `count` values of about 3 kB each. */
async function write(node: Node, count: number): Promise<void> {
  for (let number = 0; number < count; number += 1) {
    await node.set(db, `notes/${number}`, String(number).padEnd(1000, '€'))
  }
}

describe('a script that writes 6 MB without drain', () => {
  test.for(['check', 'settled'] as const)(
    'stays within the 4 MB buffer of gossipsub in %s',
    async (call) => {
      const { script } = await startPair()
      await write(script, 2000)
      await script[call]()
      expect(script.stats()['bytes_out']).toBeLessThan(4_000_000)
    },
  )

  test('is seen to leave, and delivers all values', async () => {
    const { server, script, warnings } = await startPair()
    await write(script, 2000)
    await script.stop()

    const statusOfScript = (): string | undefined => server.members()[1]?.status
    await server.until(() => !['alive', 'suspect'].includes(statusOfScript() ?? ''))
    expect(statusOfScript()).not.toBe('dead')
    expect(warnings).toEqual([])
    await server.until(() => server.snapshot(db).size === 2000)
  })
})

describe('a duration that is too long for a timer', () => {
  test('in handOverMs waits for the handoff', async () => {
    const { server, script, warnings } = await startPair()
    await write(script, 500)
    await script.stop({ handOverMs: Number.POSITIVE_INFINITY })

    expect(warnings).toEqual([])
    await server.until(() => server.snapshot(db).size === 500)
  })

  test('does not fire at once on the system clock', async () => {
    const task = vi.fn<() => void>()
    onTestFinished(systemClock.after(2 ** 31, task))
    await sleep(20)
    expect(task).not.toHaveBeenCalled()
  })

  test('in WatchdogSec of systemd is clamped', () => {
    vi.stubEnv('WATCHDOG_USEC', String(365 * 86_400 * 1e6))
    onTestFinished(() => void vi.unstubAllEnvs())
    expect(watchdogIntervalMs()).toBe(2 ** 31 - 1)
  })
})
