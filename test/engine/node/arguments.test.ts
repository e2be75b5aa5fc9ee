/**
 * Tests how the library handles invalid arguments, which plain JavaScript applications can pass
 * because no compiler stops them.
 */
import * as lampfield from 'lampfield'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { read } from '../../support/manual-pages.ts'
import { FaithfulCluster } from '../../support/virtual-cluster.ts'

/** The library's exports without their types, as a plain JavaScript application sees them. */
const { createNode, defineChannel, isFiniteNumber, LampfieldError, latestReducer, maxReducer } =
  lampfield as any

const invalidArgumentError = (message: RegExp): unknown =>
  expect.objectContaining({ code: 'invalid-argument', message: expect.stringMatching(message) })

function collectWarnings(): string[] {
  const warnings: string[] = []
  const spy = vi
    .spyOn(process, 'emitWarning')
    .mockImplementation((warning) => void warnings.push(String(warning)))
  onTestFinished(() => spy.mockRestore())
  return warnings
}

async function startNode(options: object = {}): Promise<any> {
  const [server] = await new FaithfulCluster({ seed: 1 }).add(1, options)
  return server.node
}

describe('the arguments of the library', () => {
  test('cause one warning if watch gets the name of a channel as its pattern', async () => {
    const node = await startNode()
    const warnings = collectWarnings()
    node.watch('mwi', { channel: 'device_state' })
    node.watch('PJSIP/*')
    expect(warnings).toEqual([])

    node.watch('device_state')
    node.watch('device_state', { initial: true })
    expect(() => node.watch('mwi', '*')).toThrow(invalidArgumentError(/options/))
    expect(warnings).toEqual([
      expect.stringContaining("write watch('*', { channel: 'device_state' })"),
      expect.stringContaining("write watch('*', { channel: 'mwi' })"),
    ])
  })

  test('cause one warning if the condition of until is asynchronous', async () => {
    const node = await startNode()
    const warnings = collectWarnings()
    await node.until(() => ({}))
    expect(warnings).toEqual([])

    await node.until(async () => false)
    await node.until(() => Promise.resolve(false))
    expect(warnings).toEqual([expect.stringContaining('must be synchronous')])
  })

  test('cause no warning in settled with 16 channels', async () => {
    const channels = Array.from({ length: 16 }, (_, index) =>
      defineChannel({ name: `channel${index}`, value: isFiniteNumber }),
    )
    const warnings = collectWarnings()
    const cluster = new FaithfulCluster({ seed: 1 })
    const [server] = await cluster.add(2, { channels })

    expect(await cluster.letRun(server.node.settled())).toMatchObject({ agreed: true })
    expect(warnings).toEqual([])
  })

  test('must not leave listen empty, which would mean all interfaces', () => {
    expect(() => createNode({ listen: [] })).toThrow(invalidArgumentError(/^listen is empty/))
  })

  test('must name the cluster if other programs of the account could share its own channels', () => {
    const channel = defineChannel({ name: 'calls', value: isFiniteNumber })
    const expectedError = invalidArgumentError(/must name its cluster.*cluster: 'lampfield'/)
    expect(() => createNode({ channels: ['mwi', channel] })).toThrow(expectedError)
    expect(() => createNode({ channels: [{ channel, publish: false }] })).toThrow(expectedError)

    for (const options of [
      { cluster: 'lampfield' },
      { clusterKey: 'a'.repeat(64) },
      { mdns: false },
      { channels: ['shared_db', { channel: 'mwi', publish: false }] },
    ] as const) {
      expect(() => createNode({ channels: [channel], ...options })).not.toThrow()
    }
  })

  test('cause no warning for persistent: false without a data directory', () => {
    const warnings = collectWarnings()
    createNode({
      cluster: 'shop',
      channels: [defineChannel({ name: 'calls', value: isFiniteNumber, persistent: false })],
    })
    expect(warnings).toEqual([])
  })

  test('cause one warning for an unknown option, with the known names', async () => {
    const warnings = collectWarnings()
    const node = await startNode()
    for (const device of ['a', 'b']) await node.set('device_state', device, 'INUSE', { ttl: 5 })
    expect(warnings).toEqual([expect.stringMatching(/no option ttl, and ignores it: .*ttlMs/)])
  })

  test.for([
    ['createNode', () => createNode({ dataDir: 'data' })],
    ['defineChannel', () => defineChannel({ name: 'calls', value: isFiniteNumber, last: true })],
  ] as const)('cause a warning that lists only the documented options of %s', ([, call]) => {
    const warnings = collectWarnings()
    call()

    const listed = warnings[0]!.split('it has ')[1]!.split(', ')
    const reference = read('src/manual/reference/library.md')
    expect(listed).toContain('name')
    expect(listed.filter((name) => !new RegExp(`- \`${name}\\??:`).test(reference))).toEqual([])
  })

  test('cause a warning for a cluster key that is undefined, but not for an omitted one', () => {
    const warnings = collectWarnings()
    createNode({})
    expect(warnings).toEqual([])

    createNode({ clusterKey: undefined })
    expect(warnings).toEqual([expect.stringMatching(/clusterKey .* is undefined.* generated key/)])
  })

  test('accept a cluster key as hexadecimal digits or as bytes', async () => {
    const [hexKey, localOptions] = ['0aF1'.repeat(16), { mdns: false, listen: ['127.0.0.1:0'] }]
    await using a = createNode({ ...localOptions, clusterKey: `${hexKey}\r\n` })
    await a.start()
    await using b = createNode({
      ...localOptions,
      clusterKey: Buffer.from(hexKey, 'hex'),
      peers: a.addresses(),
    })
    await b.start()
    await b.until(() => b.members().length === 2)
  })

  test('accept the content of a key file, with all its keys', async () => {
    const [oldKey, newKey] = ['0a'.repeat(32), '1b'.repeat(32)]
    const localOptions = { mdns: false, listen: ['127.0.0.1:0'] }
    const keyFile = `/key/swarm/psk/1.0.0/\n/base16/\n${oldKey}\n${newKey}\n`
    await using a = createNode({ ...localOptions, clusterKey: keyFile })
    await a.start()
    await using b = createNode({
      ...localOptions,
      clusterKey: Buffer.from(`${newKey}\n`),
      peers: a.addresses(),
    })
    await b.start()
    await b.until(() => b.members().length === 2)
  })

  test.for([
    [/line 3 is not a key/, `/key/swarm/psk/1.0.0/\n/base16/\n${'0a'.repeat(31)}\n`],
    [/line 2 is not a key/, `${'0a'.repeat(32)}\n${'0a'.repeat(31)}\n`],
    [/it has no key/, '/key/swarm/psk/1.0.0/\n/base16/\n'],
    // This file has exactly as many bytes as a key.
    [/valid key file \(it has no key/, '/key/swarm/psk/1.0.0/\n/base16/\n\n'],
    [/this one has 1\d/, '# no key yet'],
    [/this one has \d/, '\n'],
    [/there are 9 cluster keys/, `${'0a'.repeat(32)}\n`.repeat(9)],
  ] as const)(
    'are refused with a damaged key file, without showing a key: %s',
    ([reason, text]) => {
      for (const clusterKey of [text, Buffer.from(text)]) {
        expect(() => createNode({ clusterKey })).toThrow(invalidArgumentError(reason))
        expect(() => createNode({ clusterKey })).not.toThrow(/0a0a/)
      }
    },
  )

  test('are refused with a malformed cluster key', async () => {
    const hexKey = '0aF1'.repeat(16)
    expect(() => createNode({ clusterKey: hexKey.slice(1) })).toThrow(
      invalidArgumentError(/64 hexadecimal digits, and this one has 63 characters$/),
    )
    for (const clusterKey of ['', null]) {
      expect(() => createNode({ clusterKey })).toThrow(invalidArgumentError(/hexadecimal/))
    }
  })

  test.for([
    [/entriesMax is 0/, { entriesMax: 0 }],
    [/has 32 bytes, and this one has 16/, { clusterKey: new Uint8Array(16) }],
    [
      /there are 20 cluster keys/,
      { clusterKey: Array.from({ length: 20 }, () => new Uint8Array(32)) },
    ],
    [/mwi is given twice/, { channels: ['mwi', 'mwi'] }],
    [/"lamps" is not a built-in channel/, { channels: ['lamps'] }],
    [
      /there are 17 channels/,
      {
        channels: Array.from({ length: 17 }, (_, index) =>
          defineChannel({ name: `c${index}`, value: isFiniteNumber }),
        ),
      },
    ],
  ] as const)('are refused with %s', ([message, options]) => {
    expect(() => createNode(options)).toThrow(invalidArgumentError(message))
  })

  test('are refused with more than 1000 changes for roundTrips()', async () => {
    const node = await startNode()
    await expect(node.roundTrips({ changes: 1001 })).rejects.toThrow(
      invalidArgumentError(/use 1 to 1000/),
    )
  })

  test('are refused by name if they have the wrong type', async () => {
    expect(() => createNode({ peers: 'pbx2' })).toThrow(
      invalidArgumentError(
        /option peers of createNode must be an array of strings, and is a string/,
      ),
    )
    expect(() => createNode({ mdns: 'false' })).toThrow(
      invalidArgumentError(/option mdns of createNode must be true or false/),
    )
    expect(() => createNode({ heartbeatMs: 'fast' })).toThrow(
      invalidArgumentError(/option heartbeatMs of createNode must be a number/),
    )
    const node = await startNode({ heartbeatMs: '500' })
    await expect(node.set('device_state', 104, 'INUSE')).rejects.toThrow(
      invalidArgumentError(/a key must be a string, and is a number/),
    )
    await expect(node.set('device_state', 'a', 'INUSE', { time: new Date() })).rejects.toThrow(
      invalidArgumentError(/option time of set/),
    )
  })

  test('cause only LampfieldErrors, whichever argument is invalid', async () => {
    collectWarnings()
    const signal = AbortSignal.abort()
    const node = await startNode({ latestDevices: ['Custom:*'] })
    const definition = {
      name: 'calls',
      value: isFiniteNumber,
      reducer: maxReducer,
      lasting: false,
      persistent: false,
      rule: 'max',
    }
    const options =
      'cluster entityId name dataDirectory channels latestDevices listen peers mdns clusterKey heartbeatMs entriesMax log clock'
    const calls: Record<string, unknown[]> = {
      createNode: [Object.fromEntries(options.split(' ').map((name) => [name, undefined]))],
      defineChannel: [definition],
      start: [{ signal: undefined, prepare: undefined }],
      set: [
        'device_state',
        'Custom:a',
        'INUSE',
        { kept: true, time: 1, ttlMs: 1, signal: undefined },
      ],
      unset: ['device_state', 'Custom:a'],
      own: ['device_state', 'Custom:a'],
      get: ['device_state', 'Custom:a'],
      explain: ['device_state', 'Custom:a'],
      list: ['device_state', '*'],
      entries: ['device_state', '*', { server: 'server1' }],
      snapshot: ['device_state'],
      watch: ['*', { channel: 'mwi', initial: true, signal }],
      until: [() => true, { signal }],
      settled: [{ signal }],
      check: [{ signal }],
      roundTrips: [{ changes: 1, signal }],
      leader: ['device_state', { servers: 1 }],
      forget: ['server2'],
      usePeers: [[]],
      introduce: [() => ({})],
      useEntity: ['02:00:00:00:00:09'],
      addEventListener: ['change', () => {}, { channel: 'mwi', signal }],
      stop: [{ returnMs: 0, handOverMs: 0 }],
    }
    const unexpectedErrors: string[] = []
    for (const [name, validArgs] of Object.entries(calls)) {
      for (const args of withOneInvalidValue(validArgs)) {
        const call = async (): Promise<unknown> =>
          ((lampfield as any)[name] ?? node[name]).apply(node, args)
        // Some altered arguments are still valid, and such a call may wait indefinitely, so give
        // each call only one turn of the event loop.
        const outcome = await Promise.race([
          call().catch((error: unknown) => error),
          new Promise(setImmediate),
        ])
        if (outcome instanceof Error && !(outcome instanceof LampfieldError)) {
          unexpectedErrors.push(`${name}: ${outcome.message}`)
        }
      }
    }
    expect(unexpectedErrors).toEqual([])
  })
})

/**
 * Returns variants of an argument list in which one argument, or one field of an argument, is
 * replaced with an invalid value.
 */
function withOneInvalidValue(validArgs: readonly unknown[]): unknown[][] {
  return [undefined, null, 7, 'text', true, [null], [7], {}, Symbol('wrong')].flatMap(
    (invalidValue) =>
      validArgs.flatMap((argument, index) => {
        const fields = typeof argument === 'object' ? Object.keys(argument!) : []
        return [
          invalidValue,
          ...fields.map((field) => ({ ...(argument as object), [field]: invalidValue })),
        ].map((replacement) => validArgs.with(index, replacement))
      }),
  )
}

describe('defineChannel', () => {
  test('refuses a bare combining function as reducer, and shows the correct form', async () => {
    const expectedError = invalidArgumentError(
      /gets a key, and must return a reducer.*\{ name: 'count', reduce: /,
    )
    for (const reducer of [
      (entries: any) => entries.length,
      (entries: any) => entries.map(String),
    ]) {
      const channel = defineChannel({ name: 'calls', value: isFiniteNumber, reducer })
      expect(() => createNode({ channels: [channel] })).toThrow(expectedError)
      const node = await startNode({ channels: [{ ...channel, rule: 'own' }] })
      await expect(node.set('calls', 'support', 1)).rejects.toThrow(expectedError)
    }
    const chosen = defineChannel({
      name: 'calls',
      value: isFiniteNumber,
      reducer: () => maxReducer,
    })
    const node = await startNode({ channels: [chosen] })
    await node.set(chosen, 'support', 3)
    expect(node.get(chosen, 'support')).toBe(3)
  })

  test('warns of a lasting channel with a reducer of its own', () => {
    const warnings = collectWarnings()
    defineChannel({ name: 'flags', value: isFiniteNumber, lasting: true })
    defineChannel({ name: 'notes', value: isFiniteNumber, lasting: true, reducer: latestReducer() })
    const reducer = { name: 'count', reduce: (entries: readonly unknown[]) => entries.length }
    defineChannel({ name: 'record', value: isFiniteNumber, lasting: true, reducer })
    expect(warnings).toEqual([
      expect.stringMatching(/record is lasting, so its reducer count gets only the newest value/),
    ])
  })

  test.for(['sumReducer', 'minReducer', 'maxReducer', 'unionReducer'] as const)(
    'refuses a lasting channel with %s',
    (name) => {
      const definition = { name: 'hits', value: isFiniteNumber, reducer: (lampfield as any)[name] }

      expect(() => defineChannel({ ...definition, lasting: true })).toThrow(
        invalidArgumentError(/hits is lasting, .* leave out lasting or the reducer/),
      )
      expect(defineChannel({ ...definition, lasting: (key: string) => key === 'limit' }).name).toBe(
        'hits',
      )
    },
  )

  test('refuses the name of a built-in channel', () => {
    expect(() => defineChannel({ name: 'mwi', value: isFiniteNumber })).toThrow(
      invalidArgumentError(/mwi is a built-in channel/),
    )
  })

  test('refuses a name with upper-case letters, and suggests one', () => {
    expect(() => defineChannel({ name: 'rateLimit', value: isFiniteNumber })).toThrow(
      invalidArgumentError(/32 lower-case letters, digits.*rate_limit/),
    )
  })
})

describe('a channel', () => {
  const permissiveChannel = defineChannel({ name: 'notes', value: () => true })

  test('refuses a write if the node does not publish it', async () => {
    const node = await startNode({ channels: [{ channel: permissiveChannel, publish: false }] })
    await expect(node.set('notes', 'a', 1)).rejects.toThrow('does not publish the channel notes')
  })

  test('refuses a read if the node does not subscribe to it', async () => {
    const node = await startNode({ channels: [{ channel: permissiveChannel, subscribe: false }] })
    expect(() => node.get('notes', 'a')).toThrow('does not subscribe to the channel notes')
  })

  test('refuses a value above 4096 characters', async () => {
    const node = await startNode({ channels: [permissiveChannel] })
    await expect(node.set('notes', 'a', 'x'.repeat(4095))).rejects.toMatchObject({
      code: 'limit-reached',
    })
  })

  test('refuses a huge array without reading its items', async () => {
    const node = await startNode({ channels: [permissiveChannel] })
    const items = Array.from({ length: 5000 }, () => 1)
    Object.defineProperty(items, 0, { get: () => expect.unreachable() })

    await expect(node.set('notes', 'a', { items })).rejects.toMatchObject({ code: 'limit-reached' })
  })

  test('refuses a deeply nested value without a stack overflow', async () => {
    const node = await startNode({ channels: [permissiveChannel] })
    const value = JSON.parse('['.repeat(50_000) + ']'.repeat(50_000))
    await expect(node.set('notes', 'a', value)).rejects.toThrow(
      invalidArgumentError(/nested too deeply/),
    )
  })

  test('refuses all values if its schema is asynchronous', async () => {
    const schema = { '~standard': { version: 1, vendor: 'test', validate: async () => ({}) } }
    const node = await startNode({ channels: [defineChannel({ name: 'notes', value: schema })] })
    await expect(node.set('notes', 'a', 1)).rejects.toThrow(
      invalidArgumentError(/must not be asynchronous/),
    )
  })
})

describe('a virtual cluster', () => {
  test('refuses to partition servers that do not exist', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    await cluster.add(2)
    expect(() => cluster.hub.partition(['server1'], ['b'])).toThrow(
      invalidArgumentError(/no server b: the servers are server1, server2/),
    )
  })
})
