/**
 * Checks that a node survives malformed messages from a faulty member. Holding the cluster key does
 * not make a member's messages valid.
 */
import { describe, expect, test } from 'vitest'
import {
  GossipMessage,
  Head,
  LastingItems,
  SyncResponse,
} from '../../../src/engine/feed/messages.ts'
import { OwnFeed } from '../../../src/engine/feed/own-feed.ts'
import { extendHashChain, emptyHash } from '../../../src/engine/feed/segment.ts'
import { createIdentity } from '../../../src/engine/network/identity.ts'
import { changeResponses, keepOnlyHeaders } from '../../support/sync-faults.ts'
import { startVirtualCluster } from '../../support/virtual-cluster.ts'

const nodeOptions = { channels: ['shared_db'], identity: createIdentity }

describe('a gossip message', () => {
  test('is dropped if its author has signed a malformed update', async () => {
    const [cluster, healthy, faulty] = await startVirtualCluster(2, nodeOptions)
    const author = createIdentity()
    const update = Uint8Array.of(255)
    const hash = extendHashChain(emptyHash, extendHashChain(emptyHash, update))
    const head = { ...new OwnFeed(author).commit(), length: 1, hash }
    const signature = author.sign(Head.encode(head))

    faulty.network.publish(
      GossipMessage.encode({ ...head, signature, updates: [update], view: 0, saved: undefined }),
    )
    await cluster.pass(1000)
    expect(healthy.node.stats()['dropped_undecodable']).toBe(1)
  })

  test('is dropped if its peer ID contains no key', async () => {
    const [cluster, healthy, faulty] = await startVirtualCluster(2, nodeOptions)
    const message = new OwnFeed(createIdentity()).commit()

    faulty.network.publish(
      GossipMessage.encode({ ...message, peer: 'no key', view: 0, saved: undefined }),
    )
    await cluster.pass(1000)
    expect(healthy.node.stats()['dropped_signature']).toBe(1)
  })
})

describe('a sync response', () => {
  test.for([
    ['empty', [], 'syncs_failed'],
    ['undecodable', [Uint8Array.of(255)], 'dropped_undecodable'],
  ] as const)('is counted if it is %s', async ([, parts, counter]) => {
    const [cluster, healthy] = await startVirtualCluster(2, nodeOptions)
    changeResponses(healthy, () => parts)
    await cluster.pass(5000)
    expect(healthy.node.stats()[counter]).toBe(1)
  })

  test('loses only its malformed lasting values', async () => {
    const [cluster, healthy, faulty] = await startVirtualCluster(2, nodeOptions)
    const version = { entity: faulty.node.entity, value: 'x', time: 1 }
    const versions = {
      'bad/null': null,
      'bad/entity': { ...version, entity: 7 },
      'bad/time': { ...version, time: 'now' },
      'bad/key\n': version,
      'good/1': version,
    }
    const items = Object.entries(versions).map(([key, malformedVersion]) => ({
      channel: 'shared_db',
      key,
      entry: JSON.stringify(malformedVersion),
    }))
    changeResponses(healthy, ([header]) => [
      SyncResponse.encode({ ...SyncResponse.decode(header!), lastingParts: 1 }),
      LastingItems.encode(items),
    ])

    await cluster.pass(5000)
    expect(healthy.node.list('shared_db')).toEqual([{ key: 'good/1', value: 'x' }])
  })
})

describe('a neighbour that announces updates and never delivers them', () => {
  test('causes no storm of syncs', async () => {
    const [cluster, healthy, faulty] = await startVirtualCluster(2, nodeOptions)
    const publish = faulty.network.publish.bind(faulty.network)
    faulty.network.publish = (data) =>
      publish(GossipMessage.encode({ ...GossipMessage.decode(data), updates: [] }))
    keepOnlyHeaders(healthy)
    await faulty.node.set('shared_db', 'a/1', 'x')

    await cluster.pass(10_000)
    expect(healthy.node.stats()['syncs_completed']).toBeLessThan(50)
  })
})
