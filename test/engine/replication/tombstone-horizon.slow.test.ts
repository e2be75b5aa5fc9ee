import type { VirtualServer } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { addServers, FaithfulCluster, startVirtualCluster } from '../../support/virtual-cluster.ts'

const db = 'shared_db'
const deletionsMax = 10
const options = { channels: [db], deletionsMax } as const
const yearMs = 365 * 86_400_000

async function deleteKeys({ node }: VirtualServer, family: string, count: number): Promise<void> {
  for (let number = 0; number < count; number += 1) {
    await node.unset(db, `${family}/${number}`)
  }
}

const tombstoneCountOf = ({ node }: VirtualServer): number | undefined =>
  node.channels()[0]!.deletions

const conditionKindsOf = ({ node }: VirtualServer): string[] =>
  node.conditions().map(({ kind }) => kind)

/** Starts two servers, of which one has its clock a year ahead and deletes too many keys. */
async function deleteWithClockAhead() {
  const [cluster, wrong, right] = await startVirtualCluster(2, options)
  await cluster.pass(5000)
  wrong.clockOffsetMs = yearMs
  await deleteKeys(wrong, 'future', deletionsMax + 1)
  await cluster.pass(3000)
  return { cluster, wrong, right }
}

describe('after deletions by a server whose clock is a year ahead', () => {
  test('the later of two writes across a partition wins', async () => {
    const { cluster, wrong, right } = await deleteWithClockAhead()
    wrong.clockOffsetMs = 0

    cluster.hub.partition([wrong.name], [right.name])
    await right.node.set(db, 'desk/1', 'earlier')
    await wrong.node.set(db, 'desk/2', 'earlier')
    await cluster.pass(1000)
    await wrong.node.set(db, 'desk/1', 'later')
    await right.node.set(db, 'desk/2', 'later')
    cluster.hub.heal()
    await cluster.pass(15_000)

    for (const server of [wrong, right]) {
      expect(server.node.list(db).map(({ value }) => value)).toEqual(['later', 'later'])
      expect(conditionKindsOf(server)).toEqual([])
    }
  })

  test('the usual number of correctly dated tombstones is retained as well', async () => {
    const { cluster, right } = await deleteWithClockAhead()

    for (let round = 0; round < 2; round += 1) {
      await deleteKeys(right, `round${round}`, deletionsMax)
      await cluster.pass(3000)
    }

    expect(tombstoneCountOf(right)).toBe(deletionsMax + 1 + deletionsMax)
  })

  test.for(['dead', 'stopped'])(
    'the later write wins after the only other server was %s',
    async (absence) => {
      const { cluster, wrong, right } = await deleteWithClockAhead()
      if (absence === 'dead') cluster.hub.partition([wrong.name], [right.name])
      else await right.stop()
      await cluster.pass(8000)
      expect(tombstoneCountOf(wrong)).toBe(deletionsMax + 1)

      wrong.clockOffsetMs = 0
      cluster.hub.partition([wrong.name], [right.name])
      if (absence === 'stopped') await right.start()
      await wrong.node.set(db, 'desk/1', 'earlier')
      await cluster.pass(1000)
      await right.node.set(db, 'desk/1', 'later')
      cluster.hub.heal()
      await cluster.pass(15_000)

      expect([wrong, right].map(({ node }) => node.get(db, 'desk/1'))).toEqual(['later', 'later'])
    },
  )

  test('that server does not discard the tombstones while it restarts', async () => {
    const { cluster, wrong } = await deleteWithClockAhead()

    await wrong.stop({ returnMs: 15_000 })
    await wrong.start()
    await cluster.pass(5000)

    expect(tombstoneCountOf(wrong)).toBe(deletionsMax + 1)
  })
})

describe('while the clock of one server is a year behind', () => {
  test('the number of tombstones stays bounded', async () => {
    const [cluster, wrong, right] = await startVirtualCluster(2, options)
    wrong.clockOffsetMs = -yearMs
    await cluster.pass(15_000)

    for (let round = 0; round < 20; round += 1) {
      await deleteKeys(right, `round${round}`, deletionsMax)
      await cluster.pass(1000)
    }

    expect(cluster.servers.map(tombstoneCountOf)).toEqual([10 * deletionsMax, 10 * deletionsMax])
  })
})

describe('a horizon in the future', () => {
  test('raises an alarm on all servers, until their clocks reach it', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [loner] = await addServers(cluster, 1, options)
    loner.clockOffsetMs = yearMs
    await deleteKeys(loner, 'future', deletionsMax + 1)
    await cluster.pass(8000)
    loner.clockOffsetMs = 0
    await cluster.add(1, options)
    await cluster.pass(5000)

    expect(cluster.servers.map(conditionKindsOf)).toEqual([
      ['deletions-ahead'],
      ['deletions-ahead'],
    ])

    for (const server of cluster.servers) server.clockOffsetMs = yearMs
    await cluster.pass(15_000)

    expect(cluster.servers.map(conditionKindsOf)).toEqual([[], []])
  })
})

describe('while a server is missing', () => {
  /** The branch writes a key during its outage, which the office deletes later. */
  async function cutOffBranch() {
    const [cluster, office, branch] = await startVirtualCluster(2, options)
    await cluster.pass(5000)
    cluster.hub.partition([branch.name])
    await branch.node.set(db, 'desk/1', 'older')
    await cluster.pass(20_000)
    await office.node.unset(db, 'desk/1')
    await cluster.pass(1000)
    return { cluster, office, branch }
  }

  test.for(['runs on', 'restarts', 'gets a new server'])(
    'its older write does not undo a deletion, if the office deletes much and %s',
    async (event) => {
      const { cluster, office, branch } = await cutOffBranch()
      for (const family of ['contact', 'visitor']) {
        await deleteKeys(office, family, deletionsMax)
        await cluster.pass(1000)
      }
      if (event === 'restarts') {
        await office.stop()
        await office.start()
      }
      if (event === 'gets a new server') await cluster.add(1, options)
      await cluster.pass(90_000)

      cluster.hub.heal()
      await cluster.pass(80_000)

      expect([office, branch].map(({ node }) => node.get(db, 'desk/1'))).toEqual([
        undefined,
        undefined,
      ])
      expect(tombstoneCountOf(office)).toBe(deletionsMax)
    },
  )

  test('the number of tombstones stays bounded, and shrinks once it is forgotten', async () => {
    const { cluster, office, branch } = await cutOffBranch()
    for (let round = 0; round < 12; round += 1) {
      await deleteKeys(office, `round${round}`, deletionsMax)
      await cluster.pass(1000)
    }
    expect(tombstoneCountOf(office)).toBe(10 * deletionsMax)

    await office.node.forget(branch.name)
    await cluster.pass(65_000)
    expect(tombstoneCountOf(office)).toBe(deletionsMax)
  })
})
