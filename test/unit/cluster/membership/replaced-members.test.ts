/** Tests when a dead incarnation is removed, because another with its entity ID has replaced it. */
import { expect, test } from 'vitest'
import { systemClock } from '../../../../src/cluster/environment.ts'
import type { OwnFeed } from '../../../../src/cluster/feed/own-feed.ts'
import type { Description } from '../../../../src/cluster/membership/description.ts'
import { Memberlist } from '../../../../src/cluster/membership/memberlist.ts'

// The dead incarnation started at 2. `heardMs` is the time from the winner's first to its last sign of life.
// prettier-ignore
const cases = [
  { winner: 'started later', started: 3, path: 'relayed', heardMs: 0, isRemoved: true },
  { winner: 'started earlier, and may be a replay', started: 1, path: 'relayed', heardMs: 500, isRemoved: false },
  { winner: 'started earlier, and keeps running', started: 1, path: 'relayed', heardMs: 5000, isRemoved: true },
  { winner: 'started earlier, and is a neighbour', started: 1, path: 'connected', heardMs: 0, isRemoved: true },
  { winner: 'started earlier, and is this node', started: 1, path: 'self', heardMs: 0, isRemoved: true },
]

test.for(cases)('the winner $winner', ({ started, path, heardMs, isRemoved }) => {
  const memberlist = new Memberlist({ peer: 'self' } as OwnFeed, systemClock, 1000)
  const dead = memberlist.getOrAdd('dead')
  const winner = path === 'self' ? memberlist.self : memberlist.getOrAdd('winner')
  dead.feed.entity = winner.feed.entity = '02:00:00:00:00:01'

  memberlist.setDescription(dead, { incarnation: 2 } as Description)
  dead.health.verdict = { status: 'dead', reason: 'silent' }
  memberlist.setDescription(winner, { incarnation: started } as Description)
  Object.assign(winner.health, {
    verdict: { status: 'alive' },
    path: { kind: path },
    firstSeenAt: 60_000,
    lastSeenAt: 60_000 + heardMs,
  })

  expect(memberlist.findReplacedBy([winner])).toEqual(isRemoved ? [dead] : [])
})
