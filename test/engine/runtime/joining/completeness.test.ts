/** Tests each row of the table under "Completeness" in `src/engine/runtime/README.md`. */
import { describe, expect, test } from 'vitest'
import {
  nextCompleteness,
  type Completeness,
  type CompletenessInputs,
} from '../../../../src/engine/runtime/joining/completeness.ts'

const firstNode: CompletenessInputs = {
  hasSyncedWithComplete: false,
  hasJoined: true,
  refusal: undefined,
  silentServer: undefined,
  isFetching: false,
  isDiagnosing: false,
  unansweredHost: undefined,
}

const refusal = { cause: 'cluster-name', server: '10.0.0.1' } as const
const silentServer = 'pbx1'
const unknown: Completeness = { kind: 'unknown' }
const complete: Completeness = { kind: 'complete' }
const refused: Completeness = { kind: 'lacking', lack: refusal }
const unanswered: Completeness = {
  kind: 'lacking',
  lack: { cause: 'silent-server', server: silentServer },
}

describe('the completeness of a node', () => {
  test.for<[string, Completeness, Partial<CompletenessInputs>, Completeness]>([
    ['row 1: is final', complete, { refusal, silentServer, hasJoined: false }, complete],
    ['row 1: follows from a sync', refused, { refusal, hasSyncedWithComplete: true }, complete],
    ['row 2: is unknown before the join', unknown, { refusal, hasJoined: false }, unknown],
    ['row 3: is lacking after a refusal', unknown, { refusal, silentServer }, refused],
    ['row 4: is lacking with a silent server', unknown, { silentServer }, unanswered],
    ['row 5: is lacking until the values arrive', refused, { isFetching: true }, refused],
    ['row 5: is unknown until the values arrive', unknown, { isFetching: true }, unknown],
    ['row 6: stays unknown during a diagnosis', unknown, { isDiagnosing: true }, unknown],
    ['row 6: stays lacking during a diagnosis', refused, { isDiagnosing: true }, refused],
    [
      'row 7: stays unknown while a host may be slow',
      unknown,
      { unansweredHost: { peer: 'web1', isOverdue: false } },
      unknown,
    ],
    [
      'row 7: is lacking if a host does not answer',
      unknown,
      { unansweredHost: { peer: 'web1', isOverdue: true } },
      { kind: 'lacking', lack: { cause: 'unanswered-host', server: 'web1' } },
    ],
    ['row 8: is complete on a first node', unknown, {}, complete],
    ['row 8: is complete once the cause is gone', refused, {}, complete],
  ])('%s', ([, state, inputs, expected]) => {
    expect(nextCompleteness(state, { ...firstNode, ...inputs })).toEqual(expected)
  })
})
