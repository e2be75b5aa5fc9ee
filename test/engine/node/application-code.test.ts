/**
 * Checks that application code cannot disturb a node, either through callbacks that throw or by
 * mutating the results it gets.
 */
import { defineChannel, latestReducer } from 'lampfield'
import { describe, expect, test } from 'vitest'
import { FaithfulCluster } from '../../support/virtual-cluster.ts'
import { waitUntil } from '../../support/virtual-wait.ts'

const notes = {
  name: 'notes',
  value: (value: unknown): value is string => typeof value === 'string',
}

const throwForBadKey =
  <TResult>(result: TResult) =>
  (key: string): TResult => {
    if (key === 'bad') throw new Error('unexpected key')
    return result
  }

describe('a channel callback that throws for a key written by another node', () => {
  test.for([
    ['keyFault', false, { keyFault: throwForBadKey(undefined) }],
    ['keyFault of a lasting key', true, { keyFault: throwForBadKey(undefined) }],
    ['lasting', true, { lasting: throwForBadKey(true) }],
    ['persistent', true, { persistent: throwForBadKey(true) }],
  ] as const)(
    'affects only that key, with an alarm while it exists: %s',
    async ([, lasting, options]) => {
      const cluster = new FaithfulCluster({ seed: 1 })
      const [writer] = await cluster.add(1, { channels: [defineChannel({ ...notes, lasting })] })
      for (const key of ['bad', 'good']) await writer.node.set('notes', key, 'x')
      const [reader] = await cluster.add(1, {
        channels: [defineChannel({ ...notes, lasting, ...options })],
      })
      const { node } = reader
      const alarms = () => node.members().flatMap(({ alarmDetails }) => alarmDetails)

      await cluster.waitFor(() => node.hasJoined())
      expect(node.list('notes')).toEqual([{ key: 'good', value: 'x' }])
      expect(alarms()).toMatchObject([
        { kind: 'value-refused', sentence: expect.stringContaining('unexpected key') },
      ])

      await writer.node.unset('notes', 'bad')
      await waitUntil(cluster, () => alarms().length === 0, 70_000, 500)
    },
  )
})

describe('a reducer whose explanation throws', () => {
  test.for([new Error('no words'), 'no words'])('is quoted by explain(): %s', async (error) => {
    const explain = (): string => {
      throw error
    }
    const channel = defineChannel({ ...notes, reducer: { ...latestReducer<string>(), explain } })
    const [server] = await new FaithfulCluster({ seed: 1 }).add(1, { channels: [channel] })
    await server.node.set(channel, 'a', 'x')
    expect(server.node.explain(channel, 'a').rule).toBe('The reducer throws "no words".')
  })
})

describe('until()', () => {
  test('rejects with the error of its condition', async () => {
    const [server] = await new FaithfulCluster({ seed: 1 }).add(1)
    await expect(server.node.until(() => throwForBadKey(true)('bad'))).rejects.toThrow(
      'unexpected key',
    )
  })

  test('rejects when its signal is aborted during the wait', async () => {
    const [server] = await new FaithfulCluster({ seed: 1 }).add(1)
    const controller = new AbortController()
    const waiting = server.node.until(() => false, { signal: controller.signal })
    controller.abort()
    await expect(waiting).rejects.toMatchObject({ code: 'aborted' })
  })
})

describe('a result of the library', () => {
  /** Recursively deletes every property of `value`, except in frozen objects. */
  function wipe(value: any): void {
    if (typeof value !== 'object' || value === null) return
    for (const [name, field] of Object.entries(value)) {
      wipe(field)
      Reflect.deleteProperty(value, name)
    }
  }

  test('can be mutated without affecting the node', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [{ node }] = await cluster.add(2)
    node.introduce(() => ({ page: 'here' }))
    node.addEventListener('change', ({ detail }) => wipe([detail.before, detail.after]))
    await node.set('mwi', '100@default', { newMessages: 1, oldMessages: 0 })
    await cluster.pass(1000)

    const readAll = () => [
      node.get('mwi', '100@default'),
      node.own('mwi', '100@default'),
      node.explain('mwi', '100@default'),
      node.list('mwi'),
      [...node.entries('mwi')],
      [...node.snapshot('mwi')],
      node.members(),
      node.leader('mwi'),
      node.channels(),
      node.addresses(),
      node.stats(),
    ]
    const before = structuredClone(readAll())
    wipe(readAll())
    expect(readAll()).toEqual(before)
  })

  test('refuses changes if it is the snapshot that all readers share', async () => {
    const [server] = await new FaithfulCluster({ seed: 1 }).add(1)
    const snapshot = server.node.snapshot('device_state') as Map<string, string>
    expect(() => snapshot.set('PJSIP/100', 'INUSE')).toThrow('a snapshot cannot be changed')
    expect(Object.isFrozen(snapshot)).toBe(true)
  })
})

describe('invariant 15: check', () => {
  test('finds reducers whose results differ only after 200 characters', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    for (const end of ['a', 'b']) {
      const reducer = { name: 'long', reduce: () => 'x'.repeat(300) + end }
      await cluster.add(1, { channels: [defineChannel({ ...notes, reducer })] })
    }
    const { node } = cluster.servers[0]!
    await node.set('notes', 'door', 'x')
    await cluster.pass(2000)

    expect(await cluster.letRun(node.check())).toMatchObject({
      agreed: false,
      members: [{ findings: [expect.stringContaining('"door"')] }],
    })
  })
})
