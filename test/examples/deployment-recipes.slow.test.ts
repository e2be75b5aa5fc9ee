/** Runs the recipes of the deployment page through rolling updates, crashes and partitions. */
import { VirtualCluster, type VirtualServer } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { sleep } from '../../src/engine/basics/clock.ts'
import { migrateOnce, migration } from './fragments/deployment-step.ts'
import { createCounter, hits } from './fragments/lasting-counter.ts'

async function startOldRelease() {
  const cluster = new VirtualCluster({ seed: 1 })
  const old = await cluster.add(3, { channels: [hits], storage: undefined })
  await cluster.settle()
  return { cluster, old }
}

describe('a step that runs once in a deployment', () => {
  /** Starts a process of the new release, whose migration takes 2 seconds. */
  async function deploy(cluster: VirtualCluster, events: string[]): Promise<VirtualServer> {
    const [server] = await cluster.add(1, { channels: [hits, migration], storage: undefined })
    const migrate = async (leading: AbortSignal): Promise<void> => {
      events.push(`${server.name} migrates`)
      await sleep(cluster.clock, 2000, leading)
      leading.throwIfAborted()
    }
    void migrateOnce(server.node, migrate).then(() => events.push(`${server.name} serves`))
    return server
  }

  test('runs once in a rolling update, before the first new process serves', async () => {
    const { cluster, old } = await startOldRelease()
    const events: string[] = []

    const deployed: VirtualServer[] = []
    for (const server of old) {
      const added = await deploy(cluster, events)
      deployed.push(added)
      await cluster.waitFor(() => events.includes(`${added.name} serves`))
      await server.stop({ handOverMs: 3000 })
    }
    // Each process gets its turn to lead, at the latest when those before it have stopped.
    for (const server of deployed.slice(0, -1)) {
      await server.stop({ handOverMs: 3000 })
      await cluster.pass(10_000)
    }

    expect(events).toEqual([
      'server4 migrates',
      'server4 serves',
      'server5 serves',
      'server6 serves',
    ])
  })

  test('is taken over if its process crashes', async () => {
    const { cluster } = await startOldRelease()
    const events: string[] = []
    const first = await deploy(cluster, events)
    await cluster.waitFor(() => events.length > 0)
    await deploy(cluster, events)
    await cluster.pass(1000)

    first.kill()
    await cluster.pass(10_000)

    expect(events).toEqual(['server4 migrates', 'server5 migrates', 'server5 serves'])
  })

  test('runs on both sides of a partition, as the page warns, and not after it', async () => {
    const { cluster } = await startOldRelease()
    const events: string[] = []
    await deploy(cluster, events)
    await deploy(cluster, events)
    cluster.hub.partition(['server1', 'server4'])
    await cluster.pass(20_000)
    expect(events.toSorted()).toEqual([
      'server4 migrates',
      'server4 serves',
      'server5 migrates',
      'server5 serves',
    ])

    cluster.hub.heal()
    await deploy(cluster, events)
    await cluster.pass(10_000)
    expect(events.slice(4)).toEqual(['server6 serves'])
  })
})

describe('a counter that outlives its process', () => {
  const minute = 1

  test('goes on through a rolling update and a crash', async () => {
    const { cluster, old } = await startOldRelease()
    for (const { node } of old) await createCounter(node)('ann', minute)

    const totals: number[] = []
    for (const server of old) {
      const [{ node }] = await cluster.add(1, { channels: [hits], storage: undefined })
      await cluster.settle()
      if (server === old[1]) server.kill()
      else await server.stop({ handOverMs: 3000 })
      await cluster.settle()
      totals.push(await createCounter(node)('ann', minute))
    }

    expect(totals).toEqual([4, 5, 6])
  })

  test('counts each side of a partition, adds both up, and expires', async () => {
    const { cluster, old } = await startOldRelease()
    const [countOnA, countOnB] = [createCounter(old[0].node), createCounter(old[1].node)]
    await countOnA('ann', minute)
    await countOnA('ann/*', minute)
    await cluster.pass(100)

    cluster.hub.partition(['server1'])
    await cluster.pass(10_000)
    expect([await countOnA('ann', minute), await countOnB('ann', minute)]).toEqual([2, 2])

    cluster.hub.heal()
    await cluster.pass(10_000)
    expect(await countOnB('ann', minute)).toBe(4)

    await cluster.pass(61_000)
    expect(old[2].node.list(hits)).toEqual([])
    expect(await countOnA('ann', minute)).toBe(1)
  })
})
