import { describe, expect, test } from 'vitest'
import { OwnFeed } from '../../../src/engine/feed/own-feed.ts'
import type { Identity } from '../../../src/engine/network/identity.ts'

const identity = { peerId: 'author', sign: () => new Uint8Array(64) } as unknown as Identity

function write(feed: OwnFeed, entries: [key: string, value: string][]): void {
  for (const [key, value] of entries) {
    feed.set('board', key, { value, time: 1, metadata: undefined })
  }
  while (feed.hasChanges) feed.commit()
}

/** What a new node downloads, and what every node keeps in memory. */
const bytesOf = (feed: OwnFeed): number =>
  [...feed.messagesSince(0)]
    .flatMap(({ updates }) => updates)
    .reduce((sum, update) => sum + update.length, 0)

function feedWithUsers(count: number): OwnFeed {
  const feed = new OwnFeed(identity)
  write(
    feed,
    Array.from({ length: count }, (_, index) => [`user${index}`, 'online']),
  )
  return feed
}

describe('a feed', () => {
  test('stays small while one large value is rewritten beside many small entries', () => {
    const feed = feedWithUsers(5000)
    let mostBytes = 0
    for (let round = 0; round < 2000; round += 1) {
      write(feed, [['status', String(round).padEnd(4000, '.')]])
      if (round % 50 === 0) mostBytes = Math.max(mostBytes, bytesOf(feed))
    }

    // The rewrites have 8 MB in all.
    expect(mostBytes).toBeLessThan(1_200_000)
    expect(feed.entryCount).toBe(5001)
    expect(feed.get('board', 'user0')?.value).toBe('online')
  })

  test('is not compacted while its large values are all live', () => {
    const feed = feedWithUsers(0)
    for (let index = 0; index < 600; index += 1) write(feed, [[`page${index}`, '.'.repeat(4000)]])

    expect(feed.head?.start).toBe(0)
  })
})
