/**
 * Tests `/readyz` and the commands on real nodes that lack the states of their cluster, because they
 * have just started, or because their cluster keys or names differ.
 */
import { once } from 'node:events'
import { connect, createServer, type AddressInfo } from 'node:net'
import { pipeline } from 'node:stream'
import { describe, expect, test } from 'vitest'
import { ApiClient } from '../../../src/app/api/client/client.ts'
import { readOwnMailboxes } from '../../../src/app/setup/asterisk/apply/mailboxes.ts'
import type { NodeOptions } from '../../../src/index.ts'
import { cli } from '../../support/cli.ts'
import { makeTempDirectory } from '../../support/machine.ts'
import { NodeWithApi } from '../../support/served-node.ts'
import { until } from '../../support/wait.ts'

const oldKey = '1'.repeat(64)
const newKey = '2'.repeat(64)

const start = (name: string, options: NodeOptions): Promise<NodeWithApi> =>
  NodeWithApi.start(name, [], {}, options)

const addressesOf = ({ node }: NodeWithApi): string[] =>
  node.addresses().map((address) => address.replace(/\/p2p\/.*/, ''))

const statusOf = async ({ url }: NodeWithApi): Promise<number> =>
  (await fetch(`${url}/readyz`)).status

/** The alarm begins some seconds after the node has joined. */
const hasKeyAlarm = ({ node }: NodeWithApi): boolean =>
  node.conditions().some(({ cause }) => cause === 'cluster-key')

async function statusesUntilKeyAlarm(served: NodeWithApi): Promise<number[]> {
  const statuses = new Set<number>()
  await until(async () => {
    statuses.add(await statusOf(served))
    return hasKeyAlarm(served)
  })
  return [...statuses]
}

describe.concurrent('a node that has not had its first sync', () => {
  /** Returns a proxy for a node, which holds all connections back until `open` is called. */
  async function startGate(served: NodeWithApi) {
    const { promise: opened, resolve: open } = Promise.withResolvers<void>()
    const port = Number(served.node.addresses()[0]!.split('/')[4])
    const proxy = createServer((socket) => {
      const close = (): void => void socket.destroy()
      socket.on('error', close)
      void opened.then(() => pipeline(socket, connect(port, '127.0.0.1'), socket, close))
    })
    await once(proxy.listen(0, '127.0.0.1'), 'listening')
    const address = `127.0.0.1:${(proxy.address() as AddressInfo).port}`
    return { address, open, [Symbol.dispose]: () => void proxy.close() }
  }

  test('lets listings wait for the states of the others, but answers for a single key', async () => {
    await using old = await start('old', {})
    await old.node.set('device_state', 'Custom:door', 'INUSE')
    await old.node.set('mwi', '100@default', { newMessages: 7, oldMessages: 0 })
    await old.node.set('shared_db', 'desk/1', 'Ann')
    await until(() => old.node.hasJoined())
    using gate = await startGate(old)
    await using added = await start('new', { peers: [gate.address] })
    const outputOf = async (line: string): Promise<string> =>
      (await cli([...line.split(' '), '--data-dir', added.directory])).out

    const expectedOutputs = {
      'list shared_db': 'Ann',
      'list device_state': 'INUSE',
      devices: 'INUSE',
      'devices --server old': 'INUSE',
      hints: 'InUse',
      mailboxes: '100@default',
    }
    const outputs = Object.keys(expectedOutputs).map(outputOf)
    await outputOf('set Custom:own BUSY')
    expect(await outputOf('get Custom:own')).toBe('BUSY\n')
    expect(await outputOf('get Custom:door')).toBe('INVALID\n')
    expect(added.node.hasJoined()).toBe(false)
    gate.open()

    expect(await Promise.all(outputs)).toEqual(
      Object.values(expectedOutputs).map((text) => expect.stringContaining(text)),
    )
  })

  test('does not make tab completion or the undo of the setup wait', async () => {
    await using old = await start('old', {})
    using gate = await startGate(old)
    await using added = await start('new', { peers: [gate.address] })
    await added.node.set('device_state', 'Custom:night', 'INUSE')
    await added.node.set('mwi', '100@default', { newMessages: 7, oldMessages: 0 })
    const complete = async (line: string): Promise<string> =>
      (await cli(['complete', '--', `lampfield --data-dir ${added.directory} ${line}`])).out

    const [devices, mailboxes, ownMailboxes] = await Promise.all([
      complete('get Cus'),
      complete('mwi get 1'),
      readOwnMailboxes(new ApiClient(added.directory)),
    ])

    expect(added.node.hasJoined()).toBe(false)
    expect([devices, mailboxes]).toEqual(['Custom:night\n', '100@default\n'])
    expect(ownMailboxes).toEqual([{ name: '100@default', entity: added.node.entity }])

    // The node cannot stop before another server has its mailbox.
    gate.open()
    await until(() => old.node.get('mwi', '100@default') !== undefined)
  })

  test('lists its own lamps once it has given up on a peer that refuses it', async () => {
    await using old = await start('old', { clusterKey: oldKey })
    await using added = await start('new', { clusterKey: newKey, peers: addressesOf(old) })
    const run = (...args: string[]) => cli([...args, '--data-dir', added.directory])
    await added.node.set('device_state', 'Custom:door', 'INUSE')

    expect((await run('devices')).out).toContain('INUSE')
    expect((await run('list', 'shared_db')).err).toContain('refuses its cluster key')
  })
})

