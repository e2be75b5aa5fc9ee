/** The two decision tables in `src/asterisk/README.md`, row by row. */
import { describe, expect, test } from 'vitest'
import { actionOf, type KeyFacts } from '../../../src/asterisk/reconciler/action.ts'
import type { KeyRecord } from '../../../src/asterisk/reconciler/ledger.ts'
import { verdictOf, type Report } from '../../../src/asterisk/reconciler/report.ts'

describe('the verdict on a report', () => {
  const late = { isLive: false, first: 'on' }

  test.each<[string, string, Partial<Report>, Partial<KeyRecord>]>([
    ['an unacknowledged value', 'echo', {}, { unacknowledged: ['on', 'off'] }],
    ['a new live value', 'change', {}, { observed: 'off' }],
    ['a count from shared storage', 'change', { isFromSharedStorage: true }, { observed: 'on' }],
    ['the observed value', 'repetition', {}, { observed: 'on' }],
    ['the first late value of an unknown key', 'repetition', late, {}],
    ['the second late value of an unknown key', 'change', { ...late, first: 'off' }, {}],
    ['a new late value', 'change', late, { observed: 'off' }],
  ])('of %s is "%s"', (_, kind, report, record) => {
    const verdict = verdictOf(
      { value: 'on', isLive: true, ...report },
      { unacknowledged: [], ...record },
    )
    expect(verdict.kind).toBe(kind)
  })
})

describe('the action for a key', () => {
  const usual = { desired: 'off', observed: 'on', unacknowledged: [], hasJoined: true }
  const unset = { desired: undefined, canSeed: true }

  test.each<[string, string, Partial<KeyFacts<string>>]>([
    ['that only Asterisk has', 'seed', unset],
    ['that only Asterisk has before the join', 'leave', { ...unset, hasJoined: false }],
    ['with the desired value', 'confirm', { observed: 'off' }],
    ['whose desired value is in flight', 'await', { unacknowledged: ['off'] }],
    ['that would clear a lamp before the join', 'leave', { clearsLamp: true, hasJoined: false }],
    ['with another value', 'send', {}],
    ['with another value in flight', 'send', { observed: 'off', unacknowledged: ['off', 'on'] }],
  ])('%s is "%s"', (_, kind, facts) => {
    expect(actionOf({ ...usual, ...facts }).kind).toBe(kind)
  })
})
