import { describe, expect, test } from 'vitest'
import { migrateRecords } from '../../../src/engine/storage/migration/records.ts'

const [time, ttlMs, entity] = [1_000_000, 60_000, '02:00:00:00:00:01']
const metadata = ['020000000001-writer', 7, ttlMs, 0]
const migrated = (records: Record<string, unknown>): Record<string, unknown> =>
  Object.fromEntries(migrateRecords(new Map(Object.entries(records))))

describe('a value that release 0.5 stored', () => {
  test.for([
    ['close to its timestamp plus its TTL', time + ttlMs + 500, [...metadata, time + ttlMs]],
    ['far from that, because a clock was wrong', 5_000_000, [...metadata, 5_000_000]],
    ['0, because it had certainly expired', 0, [...metadata, 0]],
    ['1, which leaves it to be derived', 1, metadata],
  ] as const)('gets its expiry time if the stored one is %s', ([, endMs, expected]) => {
    const version = ['x', time, entity, metadata, endMs]
    const result = ['x', time, entity, expected, endMs]
    expect(migrated({ 'newest/db/a': version, 'newest/db/tie': [...version, version] })).toEqual({
      'newest/db/a': result,
      'newest/db/tie': [...result, result],
    })
  })

  test('gets it from the expiry record if this node wrote it', () => {
    const expiry = [time, { endMs: 5_000_000, ttlMs }]
    expect(
      migrated({ 'entry/db/entry': ['x', time, ...metadata], 'expiry/db/entry': expiry }),
    ).toEqual({
      'entry/db/entry': ['x', time, ...metadata, 5_000_000],
      'expiry/db/entry': expiry,
    })
  })
})
