/** Tests what a channel's schema lets through, and what happens when a release changes it. */
import { defineChannel, type StandardSchema } from 'lampfield'
import type { VirtualServer } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { z } from 'zod'
import { addServers, FaithfulCluster } from '../../support/virtual-cluster.ts'

const user = z.object({ name: z.string() })

const defineUsers = (schema: StandardSchema<unknown>, lasting = true) =>
  defineChannel({ name: 'users', value: schema, lasting })

async function setOnNewNode(schema: StandardSchema<unknown>, value: unknown): Promise<unknown> {
  const channels = [defineUsers(schema)]
  const [{ node }] = await addServers(new FaithfulCluster({ seed: 1 }), 1, { channels })
  await node.set('users', 'ann', value)
  return node.get('users', 'ann')
}

describe('set() refuses a field that the schema drops', () => {
  const ann = { name: 'Ann', passwordHash: 'secret' }

  test.for([
    ['at the top', user, ann, 'value.passwordHash'],
    ['in an object', z.object({ owner: user }), { owner: ann }, 'value.owner.passwordHash'],
    ['in an array', z.array(user), [{ name: 'Bo' }, ann], 'value[1].passwordHash'],
    ['in a record', z.record(z.string(), user), { a: ann }, 'value.a.passwordHash'],
    ['before a transformation', user.transform(({ name }) => name), ann, 'value.passwordHash'],
    [
      'beside a random default',
      user.extend({ id: z.number().default(Math.random) }),
      ann,
      'value.passwordHash',
    ],
  ] as const)('%s', async ([, schema, value, field]) => {
    const error = await setOnNewNode(schema, value).catch((reason: unknown) => reason)

    expect(error).toMatchObject({ code: 'invalid-argument' })
    expect(String(error)).toContain(`does not list ${field},`)
    expect(String(error)).not.toContain('secret')
  })
})

describe('set() publishes a value unchanged', () => {
  test.for([
    ['with a loose schema', user.loose(), { name: 'Ann', plan: 'pro' }],
    ['with a coerced field', z.object({ age: z.coerce.number() }), { age: '7' }],
    [
      'with a renamed field that has its default',
      z.object({ n: z.number().default(0) }).transform(({ n }) => ({ count: n })),
      { n: 0 },
    ],
    [
      'with a renamed field of any type',
      z.object({ data: z.unknown() }).transform(({ data }) => [data]),
      { data: { a: 1 } },
    ],
    [
      'that the schema turns into a Map',
      z.record(z.string(), z.unknown()).transform((fields) => new Map(Object.entries(fields))),
      { a: 1 },
    ],
  ] as const)('%s', async ([, schema, value]) => {
    expect(await setOnNewNode(schema, value)).toEqual(value)
  })
})

describe.for([true, false])('a process with an older schema (lasting: %s)', (lasting) => {
  test('can update a newer row, but not add an unknown field', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const newer = defineUsers(z.array(user.extend({ plan: z.string().optional() })), lasting)
    const [writer] = await addServers(cluster, 1, { channels: [newer] })
    const [{ node }] = await addServers(cluster, 1, {
      channels: [defineUsers(z.array(user), lasting)],
    })
    await writer.node.set('users', 'team', [{ name: 'Ann', plan: 'pro' }])
    await cluster.settle()

    const updated = [{ name: 'Bo' }, { name: 'Anne', plan: 'pro' }]
    await node.set('users', 'team', updated)
    await cluster.letRun(node.settled())
    expect(writer.node.get('users', 'team')).toEqual(updated)

    await expect(node.set('users', 'other', updated)).rejects.toThrow('value[1].plan')
    await expect(node.set('users', 'team', [{ name: 'Bo', pin: 1 }])).rejects.toThrow('.pin')
  })
})

describe('a release whose validator rejects stored values', () => {
  test('has an alarm until they are replaced or deleted, and loses none', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const channels = [defineUsers(user)]
    const [server] = await addServers(cluster, 1, { channels })
    for (const name of ['ann', 'bo', 'cy']) await server.node.set('users', name, { name })

    async function restartWith(schema: StandardSchema<unknown>): Promise<void> {
      await server.stop()
      channels[0] = defineUsers(schema)
      await server.start()
      await cluster.pass(5000)
    }
    const messages = (): string[] =>
      server.node
        .conditions()
        .filter(({ severity }) => severity === 'alarm')
        .map(({ message }) => message)
    const stricter = user.extend({ skills: z.array(z.string()) })

    await restartWith(stricter)
    await restartWith(stricter)
    expect(messages()).toEqual([expect.stringContaining('users hides 3 lasting values')])
    expect((await cluster.letRun(server.node.check())).agreed).toBe(false)

    await restartWith(user)
    expect(server.node.list('users')).toHaveLength(3)
    expect(messages()).toEqual([])

    await restartWith(stricter)
    await server.node.set('users', 'ann', { name: 'ann', skills: [] })
    await server.node.unset('users', 'bo')
    await cluster.pass(2000)
    expect(messages()).toEqual([expect.stringContaining('key "cy": skills')])

    await server.node.unset('users', 'cy')
    await cluster.pass(2000)
    expect(messages()).toEqual([])
  })
})

describe('a value that a running server writes and another one rejects', () => {
  async function startWithRejectedValue(lasting: boolean) {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [writer] = await addServers(cluster, 1, { channels: [defineUsers(z.any(), lasting)] })
    const [reader] = await addServers(cluster, 1, { channels: [defineUsers(user, lasting)] })
    await writer.node.set('users', 'ann', 'Ann')
    await cluster.pass(5000)
    expect(messagesOf(reader)).toContainEqual(expect.stringContaining('A value of server1'))
    return { cluster, reader }
  }
  const messagesOf = ({ node }: VirtualServer): string[] =>
    node.conditions().flatMap(({ kind, message }) => (kind === 'value-refused' ? [message] : []))

  test.for(['set', 'unset'] as const)(
    'has an alarm until %s repairs its lasting key',
    async (method) => {
      const { cluster, reader } = await startWithRejectedValue(true)
      await (method === 'set'
        ? reader.node.set('users', 'ann', { name: 'Ann' })
        : reader.node.unset('users', 'ann'))
      const [newcomer] = await addServers(cluster, 1, { channels: [defineUsers(user)] })
      await cluster.pass(5000)
      expect([reader, newcomer].flatMap(messagesOf)).toEqual([])
    },
  )

  test('keeps its alarm in a channel where each server has its own entry', async () => {
    const { cluster, reader } = await startWithRejectedValue(false)
    await reader.node.set('users', 'ann', { name: 'Ann' })
    await cluster.pass(5000)
    expect(messagesOf(reader)).toHaveLength(1)
  })
})
