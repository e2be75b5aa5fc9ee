/** Tests each row of the table under "Joining" in `src/engine/runtime/README.md`. */
import { describe, expect, test } from 'vitest'
import {
  findJoinBlocker,
  type JoinBlocker,
  type JoinInputs,
  type JoinSource,
} from '../../../../src/engine/runtime/joining/join-verdict.ts'

const searching: JoinSource = {
  reach: 'connected',
  stage: 'searching',
  isAhead: false,
  isFeedMissing: false,
}
const ahead: JoinSource = { ...searching, isAhead: true }
const fetching: JoinSource = { ...searching, stage: 'fetching' }
const withoutStage: JoinSource = { ...searching, stage: undefined }
const withoutFeed: JoinSource = { ...searching, isFeedMissing: true }
const found: JoinSource = { ...withoutStage, reach: 'found', isFeedMissing: true }

/** One of the first two nodes of a cluster, which has synced with the other. No row applies. */
const synced: JoinInputs = {
  sources: [searching],
  unsyncedSources: [],
  syncedWith: 'starting',
  seeds: 'tried',
  isFarServerMissing: false,
  isApplying: false,
  isPastDeadline: false,
}

describe('a starting node', () => {
  test.for<[string, Partial<JoinInputs>, JoinBlocker['reason'], JoinSource[]]>([
    ['row 1: waits for values', { sources: [ahead, withoutFeed] }, 'values', [ahead]],
    ['row 2: waits for a feed', { sources: [withoutFeed, fetching] }, 'feeds', [withoutFeed]],
    ['row 2: waits while it applies a feed', { isApplying: true }, 'feeds', []],
    ['row 3: waits for a stage', { sources: [withoutStage] }, 'neighbours', [withoutStage]],
    [
      'row 3: waits for a neighbour that is fetching',
      { sources: [searching, fetching], unsyncedSources: [found] },
      'neighbours',
      [fetching],
    ],
    [
      'row 4: waits for a server that completed a handshake',
      { unsyncedSources: [found], isFarServerMissing: true },
      'first-sync',
      [found],
    ],
    [
      'row 5: waits for a far server',
      { isFarServerMissing: true, seeds: 'dialling' },
      'far-server',
      [],
    ],
    ['row 6: waits for the first dial', { seeds: 'dialling' }, 'seed', []],
    ['row 6: waits for retries', { seeds: 'retrying', syncedWith: 'none' }, 'seed', []],
    ['row 7: waits while it is alone', { sources: [], syncedWith: 'none' }, 'search', []],
    ['row 7: waits for a member that it has only found', { sources: [found] }, 'search', []],
  ])('%s', ([, inputs, reason, sources]) => {
    expect(findJoinBlocker({ ...synced, ...inputs })).toEqual({ reason, sources })
  })

  test.for<[string, Partial<JoinInputs>]>([
    ['joins if no row applies', {}],
    ['skips row 3 after a sync with a joined node', { syncedWith: 'joined', sources: [fetching] }],
    ['skips row 6 after a sync with a joined node', { syncedWith: 'joined', seeds: 'dialling' }],
    ['skips the retries of row 6 after any sync', { seeds: 'retrying' }],
    ['skips row 7 after the deadline', { sources: [], syncedWith: 'none', isPastDeadline: true }],
  ])('%s', ([, inputs]) => {
    expect(findJoinBlocker({ ...synced, ...inputs })).toBeUndefined()
  })
})
