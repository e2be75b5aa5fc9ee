/** Tests the guarantees of the library's public API, including under unusual or careless use. */
import { getEventListeners } from 'node:events'
import {
  createNode,
  defineChannel,
  isFiniteNumber,
  latestReducer,
  sumReducer,
  unionReducer,
  type AlarmEvent,
  type NodeOptions,
} from 'lampfield'
import type { VirtualCluster, VirtualServer } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { FaithfulCluster } from '../../support/virtual-cluster.ts'
import { waitUntilAllAlive, waitUntil } from '../../support/virtual-wait.ts'

interface User {
  readonly name: string | null
  readonly seen?: Date
}
const users = defineChannel({
  name: 'users',
  value: (value: unknown): value is User => value !== 'nobody',
  reducer: latestReducer<User>(),
})
const numbers = defineChannel({
  name: 'numbers',
  value: isFiniteNumber,
  reducer: latestReducer<number>(),
})

async function startFirstServer(
  options: NodeOptions = { channels: [users, numbers] },
): Promise<{ cluster: VirtualCluster; a: VirtualServer }> {
  const cluster = new FaithfulCluster({ seed: 1 })
  const [a] = await cluster.add(1, options)
  return { cluster, a: a }
}

describe('a server without a data directory', () => {
  test('can restart repeatedly without filling the entry limit', async () => {
    const { cluster, a } = await startFirstServer({ channels: [numbers], entriesMax: 100 })
    for (let start = 1; start <= 10; start += 1) {
      // Without storage or a fixed entity ID, the cluster sees each start as a new server.
      const [b] = await cluster.add(1, {
        channels: [numbers],
        entityId: undefined,
        storage: undefined,
      })
      for (let key = 0; key < 30; key += 1) await b.node.set(numbers, `${key}`, start)
      await waitUntil(cluster, () => a.node.get(numbers, '29') === start, 5000)
      if (start % 2 === 0) await b.stop()
      else b.kill()
    }
  })

  test('is removed from the member list a minute after it has gone', async () => {
    const { cluster, a } = await startFirstServer({ channels: [numbers] })
    const [b, c] = await cluster.add(2, {
      channels: [numbers],
      entityId: undefined,
      storage: undefined,
    })
    const [d] = await cluster.add(1, { channels: [numbers] })
    await waitUntilAllAlive(cluster)
    b.kill()
    await c.stop()
    await d.stop()
    await cluster.pass(5000)
    expect(a.node.members()).toHaveLength(4)
    await cluster.pass(70_000)
    // server4 stays listed, because it has a fixed entity ID and can therefore return.
    expect(a.node.members().map(({ name, status }) => `${name} ${status}`)).toEqual([
      'server1 self',
      'server4 left',
    ])
  })
})

const numberedKeys = (count: number): string[] =>
  Array.from({ length: count }, (_, index) => `${index}`)

