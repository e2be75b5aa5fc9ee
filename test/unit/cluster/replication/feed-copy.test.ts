/** A copy of a feed whose author has signed two different histories. */
import { describe, expect, test } from 'vitest'
import { FeedCopy } from '../../../../src/cluster/feed/feed-copy.ts'
import { OwnFeed } from '../../../../src/cluster/feed/own-feed.ts'
import { createIdentity } from '../../../../src/cluster/network/identity.ts'

function publish(feed: OwnFeed, ...values: string[]): void {
  for (const value of values) {
    feed.set('device_state', 'PJSIP/alice', { value, time: feed.length + 1, stamp: undefined })
    feed.commit()
  }
}

function sync(copy: FeedCopy, source: OwnFeed): void {
  for (const message of source.since(copy.length)) Array.from(copy.receive(message, 'sync'))
}

describe('a copy of a forked feed', () => {
  test('is not overwritten by the fork from before the snapshot was restored', () => {
    const identity = createIdentity()
    const copy = new FeedCopy(identity.peerId)
    const shown = (): unknown => copy.get('device_state', 'PJSIP/alice')?.value

    const before = new OwnFeed(identity)
    publish(before, 'INUSE', 'ONHOLD', 'RINGING')
    const after = new OwnFeed(identity)
    publish(after, 'NOT_INUSE')
    sync(copy, after)

    // The author learns what others have, and continues after it. Only its heartbeat arrives.
    after.continueAfter(before.head!.heartbeat, before.length)
    copy.announce(after.commit())

    // The first sync with a neighbour shows that the hashes differ, and the second asks for all.
    sync(copy, before)
    sync(copy, before)
    expect(shown()).toBe('NOT_INUSE')

    publish(after, 'BUSY')
    sync(copy, after)
    expect(shown()).toBe('BUSY')
  })
})
