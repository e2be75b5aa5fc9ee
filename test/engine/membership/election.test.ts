/** Checks each row of the table in `src/engine/membership/election/README.md`. */
import { describe, expect, test } from 'vitest'
import { systemClock } from '../../../src/engine/basics/clock.ts'
import type { OwnFeed } from '../../../src/engine/feed/own-feed.ts'
import type { Description } from '../../../src/engine/membership/description.ts'
import { electActiveIncarnations } from '../../../src/engine/membership/election/election.ts'
import type { Member } from '../../../src/engine/membership/member.ts'
import { Memberlist } from '../../../src/engine/membership/memberlist.ts'

const now = 100_000
const defaults = {
  entity: 'pbx',
  status: 'alive',
  started: 1,
  isStandby: false,
  isSelf: false,
  isComplete: true,
  wasCompleteWhileLive: false,
  isActive: false,
  isIgnored: false,
  silentMs: 0,
  knownMs: 60_000,
  heartbeatMs: 1000,
}
type Facts = Partial<typeof defaults>

function createMember(peer: string, overrides: Facts) {
  const facts = { ...defaults, ...overrides }
  const { entity, status, isStandby, isSelf, isComplete, isActive, isIgnored } = facts
  return {
    peer,
    status,
    isEstablished: isComplete || isActive || facts.wasCompleteWhileLive,
    wasCompleteWhileLive: facts.wasCompleteWhileLive,
    feed: { entity, isComplete, isActive, isIgnored },
    description: { incarnation: facts.started, isStandby },
    health: {
      firstSeenAt: now - facts.knownMs,
      lastSeenAt: isSelf ? -Infinity : now - facts.silentMs,
      heartbeatIntervalMs: isSelf ? 0 : facts.heartbeatMs,
    },
  } as Member
}

function permutationsOf<Item>(items: Item[]): Item[][] {
  if (items.length === 0) return [[]]
  return items.flatMap((item, index) =>
    permutationsOf(items.toSpliced(index, 1)).map((rest) => [item, ...rest]),
  )
}

// prettier-ignore
const cases: [title: string, members: Record<string, Facts>, winner: string | undefined][] = [
  ['row 1: a dead incarnation loses', { a: {}, b: { started: 2, status: 'dead' } }, 'a'],
  ['row 1: an ignored incarnation loses', { a: {}, b: { started: 2, isIgnored: true } }, 'a'],
  ['row 1: a suspect incarnation can win', { a: { status: 'suspect', silentMs: 10_000 } }, 'a'],
  ['row 2: an incomplete feed does not become active', { a: {}, b: { started: 2, isComplete: false } }, 'a'],
  ['row 2: an incomplete feed stays active', { a: {}, b: { started: 2, isComplete: false, isActive: true } }, 'b'],
  ['row 2: an incomplete feed displaces no silent one', { a: { silentMs: 9000 }, b: { isComplete: false } }, 'a'],
  ['row 2: a feed that was never complete does not win alone', { a: { status: 'dead' }, b: { isComplete: false } }, undefined],
  ['row 2: a standby with updates on their way wins alone', { a: { status: 'dead' }, b: { isStandby: true, isComplete: false, wasCompleteWhileLive: true } }, 'b'],
  ['row 2: such a feed displaces no complete one', { a: {}, b: { started: 2, isComplete: false, wasCompleteWhileLive: true } }, 'a'],
  ['row 3: a predecessor does not return', { a: { silentMs: 2000 }, b: { started: 2, knownMs: 1000, status: 'left' } }, undefined],
  ['row 3: nor does one that ranks higher', { a: { started: 2, silentMs: 5000 }, b: { knownMs: 4000, status: 'left' } }, undefined],
  ['row 3: nor does one that was last heard in the same stall', { a: { silentMs: 4000 }, b: { started: 2, knownMs: 4000, status: 'dead' } }, undefined],
  ['row 3: a clone that ran beside the successor returns', { a: { silentMs: 9000 }, b: { started: 2, status: 'left' } }, 'a'],
  ['row 4: a lag of 2.5 heartbeats is tolerated', { a: {}, b: { started: 2, silentMs: 2500 } }, 'b'],
  ['row 4: a longer lag loses', { a: {}, b: { started: 2, silentMs: 2501 } }, 'a'],
  ['row 4: the lag counts in the own interval', { a: {}, b: { started: 2, silentMs: 12_000, heartbeatMs: 5000 } }, 'b'],
  ['row 4: an outage of both changes nothing', { a: { silentMs: 9000 }, b: { started: 2, silentMs: 10_000 } }, 'b'],
  ['row 4: a standby displaces no silent partner', { a: { isStandby: true }, b: { silentMs: 10_000 } }, 'b'],
  ['row 4: a standby displaces a silent standby', { a: { isStandby: true }, b: { started: 2, isStandby: true, silentMs: 3000 } }, 'a'],
  ['row 4: of three, only the one that lags loses', { a: {}, b: { started: 2, silentMs: 2000 }, c: { started: 3, silentMs: 4000 } }, 'b'],
  ['row 4: this node never lags', { a: {}, b: { started: 2, isSelf: true } }, 'b'],
  ['row 4: this node takes over if it hears others', { a: { isSelf: true }, b: { started: 2, silentMs: 3000 }, c: { entity: 'other' } }, 'a'],
  ['row 4: this node waits if it hears no others', { a: { isSelf: true }, b: { started: 2, silentMs: 3000 } }, 'b'],
  ['row 5: a standby loses', { a: {}, b: { started: 2, isStandby: true } }, 'a'],
  ['row 5: a standby wins alone', { a: { status: 'dead' }, b: { isStandby: true } }, 'b'],
  ['row 6: the later start wins', { a: { started: 2 }, b: {} }, 'a'],
  ['row 6: the higher peer ID breaks a tie', { a: {}, b: {} }, 'b'],
]

describe('the election, with the members in any order', () => {
  test.for(cases)('%s', ([, factsByPeer, winner]) => {
    const members = Object.entries(factsByPeer).map(([peer, facts]) => createMember(peer, facts))
    const self =
      members.find(({ peer }) => factsByPeer[peer]!.isSelf) ??
      createMember('viewer', { entity: 'viewer', isSelf: true })

    for (const order of permutationsOf([...new Set([self, ...members])])) {
      expect(electActiveIncarnations(order, self).get('pbx')?.peer).toBe(winner)
    }
  })
})

test('a feed that is no longer ignored must become complete again before it wins', () => {
  const memberlist = new Memberlist({ peer: 'self' } as OwnFeed, systemClock, 1000)
  const member = memberlist.getOrAdd('a')
  member.health.verdict = { status: 'alive', reason: 'heard', until: Infinity }
  memberlist.setDescription(member, { incarnation: 1 } as Description)
  expect(memberlist.electIncarnations()).toEqual([member])

  member.feed.announced = { ...member.feed.announced, length: 1 }
  expect(memberlist.electIncarnations()).toEqual([member])

  member.feed = member.feed.createIgnoredCopy()
  expect(memberlist.electIncarnations()).toEqual([])

  member.feed.isIgnored = false
  expect(memberlist.electIncarnations()).toEqual([])
})
