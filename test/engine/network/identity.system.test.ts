import { cp, mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, test, type TestContext } from 'vitest'
import type { ProcessContext } from '../../support/server-process.ts'
import { ip, Lan } from '../../support/lan.ts'
import { expectWithin, hasJoined, NodeProcess, startCluster } from '../../support/servers.ts'

async function makeDirectory(test: TestContext): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'lampfield-live-'))
  test.onTestFinished(() => rm(directory, { recursive: true, force: true }))
  return directory
}

const setLamp = ({ node }: ProcessContext, state: string): Promise<void> =>
  node.set('device_state', 'Custom:door', state as 'INUSE')
const shows = ({ node }: ProcessContext, state: string): boolean =>
  node.get('device_state', 'Custom:door') === state

describe('the identity of a server', () => {
  test('differs between data directories on one machine', async (t) => {
    const {
      hosts: [host],
    } = new Lan(t, 1)
    const directory = await makeDirectory(t)
    const starts = ['a', 'b', 'c'].map((name) =>
      NodeProcess.start(t, {
        host: host!,
        mdns: true,
        listen: ['0.0.0.0:0'],
        dataDirectory: join(directory, name),
      }),
    )
    const servers = await Promise.all(starts)
    await Promise.all(servers.map((server) => server.until(hasJoined, 3)))
    expect(
      new Set(await Promise.all(servers.map((server) => server.run(({ node }) => node.entity))))
        .size,
    ).toBe(3)
  })

  test('is unique without a hardware address', async (t) => {
    const { hosts } = new Lan(t, 2)
    const dataDirectory = join(await makeDirectory(t), 'data')
    const entities: string[] = []
    for (const host of hosts) {
      ip(`-n ${host} link delete eth0`)
      const server = await NodeProcess.start(t, { host, dataDirectory })
      entities.push(await server.run(({ node }) => node.entity))
      await server.run(({ node }) => node.stop())
      // Remove the data directory, so that the next iteration behaves like a different machine.
      await rm(dataDirectory, { recursive: true })
    }
    expect(new Set(entities).size).toBe(2)
  })

  test('needs no repair after the loss of its data directory', async (t) => {
    const dataDirectory = join(await makeDirectory(t), 'data')
    const [other, before] = await startCluster(t, [{}, { dataDirectory }])
    await before.run(setLamp, 'INUSE')
    await other.until(shows, 'INUSE')
    const entity = await before.run(({ node }) => node.entity)
    before.signal('SIGKILL')
    await rm(dataDirectory, { recursive: true })
    const peers = await other.run(({ node }) => node.addresses())
    const after = await NodeProcess.start(t, { dataDirectory, peers })
    await after.run(setLamp, 'RINGING')
    await other.until(shows, 'RINGING')
    const members = await other.run(({ node }) =>
      node.members().map(({ entity, status }) => `${entity} ${status}`),
    )
    expect(members).toEqual([expect.stringContaining('self'), `${entity} alive`])
  })

  test.for(['with one entity_id', 'with a copied data directory'])(
    'is reported as duplicate, without flicker, for two servers %s',
    async (kind, t) => {
      const directory = await makeDirectory(t)
      const [original, copy] = [join(directory, 'original'), join(directory, 'copy')]
      const servers = await startCluster(t, [
        { name: 'other' },
        { name: 'original', dataDirectory: original },
      ])
      await servers[1].run(setLamp, 'INUSE')
      await servers[0].until(shows, 'INUSE')
      const peers = await servers[0].run(({ node }) => node.addresses())
      if (kind === 'with a copied data directory') await cp(original, copy, { recursive: true })
      const entityId = await servers[1].run(({ node }) => node.entity)
      const twin = await NodeProcess.start(t, {
        name: 'twin',
        peers,
        dataDirectory: copy,
        ...(kind === 'with one entity_id' && { entityId }),
      })
      await twin.run(setLamp, 'RINGING')
      const reportsBothNames = async ({ node, warnings }: ProcessContext): Promise<boolean> => {
        const alarms = node.members().flatMap(({ alarms }) => alarms)
        const texts = [alarms.join(), (await node.check()).alarms.join(), warnings.join()]
        return texts.every(
          (text) => text.includes('twin (127.0.0.1)') && text.includes('original (127.0.0.1)'),
        )
      }
      await expectWithin(
        5000,
        `two servers ${kind} are named`,
        Promise.all([...servers, twin].map((server) => server.until(reportsBothNames))),
      )
      const changes = ({ events }: ProcessContext): string[] =>
        events.flatMap(({ type, detail }) => (type === 'change' ? [detail.after] : []))
      expect(await servers[0].run(changes)).toEqual(['INUSE', 'RINGING'])
    },
  )
})

describe('the cluster key', () => {
  test('is rotated server by server without flicker, which locks the old key out', async (t) => {
    const directory = await makeDirectory(t)
    const [oldKey, newKey] = [new Uint8Array(32).fill(1), new Uint8Array(32).fill(2)]
    const options = ['a', 'b'].map((name) => ({
      name,
      dataDirectory: join(directory, name),
      clusterKey: [oldKey],
    }))
    const servers = await startCluster(t, options)
    for (const [index, server] of servers.entries()) {
      await server.run(({ node }, key) => node.set('device_state', key, 'INUSE'), `Custom:${index}`)
    }
    for (const clusterKey of [[oldKey, newKey], [newKey, oldKey], [newKey]]) {
      for (const index of [0, 1]) {
        const other = servers[1 - index]!
        await other.until(({ node }) => node.list('device_state').length === 2)
        await servers[index]!.run(({ node }) => node.stop({ returnMs: 10_000 }))
        servers[index]!.signal('SIGKILL')
        const peers = await other.run(({ node }) => node.addresses())
        servers[index] = await NodeProcess.start(t, { ...options[index], clusterKey, peers })
        await Promise.all(servers.map((server) => server.until(hasJoined, 2)))
        const lostLamps = ({ events }: ProcessContext) =>
          events.filter(({ type, detail }) => type === 'change' && detail.after === undefined)
        expect(await other.run(lostLamps)).toEqual([])
      }
    }
    const peers = await servers[0]!.run(({ node }) => node.addresses())
    for (const clusterKey of [oldKey, undefined]) {
      const outsider = await NodeProcess.start(t, { peers, clusterKey })
      await servers[0]!.until(({ warnings }) =>
        warnings.some((text) => text.includes('127.0.0.1 tried to connect')),
      )
      expect(
        await outsider.run(({ node }) => [...node.members(), ...node.list('device_state')].length),
      ).toBe(1)
    }
  })
})