describe.concurrent('/readyz', () => {
  test('fails with the reason while a peer refuses the key, until the node has synced', async () => {
    await using old = await start('old', { clusterKey: oldKey })
    await using added = await start('new', { clusterKey: newKey, peers: addressesOf(old) })

    expect(await statusesUntilKeyAlarm(added)).toEqual([503])
    expect(await (await fetch(`${added.url}/readyz`)).text()).toMatch(
      /its peer 127\.0\.0\.1:\d+ refuses its cluster key/,
    )

    await using rotated = await start('rotated', {
      clusterKey: [oldKey, newKey],
      peers: addressesOf(old),
    })
    added.node.usePeers([...addressesOf(old), ...addressesOf(rotated)])
    await until(async () => (await statusOf(added)) === 200)
  })

  test.for([
    ['key', { clusterKey: newKey }, ', or is a proxy or another program with no node behind it'],
    ['name', { clusterKey: oldKey, cluster: 'shop' }, ''],
  ] as const)(
    'fails like a backup and the status with another cluster %s, until the peer is removed',
    async ([setting, options, alternative]) => {
      await using old = await start('old', { clusterKey: oldKey })
      await using added = await start('new', { ...options, peers: addressesOf(old) })
      const run = (...args: string[]) => cli([...args, '--data-dir', added.directory])
      const port = old.node.addresses()[0]!.split('/')[4]
      const reason = `its peer 127.0.0.1:${port} refuses its cluster ${setting}${alternative}. Give both the same ${setting}`

      const backup = await run('db', 'export')
      expect(backup.code).toBeGreaterThan(0)
      expect(backup).toMatchObject({ out: '', err: expect.stringContaining(reason) })
      expect(await (await fetch(`${added.url}/readyz`)).text()).toContain(reason)
      expect(await run('status')).toMatchObject({ code: 1, out: expect.stringContaining(reason) })

      added.node.usePeers([])
      await until(async () => (await statusOf(added)) === 200)
    },
  )

  test('fails on two new nodes that share a key which their peer refuses', async () => {
    await using old = await start('old', { clusterKey: oldKey })
    await using first = await start('first', { clusterKey: newKey, peers: addressesOf(old) })
    const peers = [...addressesOf(old), ...addressesOf(first)]
    await using second = await start('second', { clusterKey: newKey, peers })

    for (const served of [first, second]) {
      await until(() => served.node.conditions().some(({ kind }) => kind === 'values-missing'))
      expect(await statusOf(served)).toBe(503)
    }
  })

  test('does not succeed before a slow peer has been diagnosed', async (t) => {
    // Like a node with another key on a busy machine: it waits for the first bytes, and hangs up.
    const slowPeer = createServer((socket) => {
      socket.on('error', () => {})
      socket.once('data', () => setTimeout(() => socket.destroy(), 2000))
    }).listen(0, '127.0.0.1')
    t.onTestFinished(() => void slowPeer.close())
    await once(slowPeer, 'listening')
    const peers = [`127.0.0.1:${(slowPeer.address() as AddressInfo).port}`]
    await using added = await start('new', { clusterKey: newKey, peers })

    expect(await statusesUntilKeyAlarm(added)).toEqual([503])
  })

  test('succeeds on a first node, whose peers do not answer', async () => {
    const stopped = await start('stopped', { clusterKey: oldKey })
    const peers = addressesOf(stopped)
    await stopped[Symbol.asyncDispose]()

    await using first = await start('first', { clusterKey: newKey, peers })
    await until(() => first.node.hasJoined())
    expect(await statusOf(first)).toBe(200)
  })

  test('succeeds on a first node, whose peer is a port forward to nothing', async (t) => {
    const forward = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1')
    t.onTestFinished(() => void forward.close())
    await once(forward, 'listening')
    const peers = [`127.0.0.1:${(forward.address() as AddressInfo).port}`]

    await using first = await start('first', { clusterKey: newKey, peers })
    await until(async () => (await statusOf(first)) === 200)
  })

  test('keeps succeeding on a single node when one with another key appears', async () => {
    await using old = await start('old', { clusterKey: oldKey })
    await until(() => old.node.hasJoined())

    await using added = await start('new', { clusterKey: newKey })
    old.node.usePeers(addressesOf(added))
    await until(() => hasKeyAlarm(old))
    expect(await statusOf(old)).toBe(200)
  })

  test.for([
    ['succeeds', 'its peer', 200],
    ['fails', 'it', 503],
  ] as const)(
    '%s on a node with restored values if %s has a new key',
    async ([, changed, status]) => {
      const dataDirectory = makeTempDirectory()
      {
        await using old = await start('old', { clusterKey: oldKey })
        await using before = await NodeWithApi.start(
          'kept',
          [old],
          {},
          { clusterKey: oldKey, dataDirectory },
        )
        await before.node.settled()
      }

      const [ownKey, peerKey] = changed === 'it' ? [newKey, oldKey] : [oldKey, newKey]
      await using peer = await start('peer', { clusterKey: peerKey })
      const peers = addressesOf(peer)
      await using restarted = await start('kept', { clusterKey: ownKey, dataDirectory, peers })
      await until(() => hasKeyAlarm(restarted) && restarted.node.hasJoined())
      expect(await statusOf(restarted)).toBe(status)
    },
  )
})

describe('isReady', () => {
  test('is false after settled() with a wrong key, until the values arrive', async () => {
    await using old = await start('old', { clusterKey: oldKey })
    await using added = await start('new', { clusterKey: newKey, peers: addressesOf(old) })
    const ready = added.node.until((node) => node.isReady())

    await added.node.settled()
    expect(added.node.isReady()).toBe(false)

    await using relay = await start('relay', {
      clusterKey: [oldKey, newKey],
      peers: addressesOf(old),
    })
    added.node.usePeers([...addressesOf(old), ...addressesOf(relay)])
    expect(await ready).toBe(true)
  })
})
