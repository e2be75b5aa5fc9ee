/** Checks each row of the table of verdicts in `src/engine/membership/liveness/README.md`. */
import { describe, expect, test } from 'vitest'
import { Health, type Challenge } from '../../../src/engine/membership/liveness/health.ts'
import { ConnectionTiming } from '../../../src/engine/membership/liveness/connection-timing.ts'
import { verdictOf } from '../../../src/engine/membership/liveness/verdict.ts'

/** Creates a directly connected member whose last evidence of life dates from time 0. */
function member(overrides: Partial<Health> = {}): Health {
  const timing = new ConnectionTiming()
  timing.onOpen(0, 0)
  const aliveVerdict = { status: 'alive', reason: 'heard', until: Infinity }
  const defaults = { verdict: aliveVerdict, heartbeatIntervalMs: 1000, lastEvidenceAt: 0, timing }
  return Object.assign(
    new Health('peer', 0),
    defaults,
    { path: { kind: 'connected', timing } },
    overrides,
  )
}

const challenge = (accusers: string[], overrides: Partial<Challenge> = {}): Challenge => ({
  openedAt: 100,
  suspectAt: 100,
  accusers: new Set(accusers),
  isRefused: false,
  isOwnOutage: false,
  reconnectGraceEndsAt: undefined,
  ...overrides,
})

const relayedMember = (relay: Health): Health => member({ path: { kind: 'relayed', relay } })

const refusingMember = (...accusers: string[]): Health =>
  member({ path: { kind: 'disconnected' }, challenge: challenge(accusers, { isRefused: true }) })

function verdict(subject: Health, now: number, others: Health[] = [], far: Health[] = []) {
  const distanceOf = (health: Health) =>
    far.includes(health)
      ? ({ kind: 'far', timeoutMs: 15_000 } as const)
      : ({ kind: 'near' } as const)
  return verdictOf(
    subject,
    { heartbeatMs: 1000, others: () => [subject, ...others], distanceOf },
    now,
  )
}

const suspect = (reason: string, until: number) => ({ status: 'suspect', reason, until })
const dead = (reason: string) => ({ status: 'dead', reason })

describe('the verdict on a member', () => {
  test('row 1: a restarting member is suspect until its announced deadline', () => {
    const restarting = member({ restartDeadline: 5000 })
    expect(verdict(restarting, 4999)).toEqual(suspect('restarts', 5000))
    expect(verdict(restarting, 5000)).toEqual(dead('did-not-return'))
  })

  test('row 2: a closed port means a crash if a second node suspects the member, or none can be asked', () => {
    expect(verdict(refusingMember('self', 'witness'), 101, [member()])).toEqual(dead('crashed'))
    expect(verdict(refusingMember('self'), 101)).toEqual(dead('crashed'))
    expect(verdict(refusingMember('self'), 101, [member()])).toEqual(suspect('may-refute', 1750))
  })

  test('row 3: a member is alive while its evidence is recent, and no node accuses it', () => {
    expect(verdict(member(), 3899)).toEqual({ status: 'alive', reason: 'heard', until: 3900 })
    expect(verdict(relayedMember(member()), 0)).toEqual({
      status: 'alive',
      reason: 'heard',
      until: 2500,
    })
  })

  test('row 4: a silent or accused member has time to refute', () => {
    expect(verdict(member(), 3900)).toEqual(suspect('may-refute', 5550))
    expect(verdict(member({ challenge: challenge(['other']) }), 100)).toEqual(
      suspect('may-refute', 1750),
    )
  })

  test('row 4: the time to refute lasts until this node has recovered from a stall', () => {
    const accused = member({ challenge: challenge(['self'], { reconnectGraceEndsAt: 4000 }) })
    expect(verdict(accused, 2000)).toEqual(suspect('may-refute', 4000))
  })

  test('row 5: a relayed member stays suspect while its relay restarts', () => {
    const relay = member({ restartDeadline: 9000 })
    expect(verdict(relayedMember(relay), 4150, [relay])).toEqual(suspect('relay-restarts', 9000))
  })

  test('row 5: a near member is dead if it was accused before its relay announced the restart', () => {
    const relay = member({ lastSeenAt: 1000, restartDeadline: 60_000 })
    const accusedAt = (openedAt: number): Health =>
      member({ path: { kind: 'relayed', relay }, challenge: challenge(['other'], { openedAt }) })
    const heldVerdict = suspect('relay-restarts', 60_000)

    expect(verdict(accusedAt(999), 4150, [relay])).toEqual(dead('silent'))
    expect(verdict(accusedAt(1001), 4150, [relay])).toEqual(heldVerdict)

    const far = accusedAt(999)
    expect(verdict(far, 15_000, [relay], [far])).toEqual(heldVerdict)
  })

  test('row 5: a near member is dead if its relay had no evidence of it in the last sync', () => {
    const relay = member({ lastSyncStartedAt: 2500, restartDeadline: 60_000 })
    expect(verdict(relayedMember(relay), 4150, [relay])).toEqual(dead('silent'))
  })

  test('row 6: a relayed member stays suspect until its relay has answered a sync', () => {
    const relay = member({ lastSyncStartedAt: 2499 })
    expect(verdict(relayedMember(relay), 4150, [relay])).toEqual(
      suspect('relay-has-not-answered', 7150),
    )
  })

  test('row 7: a relayed member stays suspect while a WAN link beyond its relay is down', () => {
    const relay = member({ lastSyncStartedAt: 20_000 })
    const subject = relayedMember(relay)
    const linkEnd = member({
      verdict: suspect('may-refute', 0) as never,
      challenge: challenge(['relay']),
    })
    const heldVerdict = verdict(subject, 15_000, [relay, linkEnd], [subject, linkEnd])
    expect(heldVerdict).toEqual(suspect('outage-beyond-relay', 17_000))
  })

  test('row 8: any other silent member is dead', () => {
    const relay = member({ lastSyncStartedAt: 2500 })
    expect(verdict(member(), 5550)).toEqual(dead('silent'))
    expect(verdict(relayedMember(relay), 4150, [relay])).toEqual(dead('silent'))
  })
})
