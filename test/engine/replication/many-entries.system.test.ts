import { describe, expect, test } from 'vitest'
import { sizeAtLevel } from '../../support/level.ts'
import type { ProcessContext } from '../../support/server-process.ts'
import { NodeProcess, startCluster } from '../../support/servers.ts'

const count = sizeAtLevel({ gate: 25_000, full: 100_000 })

/**
 * Sets `count` devices to a state, yielding to the event loop every 50 writes like a busy server.
 */
async function setAll({ node }: ProcessContext, count: number, state: string): Promise<void> {
  for (let number = 0; number < count; number += 1) {
    void node.set('device_state', `PJSIP/phone-${number}`, state as 'INUSE')
    if (number % 50 === 0) await new Promise((resolve) => setImmediate(resolve))
  }
}

const hasAll = ({ node }: ProcessContext, count: number, state: string): boolean =>
  node.channels()[0]!.keys === count &&
  node.get('device_state', `PJSIP/phone-${count - 1}`) === state

describe(`a cluster with ${count} entries`, () => {
  test('never blocks the event loop for long', async (t) => {
    const servers = await startCluster(t, [{}, {}])
    const [author, copy] = servers
    const expectShortTurns = async (phase: string): Promise<void> => {
      const work = await Promise.all(
        servers.map((server) => server.run((context) => context.takeWork())),
      )
      process.stderr.write(
        `${phase}: the longest turns did ${work.map(({ longest, total }) => `${longest} of ${total}`).join(', ')}\n`,
      )
      expect(work.at(-1)!.total).toBeGreaterThan(count)
      // An entry costs at least 19 map operations, so this limit allows about 10,000 entries
      // in one turn of the event loop.
      for (const { longest } of work) expect(longest).toBeLessThan(200_000)
    }
    for (const server of servers) await server.run((context) => context.countWork())
    await author.run(setAll, count, 'INUSE')
    await copy.until(hasAll, count, 'INUSE')
    await expectShortTurns('new entries')
    for (const state of ['RINGING', 'BUSY', 'RINGING']) await author.run(setAll, count, state)
    await copy.until(hasAll, count, 'RINGING')
    await expectShortTurns('compaction')
    const peers = await author.run(({ node }) => node.addresses())
    const lateServer = await NodeProcess.start(t, { peers })
    servers.push(lateServer)
    await lateServer.run((context) => context.countWork())
    await lateServer.until(hasAll, count, 'RINGING')
    await expectShortTurns('a new server')
  })
})
