/** Checks each row of the two decision tables in `src/pbx/bridge/README.md`. */
import { describe, expect, test } from 'vitest'
import { decideAction, type ActionInputs } from '../../../src/pbx/bridge/reconciler/action.ts'
import type { KeyRecord } from '../../../src/pbx/bridge/reconciler/ledger.ts'
import {
  classifyReport,
  type MailboxInputs,
  type Report,
} from '../../../src/pbx/bridge/reconciler/report.ts'

describe('the verdict on a report', () => {
  const lateReport = { isLive: false, first: 'on' }

  test.each<[string, string, Partial<Report>, Partial<KeyRecord>]>([
    ['an unacknowledged value', 'echo', {}, { unacknowledged: ['on', 'off'] }],
    ['a new live value', 'change', {}, { observed: 'off' }],
    ['a count from shared storage', 'change', { isFromSharedStorage: true }, { observed: 'on' }],
    ['the observed value', 'repetition', {}, { observed: 'on' }],
    ['the first late value of an unknown key', 'repetition', lateReport, {}],
    ['the second late value of an unknown key', 'change', { ...lateReport, first: 'off' }, {}],
    ['a new late value', 'change', lateReport, { observed: 'off' }],
  ])('of %s is "%s"', (_, kind, report, record) => {
    const verdict = classifyReport(
      { value: 'on', isLive: true, ...report },
      { unacknowledged: [], ...record },
    )
    expect(verdict.kind).toBe(kind)
  })

  test.each<[string, string, Partial<Report>, Partial<KeyRecord>, Partial<MailboxInputs>]>([
    [
      "the cluster's count from shared storage",
      'unchanged',
      { isFromSharedStorage: true },
      { observed: '1/0' },
      { clusterValue: '1/0' },
    ],
    ['late new messages', 'new-messages', { isLive: false }, {}, { hasLocalNewMessages: true }],
    ['a late count that cannot be dated', 'unknown-age', { isLive: false }, {}, {}],
    ['a late count that can be dated', 'missed', { isLive: false }, { syncedTime: 7 }, {}],
  ])('of %s follows the rule "%s"', (_, rule, report, record, mailbox) => {
    const verdict = classifyReport(
      { value: '1/0', isLive: true, ...report },
      { observed: '0/0', unacknowledged: [], ...record },
      { clusterValue: '0/0', hasLocalNewMessages: false, ...mailbox },
    )
    expect(verdict.rule).toBe(rule)
  })
})

describe('the action for a key', () => {
  const defaultInputs = { desired: 'off', observed: 'on', unacknowledged: [], hasJoined: true }
  const unsetInCluster = { desired: undefined, canSeed: true }

  test.each<[string, string, Partial<ActionInputs<string>>]>([
    ['that only Asterisk has', 'seed', unsetInCluster],
    ['that only Asterisk has before the join', 'leave', { ...unsetInCluster, hasJoined: false }],
    ['with the desired value', 'confirm', { observed: 'off' }],
    ['whose desired value is in flight', 'await', { unacknowledged: ['off'] }],
    ['that would clear a lamp before the join', 'leave', { clearsLamp: true, hasJoined: false }],
    ['with another value', 'send', {}],
    ['with another value in flight', 'send', { observed: 'off', unacknowledged: ['off', 'on'] }],
  ])('%s is "%s"', (_, kind, overrides) => {
    expect(decideAction({ ...defaultInputs, ...overrides }).kind).toBe(kind)
  })
})
