/** Tests `/readyz` on real nodes whose cluster keys differ, as after a rollout with a new secret. */
import { describe, expect, test } from 'vitest'
import type { NodeOptions } from '../../../src/index.ts'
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
  node.conditions().some(({ subject }) => subject.startsWith('cluster-key'))

describe.concurrent('/readyz', () => {
  test('fails with the reason while a peer refuses the key, until the node has synced', async () => {
    await using old = await start('old', { clusterKey: oldKey })
    await using added = await start('new', { clusterKey: newKey, peers: addressesOf(old) })

    const statuses = new Set<number>()
    await until(async () => {
      statuses.add(await statusOf(added))
      return hasKeyAlarm(added)
    })
    expect([...statuses]).toEqual([503])
    expect(await (await fetch(`${added.url}/readyz`)).text()).toContain(
      'its peer 127.0.0.1 refuses its cluster key',
    )

    await using rotated = await start('rotated', { clusterKey: [oldKey, newKey] })
    added.node.usePeers([...addressesOf(old), ...addressesOf(rotated)])
    await until(async () => (await statusOf(added)) === 200)
  })

  test('succeeds on a first node, whose peers do not answer', async () => {
    const stopped = await start('stopped', { clusterKey: oldKey })
    const peers = addressesOf(stopped)
    await stopped[Symbol.asyncDispose]()

    await using first = await start('first', { clusterKey: newKey, peers })
    await until(() => first.node.hasJoined())
    expect(await statusOf(first)).toBe(200)
  })

  test('keeps succeeding on a single node when one with another key appears', async () => {
    await using old = await start('old', { clusterKey: oldKey })
    await until(() => old.node.hasJoined())

    await using added = await start('new', { clusterKey: newKey })
    old.node.usePeers(addressesOf(added))
    await until(() => hasKeyAlarm(old))
    expect(await statusOf(old)).toBe(200)
  })

  test('succeeds on a node that has restored its values', async () => {
    await using old = await start('old', { clusterKey: oldKey })
    const dataDirectory = makeTempDirectory()
    {
      await using before = await NodeWithApi.start(
        'kept',
        [old],
        {},
        { clusterKey: oldKey, dataDirectory },
      )
      await before.node.settled()
    }

    const peers = addressesOf(old)
    await using restarted = await start('kept', { clusterKey: newKey, dataDirectory, peers })
    await until(() => hasKeyAlarm(restarted) && restarted.node.hasJoined())
    expect(await statusOf(restarted)).toBe(200)
  })
})
