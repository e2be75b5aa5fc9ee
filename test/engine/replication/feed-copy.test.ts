/**
 * Tests a copy of a feed whose author has signed two different histories, as happens when a virtual
 * machine is restored from a snapshot.
 */
import { describe, expect, test } from 'vitest'
import { FeedCopy } from '../../../src/engine/feed/feed-copy.ts'
import { OwnFeed } from '../../../src/engine/feed/own-feed.ts'
import { createIdentity } from '../../../src/engine/network/identity.ts'

function publish(feed: OwnFeed, ...values: string[]): void {
  for (const value of values) {
    feed.set('device_state', 'PJSIP/alice', { value, time: feed.length + 1, metadata: undefined })
    feed.commit()
  }
}

function sync(copy: FeedCopy, source: OwnFeed): void {
  for (const message of source.messagesSince(copy.length)) Array.from(copy.receive(message, 'sync'))
}

describe('a copy of a forked feed', () => {
  test('is not overwritten by the fork from before the snapshot was restored', () => {
    const identity = createIdentity()
    const copy = new FeedCopy(identity.peerId)
    const valueInCopy = (): unknown => copy.get('device_state', 'PJSIP/alice')?.value

    const originalFeed = new OwnFeed(identity)
    publish(originalFeed, 'INUSE', 'ONHOLD', 'RINGING')
    const restoredFeed = new OwnFeed(identity)
    publish(restoredFeed, 'NOT_INUSE')
    sync(copy, restoredFeed)

    // The restored author learns how far its old feed went and continues after that point. The copy
    // receives only the heartbeat, not the updates.
    restoredFeed.continueAfter(originalFeed.head!.heartbeat, originalFeed.length)
    copy.recordAnnouncement(restoredFeed.commit())

    // Sync twice with a neighbour that holds the old fork: the first sync reveals that the hashes
    // differ, and the second requests the whole feed.
    sync(copy, originalFeed)
    sync(copy, originalFeed)
    expect(valueInCopy()).toBe('NOT_INUSE')

    publish(restoredFeed, 'BUSY')
    sync(copy, restoredFeed)
    expect(valueInCopy()).toBe('BUSY')
  })
})
