/** Tests each row of the table in `src/engine/membership/connectivity/README.md`. */
import { describe, expect, test } from 'vitest'
import {
  ProbeBudget,
  type Candidate,
} from '../../../src/engine/membership/connectivity/probe-budget.ts'
import {
  createSeed,
  nextStepOf,
  type Seed,
  type SeedContext,
} from '../../../src/engine/membership/connectivity/seed.ts'

const dayMs = 86_400_000

type Fields = Partial<Seed & SeedContext>

/** Returns a seed that has been unanswered since time 0, and was last tried after a minute. */
function seedWith(fields: Fields, address = 'a'): Candidate {
  const {
    isConfigured = false,
    isTemporary = false,
    presence = 'missing',
    dialDelayMs = 0,
    mayBeBalanced = false,
    ...state
  } = fields
  return {
    seed: Object.assign(
      createSeed(address, 0),
      { phase: 'unanswered', attemptedAt: 60_000 },
      state,
    ),
    context: { isConfigured, isTemporary, presence, dialDelayMs, mayBeBalanced },
  }
}

/** Returns the next action of such a seed, and its time in whole milliseconds. */
function stepOf(fields: Fields): [string, number] {
  const { seed, context } = seedWith(fields)
  const { action, at } = nextStepOf(seed, context)
  return [action, Math.round(at)]
}

describe('the next step of a seed', () => {
  test('row 0: is another dial of an address that may be balanced, ten times soon and ten times later', () => {
    const fields = { presence: 'connected', phase: 'reached', mayBeBalanced: true } as const
    expect(stepOf({ ...fields, redialCount: 9 })).toEqual(['redial', 60_200])
    expect(stepOf({ ...fields, redialCount: 19 })).toEqual(['redial', 63_000])
    expect(stepOf({ ...fields, redialCount: 20 })).toEqual(['none', Infinity])
  })

  test('row 1: is nothing if a neighbour is there', () => {
    expect(stepOf({ presence: 'connected', phase: 'new' })).toEqual(['none', Infinity])
  })

  test.for(['dialling', 'handshaking'] as const)('row 2: is nothing while %s', (phase) => {
    expect(stepOf({ phase, presence: 'silent' })).toEqual(['none', Infinity])
  })

  test('row 3: is a probe while its connection is silent, however old that is', () => {
    const fields = { phase: 'reached', presence: 'silent', since: -2 * dayMs } as const
    expect(stepOf(fields)).toEqual(['probe', 60_667])
  })

  test.for(['new', 'answered'] as const)('row 4: is a dial if it is %s', (phase) => {
    const fields = { phase, presence: 'relayed', since: 70_000, dialDelayMs: 400 } as const
    expect(stepOf(fields)).toEqual(['dial', 70_400])
  })

  test('row 5: is another dial while its connection is not in use', () => {
    expect(stepOf({ phase: 'opening', presence: 'relayed' })).toEqual(['dial', 61_000])
  })

  test.for<Fields>([
    { phase: 'refused', isTemporary: true, peer: 'earlier' },
    { isTemporary: true },
    { phase: 'unusable', isConfigured: true },
    { presence: 'relayed', isConfigured: true },
  ])('row 6: is a probe with a backoff from 1 s to 30 s for %o', (fields) => {
    expect(stepOf({ ...fields, attemptedAt: 500 })).toEqual(['slow-probe', 1500])
    expect(stepOf(fields)).toEqual(['slow-probe', 66_000])
    expect(stepOf({ ...fields, attemptedAt: 900_000 })).toEqual(['slow-probe', 930_000])
  })

  test('row 7: is a probe after 30 s once it has been missing for a day', () => {
    const fields = { isConfigured: true, attemptedAt: dayMs }
    expect(stepOf(fields)).toEqual(['slow-probe', dayMs + 30_000])
    expect(stepOf({ attemptedAt: dayMs - 1000 })[0]).toBe('probe')
  })

  test('row 8: is a probe outside the budget if it is configured and may be starting', () => {
    expect(stepOf({ isConfigured: true, probeCount: 9 })).toEqual(['extra-probe', 61_000])
  })

  test.for<Fields>([
    {},
    { isConfigured: true, probeCount: 10 },
    { isConfigured: true, lostAt: 0 },
    { isConfigured: true, phase: 'refused', peer: 'earlier' },
    { phase: 'refused' },
    { presence: 'announced', phase: 'refused', isTemporary: true },
    { isTemporary: true, peer: 'earlier' },
  ])('row 9: is a frequent probe for %o', (fields) => {
    expect(stepOf(fields)).toEqual(['probe', 60_667])
  })
})

describe('the budget of probes', () => {
  /** Returns how often each address is probed in a minute. */
  function countProbes(seeds: readonly Candidate[]): Map<string, number> {
    const budget = new ProbeBudget()
    const counts = new Map<string, number>()
    for (let now = 100_000; now < 160_000; now += 2) {
      const seed = budget.takeTurn(seeds, now)
      if (seed === undefined) continue
      seed.onProbeSent(now)
      counts.set(seed.address, (counts.get(seed.address) ?? 0) + 1)
    }
    return counts
  }

  test('is three a second, of which the server lost last gets a fifth despite later crashes', () => {
    const lost = (at: number, isTemporary: boolean) => ({
      lostAt: at,
      isTemporary,
      peer: 'earlier',
    })
    const counts = countProbes([
      ...Array.from({ length: 30 }, (_, index) => seedWith(lost(0, false), `dead${index}`)),
      ...Array.from({ length: 30 }, (_, index) => seedWith(lost(90_000, true), `script${index}`)),
      seedWith({ isTemporary: true }, 'vacant'),
      seedWith({ isConfigured: true, probeCount: 10 }, 'never answers'),
      seedWith(lost(50_000, false), 'head office'),
    ])

    expect([...counts.values()].reduce((sum, count) => sum + count)).toBe(180)
    expect(counts.get('head office')).toBeGreaterThanOrEqual(36)
    expect(counts.size).toBe(63)
  })
})
