/** Checks which stopped servers stay listed. */
import { describe, expect, test, vi } from 'vitest'
import { entityIdOf, VirtualServer } from '../../../src/testing/virtual-cluster.ts'
import { fullTest } from '../../support/full-level.ts'
import { addServers, FaithfulCluster } from '../../support/virtual-cluster.ts'
import { waitUntil } from '../../support/virtual-wait.ts'

const statusesOf = ({ node }: VirtualServer, name: string): string[] =>
  node.members().flatMap((member) => (member.name === name ? member.status : []))

async function startAsStandby(server: VirtualServer): Promise<void> {
  await server.start({}, (node) => node.standBy(true))
}

describe('a server that returns as a standby, and then takes another entity ID,', () => {
  test.for(['crash', 'stop'])('is listed once after a %s', async (end) => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [viewer, server] = await addServers(cluster, 2)
    await cluster.pass(5000)
    if (end === 'crash') server.kill()
    else await server.stop()
    await cluster.pass(5000)

    await startAsStandby(server)
    await cluster.pass(5000)
    await server.node.useEntity(entityIdOf(77))
    server.node.standBy(false)
    await cluster.pass(5000)

    expect(statusesOf(viewer, server.name)).toEqual(['alive'])
    expect(viewer.node.conditions().filter(({ severity }) => severity !== 'note')).toEqual([])
    expect(await cluster.letRun(viewer.node.check())).toMatchObject({ agreed: true })
  })

  test('is listed once if it returns across a WAN link before it has timed out', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    cluster.hub.line(['server2'], { roundTripMs: 40 })
    const [viewer] = await addServers(cluster, 1)
    const [branch] = await addServers(cluster, 1, { peers: [viewer.name] })
    await cluster.pass(5000)
    branch.kill({ power: true })
    await cluster.pass(1000)

    await startAsStandby(branch)
    await cluster.pass(3000)
    await branch.node.useEntity(entityIdOf(77))
    branch.node.standBy(false)
    await cluster.pass(30_000)

    expect(statusesOf(viewer, branch.name)).toEqual(['alive'])
  })

  test('is listed once by a server that meets it only under its new entity ID', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [viewer, server] = await addServers(cluster, 2)
    await cluster.pass(5000)
    server.kill()
    await cluster.pass(5000)

    cluster.hub.partition([viewer.name])
    await startAsStandby(server)
    await server.node.useEntity(entityIdOf(77))
    server.node.standBy(false)
    cluster.hub.heal()
    await cluster.pass(10_000)

    expect(statusesOf(viewer, server.name)).toEqual(['alive'])
    expect(viewer.node.conditions().filter(({ severity }) => severity !== 'note')).toEqual([])
    expect(await cluster.letRun(viewer.node.check())).toMatchObject({ agreed: true })
  })

  test('is no longer dialled at its old address', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [viewer, old] = await addServers(cluster, 2)
    await cluster.pass(5000)
    old.kill({ power: true })
    await cluster.pass(5000)

    const options = { name: old.name, entityId: old.node.entity }
    const moved = new VirtualServer(cluster, 'container', options)
    await startAsStandby(moved)
    await cluster.pass(5000)
    await moved.node.useEntity(entityIdOf(77))
    await cluster.pass(5000)
    const probes = vi.spyOn(viewer.network, 'isListening')
    await cluster.pass(10_000)

    expect(probes).not.toHaveBeenCalled()
  })
})

describe('a clone that starts as a standby, and then takes its own entity ID,', () => {
  test.for([
    { name: 'clone', diesFirst: true },
    { name: 'server2', diesFirst: false },
  ])('does not hide the death of its original: %o', async ({ name, diesFirst }) => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [viewer, original] = await addServers(cluster, 2)
    const { entity: entityId, peer } = original.node
    await cluster.pass(5000)
    if (diesFirst) original.kill({ power: true })
    await cluster.pass(5000)

    const clone = new VirtualServer(cluster, 'clone', { name, entityId })
    await startAsStandby(clone)
    await cluster.pass(5000)
    await clone.node.useEntity(entityIdOf(77))
    await cluster.pass(5000)
    if (!diesFirst) original.kill({ power: true })
    await cluster.pass(5000)

    expect(viewer.node.members()).toContainEqual(expect.objectContaining({ peer, status: 'dead' }))
  })
})

test('standbys that started earlier do not hide the death of the active server', async () => {
  const cluster = new FaithfulCluster({ seed: 1 })
  const [viewer] = await addServers(cluster, 1)
  const entityId = entityIdOf(9)
  for (const name of ['standby1', 'standby2']) {
    await startAsStandby(new VirtualServer(cluster, name, { entityId }))
  }
  await cluster.pass(8000)
  const [active] = await addServers(cluster, 1, { entityId })
  await cluster.pass(10_000)

  active.kill({ power: true })
  await cluster.pass(8000)

  expect(statusesOf(viewer, active.name)).toEqual(['dead'])
  expect(viewer.node.conditions()).toContainEqual(expect.objectContaining({ kind: 'server-dead' }))
})

fullTest(
  'of the servers that have left, the newest 200 stay listed, beside a dead one',
  async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [first, second, dead] = await addServers(cluster, 3)
    await cluster.pass(5000)
    dead.kill()
    const names = Array.from({ length: 205 }, (_, index) => `job${1000 + index}`)

    for (const [index, name] of names.entries()) {
      const job = new VirtualServer(cluster, 'container', {
        name,
        entityId: entityIdOf(10 + index),
      })
      await job.start()
      const isKnown = (viewer: VirtualServer): boolean => statusesOf(viewer, name).includes('alive')
      await waitUntil(cluster, () => isKnown(first) && isKnown(second), 5000, 200)
      await job.stop()
    }
    await cluster.pass(10_000)

    for (const viewer of [first, second]) {
      const left = viewer.node.members().filter(({ status }) => status === 'left')
      expect(left.map(({ name }) => name)).toEqual(names.slice(-200))
      const missing = viewer.node.conditions().filter(({ kind }) => kind === 'server-dead')
      expect(missing).toMatchObject([{ server: dead.name }])
    }
  },
)