describe('a node', () => {
  test('reports a server that exceeds the entry limit from its start', async () => {
    const { cluster, a } = await startFirstServer({ channels: [numbers], entriesMax: 10 })
    const [b] = await cluster.add(1, { channels: [numbers] })
    await b.stop()
    await cluster.letRun(
      b.start({
        prepare: async () =>
          void (await Promise.all(numberedKeys(20).map((key) => b.node.set(numbers, key, 1)))),
      }),
    )
    await cluster.pass(3000)
    expect((await cluster.letRun(a.node.check())).alarms.join()).toContain('20 entries')
  })

  test('obeys the last of overlapping start and stop calls', async () => {
    const { cluster, a } = await startFirstServer()
    const { node } = a
    const statusAfter = async (...calls: ('start' | 'stop')[]): Promise<string> => {
      await cluster.letRun(Promise.all(calls.map((call) => node[call]())))
      return node.status
    }
    expect(await statusAfter('stop', 'start')).toBe('running')
    expect(await statusAfter('stop', 'start', 'stop')).toBe('stopped')
    expect(await statusAfter('start', 'stop')).toBe('stopped')
    expect(await statusAfter('start', 'start')).toBe('running')
    expect(await statusAfter('stop', 'stop', 'start', 'stop', 'start')).toBe('running')
    const starting = new AbortController()
    await node.stop()
    const started = node.start({ signal: starting.signal })
    starting.abort()
    await expect(cluster.letRun(started)).rejects.toMatchObject({ code: 'aborted' })
    expect(await statusAfter('start')).toBe('running')
  })

  test('emits changes in order, including those that a listener causes', async () => {
    const { a } = await startFirstServer()
    const changes = a.node.watch('*', { channel: numbers })
    const observedValues: unknown[] = []
    a.node.addEventListener(
      'change',
      ({ detail }) => void (detail.after === 1 && a.node.set(numbers, 'x', 2)),
    )
    a.node.addEventListener(
      'entry',
      ({ detail }) => void (detail.value === 2 && a.node.set(numbers, 'x', 3)),
    )
    a.node.addEventListener('change', ({ detail }) => void observedValues.push(detail.after))
    await a.node.set(numbers, 'x', 1)
    expect(observedValues).toEqual([1, 2, 3])
    expect((await changes.next()).value?.after).toBe(3)
  })

  test('removes its abort listener when a watch ends', async () => {
    const { a } = await startFirstServer()
    const { signal } = new AbortController()
    for (let round = 0; round < 3; round += 1) {
      await a.node.set(numbers, 'x', round)
      for await (const { after } of a.node.watch('*', {
        channel: numbers,
        initial: true,
        signal,
      })) {
        if (after === round) break
      }
      const listener = (): void => {}
      a.node.addEventListener('change', listener, { signal })
      a.node.removeEventListener('change', listener)
    }
    expect(getEventListeners(signal, 'abort')).toHaveLength(0)
  })

  test('accepts unset during and after its stop', async () => {
    const { a } = await startFirstServer()
    await expect(createNode().unset('device_state', 'x')).rejects.toMatchObject({
      code: 'not-running',
    })
    await a.node.set(numbers, 'x', 1)
    const stopped = a.node.stop()
    expect(await a.node.unset(numbers, 'x')).toBe(true)
    await stopped
    expect(await a.node.unset(numbers, 'x')).toBe(false)
  })

  test('resolves settled once it has the states of the others, while they keep writing', async () => {
    const { cluster, a } = await startFirstServer({ channels: [numbers] })
    expect((await cluster.letRun(a.node.settled())).members).toEqual([])
    expect(cluster.clock.now()).toBeGreaterThan(3000)
    await cluster.add(1, { channels: [numbers] })
    await waitUntilAllAlive(cluster)
    for (const key of numberedKeys(20_000)) void a.node.set(numbers, key, 1)
    await cluster.pass(5000)
    const [c] = await cluster.add(1, { channels: [numbers] })
    expect(c.node.list(numbers)).toHaveLength(0)
    const startedAt = cluster.clock.now()
    // Keep another server writing, so that `settled()` cannot rely on the cluster going quiet.
    const change = (): void => {
      void a.node.set(numbers, 'x', cluster.clock.now())
      cluster.clock.after(1, change)
    }
    change()
    expect((await cluster.letRun(c.node.settled())).members).toHaveLength(2)
    expect(c.node.list(numbers)).toHaveLength(20_001)
    expect(cluster.clock.now() - startedAt).toBeLessThan(3000)
  })

  test('names the oldest server as leader, as long as it sees a majority', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const leaders = (): string[] =>
      cluster.servers.flatMap(({ name, node }) =>
        name !== 'server1' &&
        node.status === 'running' &&
        node.leader(numbers, { servers: 3 })?.status === 'self'
          ? name
          : [],
      )
    const seenLeaders = new Set<string>()
    const expectLeaderDuring = async (name: string | undefined, ms: number): Promise<void> => {
      for (
        const endMs = cluster.clock.now() + ms;
        cluster.clock.now() < endMs;
        await cluster.pass(10)
      ) {
        seenLeaders.add(leaders().join())
        expect(leaders().length).toBeLessThan(2)
      }
      expect(leaders()[0]).toBe(name)
    }
    // server1 is the oldest, but it stands for another application that does not use the channel,
    // so it must not become the leader.
    await cluster.add(1, { channels: ['device_state'] })
    await cluster.add(1, { channels: [numbers] })
    await expectLeaderDuring(undefined, 10_000)
    await cluster.add(2, { channels: [numbers] })
    await expectLeaderDuring('server2', 5000)
    const [, b, c, d] = cluster.servers
    expect(d!.node.leader(numbers)).toMatchObject({ name: 'server2', status: 'alive' })
    b!.kill()
    await b!.node.stop().catch(() => {})
    await expectLeaderDuring('server3', 5000)
    await b!.start()
    await expectLeaderDuring('server3', 5000)
    cluster.hub.partition(['server3'], ['server1', 'server2', 'server4'])
    await cluster.pass(5000)
    expect(c!.node.leader(numbers, { servers: 3 })).toBeUndefined()
    expect(leaders()).toEqual(['server4'])
  })
})

