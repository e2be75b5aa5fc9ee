/** Tests `check()` on a busy cluster, where some writes are always still in flight. */
import { defineChannel, isFiniteNumber, type NodeOptions } from 'lampfield'
import type { VirtualServer } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { atFullLevel, roundsAtLevel } from '../../support/level.ts'
import { keepOnlyHeaders } from '../../support/sync-faults.ts'
import { toTuple } from '../../support/tuple.ts'
import { FaithfulCluster } from '../../support/virtual-cluster.ts'

const channels = ['device_state', 'shared_db']

/**
 * Starts three sites linked by WAN links with an 80 ms round trip. Each server keeps writing device
 * states and shared values, to keys chosen at random from `keyCount`.
 */
async function startSites(writesPerSecond: number, keyCount: number, options: NodeOptions[] = []) {
  const cluster = new FaithfulCluster({ seed: 1 })
  for (const name of ['server2', 'server3']) cluster.hub.line([name], { roundTripMs: 80 })
  for (const index of [0, 1, 2]) {
    await cluster.add(1, { channels, peers: ['server1'], ...options[index] })
  }
  await cluster.pass(5000)

  const keepWriting = (server: VirtualServer, turn: number): void => {
    const key = `${server.name}/${Math.floor(cluster.random() * keyCount)}`
    if (server.node.status === 'running') {
      void server.node.set('device_state', key, turn % 2 === 0 ? 'INUSE' : 'RINGING')
      void server.node.set('shared_db', key, String(turn))
    }
    cluster.clock.after((2000 * cluster.random()) / writesPerSecond, () =>
      keepWriting(server, turn + 1),
    )
  }
  for (const server of cluster.servers) keepWriting(server, 0)
  await cluster.pass(2000)
  return toTuple(3, cluster.servers)
}

/** Runs `count` overlapping checks, and returns the findings of those that failed. */
async function runChecks({ cluster, node }: VirtualServer, count: number): Promise<string[]> {
  const checks = []
  while (checks.length < count) {
    checks.push(node.check())
    await cluster.pass(170)
  }
  const reports = await cluster.letRun(Promise.all(checks))
  return reports.flatMap(({ agreed, members }) =>
    agreed ? [] : members.flatMap(({ findings }) => findings).join(),
  )
}

describe('invariant 20: a healthy cluster', () => {
  const checkCount = roundsAtLevel(100)

  test.for([[5, 10_000], ...atFullLevel([30, 200]), [30, 2]] as const)(
    `passes ${checkCount} checks with %i writes a second to %i keys on each server`,
    async (load) => {
      const [, branch] = await startSites(load[0], load[1])
      expect(await runChecks(branch, checkCount)).toEqual([])
    },
  )

  test('passes its checks during a planned restart', async () => {
    const [office, branch] = await startSites(5, 200)
    await branch.stop({ returnMs: 15_000 })
    expect(await runChecks(office, 10)).toEqual([])
    await branch.start()
    expect(await runChecks(office, 20)).toEqual([])
  })

  test('resolves settled() once all earlier writes have arrived', async () => {
    const servers = await startSites(30, 200)
    const [{ cluster, node }] = servers
    for (let number = 0; number < 3000; number += 1) {
      void node.set('shared_db', `book/${number}`, 'Ann')
    }

    await cluster.letRun(node.settled())
    for (const site of servers) expect(site.node.list('shared_db', 'book/*')).toHaveLength(3000)
  })
})

describe('invariant 15: each check of a busy cluster finds', () => {
  test('a server that gets no updates', async () => {
    const [office, branch] = await startSites(30, 200)
    branch.network.handlers = { ...branch.network.handlers!, onMessage: () => false }
    keepOnlyHeaders(branch)
    await office.cluster.pass(500)

    expect(await runChecks(office, 20)).toEqual(
      Array(20).fill(expect.stringMatching(/it lacks \d+ updates/)),
    )
  })

  test('one lasting value that a server lacks, and that no feed has', async () => {
    const [office, branch] = await startSites(30, 200)
    const { cluster } = office
    keepOnlyHeaders(branch)
    cluster.hub.isForwarding = false
    cluster.hub.cut('server4', branch.name)
    const [job] = await cluster.add(1, { channels })
    await job.node.set('shared_db', 'desk/104', '5001')
    await cluster.pass(1000)
    await job.stop()

    expect(await runChecks(office, 50)).toEqual(
      Array(50).fill(expect.stringMatching(/desk\/104|lasting values/)),
    )
  })

  test('one key that a server shows differently', async () => {
    const optionsAcceptingUpTo = (max: number): NodeOptions => {
      const value = (calls: unknown): calls is number => isFiniteNumber(calls) && calls <= max
      return { channels: [...channels, defineChannel({ name: 'calls', value })] }
    }
    const [office] = await startSites(30, 200, [
      optionsAcceptingUpTo(100),
      optionsAcceptingUpTo(10),
    ])
    await office.node.set('calls', 'sales', 50)

    expect(await runChecks(office, 20)).toEqual(Array(20).fill(expect.stringContaining('"sales"')))
  })
})
