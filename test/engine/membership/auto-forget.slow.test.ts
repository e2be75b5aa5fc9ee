/** Tests the option `forgetAfterMs`, which the setting `forget_after` sets. */
import { createNode } from 'lampfield'
import { entityIdOf, type VirtualServer } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { networks, TwoSides, type NetworkName } from '../../support/outages.ts'
import { addServers, startVirtualCluster } from '../../support/virtual-cluster.ts'
import { waitUntilAllAlive } from '../../support/virtual-wait.ts'

const forgetAfterMs = 30_000
const nodeOptions = { forgetAfterMs, channels: ['device_state', 'mwi', 'shared_db'] }

const namesOn = ({ node }: VirtualServer): string[] => node.members().map(({ name }) => name)
const problemsOn = ({ node }: VirtualServer): string[] =>
  node.conditions().flatMap(({ kind, severity }) => (severity === 'note' ? [] : kind))

describe('a server that has been dead for forgetAfterMs', () => {
  test('leaves the member list, and its alarm ends', async () => {
    const [cluster, a, , c] = await startVirtualCluster(3, nodeOptions)
    const statuses: string[] = []
    a.node.addEventListener('member', ({ detail }) => statuses.push(detail.to))
    c.kill()
    await cluster.waitFor(() => statuses.includes('dead'))

    await cluster.pass(forgetAfterMs - 1)
    expect(problemsOn(a)).toEqual(['server-dead'])
    await cluster.pass(1001)
    expect(namesOn(a)).toEqual(['server1', 'server2'])
    expect(problemsOn(a)).toEqual([])
    expect((await cluster.letRun(a.node.check())).agreed).toBe(true)

    await cluster.pass(2 * forgetAfterMs)
    expect(statuses.slice(statuses.indexOf('dead'))).toEqual(['dead', 'left'])
  })

  test('keeps its values, until the command forget deletes its mailboxes', async () => {
    const [cluster, a, b] = await startVirtualCluster(2, nodeOptions)
    const counts = { newMessages: 1, oldMessages: 0 }
    await b.node.set('mwi', '100@default', counts)
    await b.node.set('shared_db', 'desk/1', 'jo')
    await cluster.pass(1000)
    b.kill()
    await cluster.pass(2 * forgetAfterMs)
    expect(namesOn(a)).toEqual(['server1'])
    expect(a.node.get('mwi', '100@default')).toEqual(counts)
    expect(a.node.get('shared_db', 'desk/1')).toBe('jo')

    expect(await a.node.forget('server2')).toBe(true)
    expect(a.node.get('mwi', '100@default')).toBeUndefined()
  })

  test('raises no alarm after a restart', async () => {
    const [cluster, a, , c] = await startVirtualCluster(3, nodeOptions)
    c.kill()
    await cluster.pass(2 * forgetAfterMs)
    a.kill()
    await a.start()

    const isReported = (): boolean => a.node.conditions().some(({ server }) => server === c.name)
    expect(await cluster.until(isReported, 120_000, 100)).toBeUndefined()
  })

  test('is reported again after a restart without the option', async () => {
    const [cluster, a, b] = await startVirtualCluster(2, nodeOptions)
    b.kill()
    await cluster.pass(2 * forgetAfterMs)
    expect(problemsOn(a)).not.toContain('server-dead')

    await a.stop()
    Object.assign(a.options, { forgetAfterMs: undefined })
    await a.start()
    await cluster.pass(10_000)
    expect(problemsOn(a)).toContain('server-dead')
  })

  test('is also forgotten by a node that has restarted since its death', async () => {
    const [cluster, a, , c] = await startVirtualCluster(3, nodeOptions)
    await cluster.pass(2000)
    await a.stop()
    c.kill()
    await cluster.pass(10_000)
    await a.start()

    await cluster.pass(forgetAfterMs - 1000)
    expect(problemsOn(a)).toEqual(['server-dead'])
    await cluster.pass(10_000)
    expect(problemsOn(a)).toEqual([])
  })

  test('is listed again when it returns, and is an alarm again when it dies', async () => {
    const [cluster, a, , c] = await startVirtualCluster(3, nodeOptions)
    for (let round = 0; round < 2; round += 1) {
      cluster.hub.partition([c.name])
      await cluster.pass(forgetAfterMs - 1000)
      expect(problemsOn(a)).toEqual(['server-dead'])
      await cluster.pass(forgetAfterMs)
      expect(namesOn(a)).toHaveLength(2)

      cluster.hub.heal()
      await waitUntilAllAlive(cluster)
      await cluster.pass(2000)
      expect(namesOn(a)).toHaveLength(3)
    }
  })

  test('is not missed by its partner, nor by a server that joins later', async () => {
    const [cluster, a] = await startVirtualCluster(1, nodeOptions)
    const [standby] = await addServers(cluster, 1, { ...nodeOptions, entityId: entityIdOf(1) })
    standby.node.standBy(true)
    await cluster.pass(20_000)
    standby.kill()
    await cluster.pass(10_000)
    const [late] = await addServers(cluster, 1, nodeOptions)
    await cluster.pass(10_000)
    for (const server of [a, late]) expect(problemsOn(server)).toContain('partner-missing')

    await cluster.pass(forgetAfterMs)
    for (const server of [a, late]) expect(problemsOn(server)).toEqual([])
  })
})

describe.each(Object.keys(networks) as NetworkName[])('a longer partition of %s', (network) => {
  async function healingTimesWith(options: { forgetAfterMs?: number }): Promise<number[]> {
    const sides = await TwoSides.start(network, { options })
    const timesMs = await sides.measure([3 * forgetAfterMs])

    sides.partition()
    await sides.cluster.pass(3 * forgetAfterMs)
    expect(namesOn(sides.left[0]!)).toHaveLength(options.forgetAfterMs === undefined ? 2 : 1)
    for (const server of sides.cluster.servers) {
      server.kill({ power: true })
      await server.start()
    }
    return [...timesMs, await sides.heal(10_000)]
  }

  test('heals exactly as fast as without forgetAfterMs, also after restarts', async () => {
    expect(await healingTimesWith({ forgetAfterMs })).toEqual(await healingTimesWith({}))
  })
})

describe('the option forgetAfterMs', () => {
  test.each([0, -1, 600, Number.NaN])('is refused if it is %d', (value) => {
    expect(() => createNode({ forgetAfterMs: value })).toThrow('forgetAfterMs')
  })
})