describe('a channel defined by the application', () => {
  test.each(['check', 'reducer'])(
    'hides only the remote value for which its %s throws, with an alarm',
    async (throwingFunction) => {
      const nameLengthOf = (value: unknown): number => (value as { name: string }).name.length
      const strict = defineChannel({
        name: 'users',
        value: (value: unknown): value is User =>
          throwingFunction === 'reducer' || nameLengthOf(value) > 0,
        reducer: {
          name: 'latest',
          reduce: (entries) => entries.reduce((sum, { value }) => sum + nameLengthOf(value), 0),
        },
      })
      const { cluster, a } = await startFirstServer()
      const keys = Array.from({ length: 100 }, (_, key) => `${key}`)
      for (const key of keys) {
        await a.node.set(users, key, { name: key === '4' ? null : 'ann' })
      }
      const [b] = await cluster.add(1, { channels: [strict] })
      const alarms: AlarmEvent[] = []
      b.node.addEventListener('alarm', ({ detail }) => void alarms.push(detail))
      await waitUntil(cluster, () => b.node.list(strict).length === 99 && alarms.length > 0, 10_000)
      expect(b.node.get(strict, '4')).toBeUndefined()
      expect(b.node.snapshot(strict).has('4')).toBe(false)
      expect(alarms[0]!.entity).toBe(a.node.entity)
      for (const word of ['users', '"4"', 'server1', 'null']) {
        expect(alarms[0]!.sentence).toContain(word)
      }
      expect((await cluster.letRun(b.node.check())).agreed).toBe(false)
      expect(b.node.explain(strict, '4').value).toBeUndefined()

      // A valid value from another server still takes effect for the key, and the alarm clears once
      // the bad value is replaced.
      await b.node.set(strict, '4', { name: 'bob' })
      expect(b.node.get(strict, '4')).toBe(3)
      await a.node.set(users, '4', { name: 'ann' })
      await waitUntil(
        cluster,
        () => b.node.get(strict, '4') === 6 && alarms.at(-1)!.phase === 'over',
        5000,
      )
    },
  )

  test('copies values, so that the caller cannot change the state', async () => {
    const { cluster, a } = await startFirstServer()
    const [b] = await cluster.add(1, { channels: [users, numbers] })
    await waitUntilAllAlive(cluster)
    const observedValues: unknown[] = []
    b.node.addEventListener('change', ({ detail }) => void observedValues.push(detail.after))
    a.node.addEventListener('change', ({ detail }) =>
      Object.assign(detail.after as object, { name: 'changed' }),
    )
    const user = { name: 'ann' }
    await a.node.set(users, 'x', user)
    user.name = 'bob'
    const reads = (): unknown[] => [
      a.node.get(users, 'x'),
      a.node.list(users)[0]!.value,
      [...a.node.entries(users)][0]!.value,
    ]
    for (const read of [...reads(), ...reads()]) {
      expect(read).toEqual({ name: 'ann' })
      Object.assign(read as object, { name: 'changed' })
    }
    // A snapshot is shared by all readers instead of being copied, so its values are frozen.
    expect(() => Object.assign(a.node.snapshot(users).get('x')!, { name: 'changed' })).toThrow(
      TypeError,
    )
    await cluster.pass(100)
    await a.node.set(users, 'x', user)
    await cluster.pass(100)
    expect(observedValues).toEqual([{ name: 'ann' }, { name: 'bob' }])
  })

  test('refuses a value that would not survive encoding, with the path of the field', async () => {
    const { a } = await startFirstServer()
    const circular: Record<string, unknown> = {}
    circular['self'] = circular
    const refused: readonly (readonly [unknown, string])[] = [
      [{ name: 'ann', seen: new Date(0) }, 'value.seen is a Date'],
      [{ name: 'ann', rooms: [{ size: 1n }] }, 'value.rooms[0].size is a BigInt'],
      [circular, 'value.self is an object that contains itself'],
      [[1, undefined], 'value[1] is undefined'],
      [{ size: Number.NaN }, 'value.size is NaN'],
      [new Map(), 'value is a Map'],
      [undefined, 'value is undefined'],
    ]
    for (const [value, message] of refused) {
      const call = a.node.set(users, 'x', value as User)
      await expect(call).rejects.toMatchObject({
        code: 'invalid-argument',
        message: expect.stringContaining(message),
      })
    }
    await a.node.set(users, 'x', { name: 'ann', seen: undefined })
    expect(a.node.get(users, 'x')).toStrictEqual({ name: 'ann' })
  })

  test('infers the types of values and events from its validator', async () => {
    const inferred = defineChannel({
      name: 'inferred',
      value: isFiniteNumber,
      reducer: latestReducer(),
    })
    const plain = defineChannel({ name: 'plain', value: isFiniteNumber })
    const { a } = await startFirstServer({ channels: [inferred, plain, 'device_state'] })
    // @ts-expect-error The channel accepts numbers, not strings.
    await expect(a.node.set(inferred, 'x', 'text')).rejects.toMatchObject({
      code: 'invalid-argument',
    })
    // @ts-expect-error The type is also inferred for a channel without a reducer.
    await expect(a.node.set(plain, 'x', 'text')).rejects.toMatchObject({ code: 'invalid-argument' })
    defineChannel({
      name: 'texts',
      value: (value: unknown): value is string => typeof value === 'string',
      // @ts-expect-error `sumReducer` needs a channel of numbers.
      reducer: sumReducer,
    })
    const sums: number[] = []
    const recordSum = ({
      detail,
    }: {
      detail: { before: number | undefined; after: number | undefined }
    }): void => void sums.push((detail.before ?? 0) + (detail.after ?? 0))
    a.node.addEventListener('change', recordSum, { channel: inferred })
    a.node.addEventListener('change', recordSum, { channel: plain, once: true })
    a.node.addEventListener('entry', ({ detail }) => void sums.push(detail.value?.valueOf() ?? 0), {
      channel: plain,
    })
    await a.node.set('device_state', 'x', 'INUSE')
    await a.node.set(inferred, 'x', 1)
    await a.node.set(inferred, 'x', 2)
    await a.node.set(plain, 'x', 10)
    await a.node.set(plain, 'x', 20)
    a.node.removeEventListener('change', recordSum)
    await a.node.set(inferred, 'x', 5)
    expect(sums).toEqual([1, 3, 10, 10, 20])
  })

  test('warns if it is persistent and the node has no data directory', async () => {
    const persistentChannel = defineChannel({
      name: 'kept',
      value: isFiniteNumber,
      persistent: true,
    })
    const warnings: string[] = []
    const onWarning = ({ message }: Error): void => void warnings.push(message)
    process.on('warning', onWarning)
    createNode({ cluster: 'shop', channels: [persistentChannel, 'device_state'] })
    createNode({ cluster: 'shop', channels: [persistentChannel], dataDirectory: '/nowhere' })
    await new Promise((resolve) => setImmediate(resolve))
    process.off('warning', onWarning)
    expect(warnings).toEqual([expect.stringMatching(/saved.*dataDirectory/)])
  })

  test('accepts a Standard Schema as the validator of a union channel', async () => {
    const isString = (value: unknown): value is string => typeof value === 'string'
    const schema = {
      '~standard': {
        version: 1,
        vendor: 'test',
        validate: (value: unknown) =>
          Array.isArray(value) && value.every(isString)
            ? { value }
            : { issues: [{ path: [0, { key: 'name' }], message: 'no text' }] },
        types: undefined as { readonly input: string[]; readonly output: string[] } | undefined,
      },
    } as const
    const rooms = defineChannel({ name: 'rooms', value: schema, reducer: unionReducer })
    const cluster = new FaithfulCluster({ seed: 1 })
    const [a, b] = await cluster.add(2, { channels: [rooms] })
    await a.node.set(rooms, 'lobby', ['ann', 'bob'])
    await b.node.set(rooms, 'lobby', ['bob', 'eve'])
    const people = (): string[] | undefined => a.node.get(rooms, 'lobby')
    await waitUntil(cluster, () => people()?.join() === 'ann,bob,eve', 5000)
    // @ts-expect-error The schema requires an array of strings.
    const refused = a.node.set(rooms, 'lobby', [1])
    await expect(refused).rejects.toMatchObject({
      code: 'invalid-argument',
      message: expect.stringContaining('0: name: no text'),
    })
  })
})
