/** Tests nodes that adopt the rule of a channel from its publishers, which may be of the last release. */
import { describe, expect, test } from 'vitest'
import * as today from '../../../src/index.ts'
import { isFiniteNumber, type NodeOptions } from '../../../src/index.ts'
import { defineReaderChannel } from '../../../src/engine/model/reader-channel.ts'
import { entityIdOf, VirtualServer } from '../../../src/testing/virtual-cluster.ts'
import { exportsOf, lastRelease, libraryOf } from '../../support/releases.ts'
import { FaithfulCluster } from '../../support/virtual-cluster.ts'

const night = 'Custom:night'
const patterns = { latestDevices: ['Custom:night*'] }
const readOnly = { channels: [{ channel: 'device_state', publish: false }] }

/** A cluster that records the alarms of all its servers. */
class Site extends FaithfulCluster {
  readonly alarms: string[] = []

  constructor(private readonly publishers: string) {
    super({ seed: 1 })
  }

  async start(options: NodeOptions, role?: 'publisher'): Promise<VirtualServer> {
    const number = this.servers.length + 1
    const server = new VirtualServer(this, `pbx${number}`, {
      entityId: entityIdOf(number),
      ...options,
    })
    if (role === 'publisher' && this.publishers === lastRelease) {
      server.release = await libraryOf(lastRelease)
    }
    this.servers.push(server)
    await server.start()
    server.node.addEventListener('alarm', ({ detail: { kind, sentence } }) => {
      if (kind !== 'unheard') this.alarms.push(sentence)
    })
    return server
  }

  async expectHealthy(...servers: VirtualServer[]): Promise<void> {
    expect(this.alarms).toEqual([])
    for (const { node } of servers) {
      expect(await this.letRun(node.check())).toMatchObject({ agreed: true, alarms: [] })
    }
  }
}

describe.for(['today', lastRelease])('beside publishers of %s', (release) => {
  describe.for([
    ['a wallboard', readOnly],
    ['a program with the default channels', {}],
  ] as const)('%s without latestDevices', ([, options]) => {
    async function startSite() {
      const site = new Site(release)
      const a = await site.start(patterns, 'publisher')
      const b = await site.start(patterns, 'publisher')
      await site.pass(5000)
      await a.node.set('device_state', night, 'INUSE')
      await site.pass(100)
      await b.node.set('device_state', night, 'NOT_INUSE')
      await site.pass(100)
      return { site, a, b, wall: await site.start(options) }
    }

    test('shows only what the PBXs show, and causes no alarm', async () => {
      const { site, a, b, wall } = await startSite()
      const shown: unknown[] = []
      wall.node.addEventListener('change', ({ detail }) => shown.push(detail.after))
      await site.pass(5000)
      await a.node.unset('device_state', night)
      await site.pass(5000)

      expect(shown).toEqual(['NOT_INUSE', undefined])
      await site.expectHealthy(a, b, wall)
      expect(wall.node.channels()[0]).toMatchObject({ subscribers: 3 })
    })

    test('keeps the rule when all PBXs are dead, and passes it on', async () => {
      const { site, a, b, wall } = await startSite()
      await site.pass(5000)
      for (const server of [a, b]) server.kill()
      await site.pass(5000)
      const secondWall = await site.start(options)
      await site.pass(10_000)

      for (const { node } of [wall, secondWall]) {
        expect(node.get('device_state', night)).toBe('NOT_INUSE')
      }
    })

    test('follows when the PBXs change their patterns', async () => {
      const { site, a, b, wall } = await startSite()
      await site.pass(5000)

      for (const [latestDevices, expected] of [
        [[], 'INUSE'],
        [['Custom:*'], 'NOT_INUSE'],
      ] as const) {
        for (const server of [a, b]) await server.stop()
        for (const server of [a, b]) await server.start({ latestDevices })
        await site.pass(10_000)

        expect(a.node.get('device_state', night)).toBe(expected)
        expect(wall.node.get('device_state', night)).toBe(expected)
        await site.expectHealthy(a, wall)
      }
    })
  })

  describe("a reader of an application's channel", async () => {
    // A release recognises only its own copies of the built-in reducers.
    const library = release === 'today' ? today : await exportsOf(lastRelease)
    const { defineChannel, maxReducer, minReducer, sumReducer, unionReducer } = library
    const isAnything = (value: unknown): value is unknown => value !== undefined
    const isList = (value: unknown): value is string[] => Array.isArray(value)
    const startReader = (site: Site): Promise<VirtualServer> =>
      site.start({ channels: [{ channel: defineReaderChannel('rooms'), publish: false }] })

    test.for([
      ['sum', { value: isFiniteNumber, reducer: sumReducer }, 2, 3, 5],
      ['min', { value: isFiniteNumber, reducer: minReducer }, 2, 3, 2],
      ['max', { value: isFiniteNumber, reducer: maxReducer }, 3, 2, 3],
      ['union', { value: isList, reducer: unionReducer }, ['x'], ['y'], ['x', 'y']],
      ['latest', { value: isAnything }, 'x', null, null],
    ] as const)('combines with the reducer %s', async ([, definition, first, second, expected]) => {
      const site = new Site(release)
      const options = { channels: [defineChannel<any>({ name: 'rooms', ...definition })] }
      const a = await site.start(options, 'publisher')
      const b = await site.start(options, 'publisher')
      await a.node.set('rooms', 'chess', first)
      await site.pass(5000)
      await b.node.set('rooms', 'chess', second)
      const reader = await startReader(site)
      await site.pass(5000)

      expect(reader.node.list('rooms')).toEqual([{ key: 'chess', value: expected }])
      await site.expectHealthy(a, b, reader)
    })

    test.for([
      ['all', true],
      ['some', (key: string) => key !== 'guest'],
    ] as const)('shows deletions and expiries if %s keys are lasting', async ([, lasting]) => {
      const site = new Site(release)
      const options = { channels: [defineChannel({ name: 'rooms', value: isAnything, lasting })] }
      const a = await site.start(options, 'publisher')
      const b = await site.start(options, 'publisher')
      await site.pass(5000)
      for (const key of ['chess', 'go', 'poker', 'guest']) await a.node.set('rooms', key, 'a')
      await a.node.set('rooms', 'bingo', 'a', { ttlMs: 20_000 })
      await site.pass(100)
      await b.node.unset('rooms', 'go')
      const reader = await startReader(site)
      const expectSame = async (keys: readonly string[]): Promise<void> => {
        await site.pass(8000)
        expect(reader.node.snapshot('rooms')).toEqual(b.node.snapshot('rooms'))
        expect(reader.node.list('rooms').map(({ key }) => key)).toEqual(keys)
      }

      await expectSame(['bingo', 'chess', 'guest', 'poker'])
      expect(reader.node.explain('rooms', 'go').entries.filter(({ counted }) => counted)).toEqual(
        [],
      )
      await b.node.unset('rooms', 'poker')
      await expectSame(['bingo', 'chess', 'guest'])
      expect(reader.node.explain('rooms', 'poker').entries.map(({ value }) => value)).not.toContain(
        null,
      )
      await site.expectHealthy(a, b, reader)
      await a.stop()
      await expectSame(lasting === true ? ['chess', 'guest'] : ['chess'])
    })

    test("has only the entries under the application's own reducer, and no vote", async () => {
      const site = new Site(release)
      const reducer = { name: 'sum', reduce: (entries: readonly unknown[]) => entries.length }
      const options = {
        channels: [defineChannel({ name: 'rooms', value: isFiniteNumber, reducer })],
      }
      const reader = await startReader(site)
      const a = await site.start(options, 'publisher')
      await a.node.set('rooms', 'chess', 7)
      await site.pass(5000)

      expect(reader.node.explain('rooms', 'chess')).toMatchObject({
        value: undefined,
        entries: [{ name: a.node.name, value: 7 }],
        rule: expect.stringContaining('its own reducer'),
      })
      await site.expectHealthy(a, reader)
      expect(a.node.leader('rooms')?.name).toBe(a.node.name)
      expect(a.node.leader('rooms', { servers: 3 })).toBeUndefined()
    })
  })
})

describe('a reader with a store that loses power', () => {
  const rooms = { channels: [today.defineChannel({ name: 'rooms', value: isFiniteNumber })] }
  const reads = { channel: defineReaderChannel('rooms'), publish: false }

  test.for([
    ['no alarm in an application', rooms, { channels: ['shared_db', reads] }, []],
    ['an alarm on a PBX, if it is one', {}, { channels: ['device_state', reads] }, ['server-dead']],
    ['an alarm on a PBX, if it is a wallboard', {}, readOnly, ['server-dead']],
  ] as const)('leaves %s', async ([, options, readerOptions, expected]) => {
    const site = new Site('today')
    const server = await site.start(options)
    const reader = await site.start(readerOptions)
    await site.pass(5000)

    reader.kill({ power: true })
    await site.pass(70_000)
    const kinds = server.node.conditions().map(({ kind }) => kind)
    expect(kinds.filter((kind) => kind === 'server-dead')).toEqual(expected)
  })
})

describe('a program without latestDevices that writes a switch', () => {
  async function startSite() {
    const site = new Site('today')
    const pbx = await site.start(patterns)
    const program = await site.start({})
    await site.pass(5000)
    return { site, pbx, program }
  }

  test('does not show its overwritten value after a restart', async () => {
    const { site, pbx, program } = await startSite()
    await program.node.set('device_state', night, 'INUSE')
    await site.pass(100)
    expect(pbx.node.get('device_state', night)).toBe('INUSE')
    await pbx.node.set('device_state', night, 'NOT_INUSE')
    await site.pass(1000)

    await program.stop()
    await program.start()
    expect(program.node.get('device_state', night)).not.toBe('INUSE')
    await site.pass(5000)
    expect(program.node.get('device_state', night)).toBe('NOT_INUSE')
  })

  test('leaves no tombstone behind when the pattern is removed', async () => {
    const { site, pbx, program } = await startSite()
    await program.node.unset('device_state', night)
    await site.pass(100)

    await pbx.stop()
    await pbx.start({ latestDevices: [] })
    await site.pass(5000)

    await site.expectHealthy(pbx, program)
  })
})
