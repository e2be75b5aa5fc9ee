import { describe, expect, test } from 'vitest'
import {
  entryTupleOf,
  parseEntry,
  rangeTupleOf,
  readRange,
} from '../../../../src/cluster/feed/entry.ts'
import {
  GossipMessage,
  Head,
  LastingItems,
  Message,
  PassedOn,
  SyncRequest,
  SyncResponse,
} from '../../../../src/cluster/feed/messages.ts'
import { ttlMaxMs } from '../../../../src/model/crdt/version.ts'
import { anyString as text, fc, json, optional } from '../../../support/properties.ts'

const uint = fc.maxSafeNat()
const flag = fc.boolean()
const bytes = fc.uint8Array()
const list = <T>(item: fc.Arbitrary<T>) => fc.array(item, { maxLength: 3 })

const head = {
  peer: text,
  heartbeat: uint,
  nextMs: uint,
  entries: uint,
  length: uint,
  start: uint,
  oldStart: uint,
  hash: bytes,
  connections: uint,
  suspects: list(fc.record({ peer: text, heartbeat: uint })),
  goodbye: fc.oneof(
    fc.constantFrom(undefined, { kind: 'leaves' }),
    fc.record({ kind: fc.constant('restarts'), withinMs: fc.integer({ min: 1 }) }),
  ),
}
const message = { ...head, signature: bytes, first: uint, updates: list(bytes) }

type Fields = Record<string, fc.Arbitrary<unknown>>

/** A message as any release sends it: the later fields end where its knowledge does. */
function withLater(fields: Fields, later: Fields): fc.Arbitrary<unknown> {
  const all = Object.entries(later)
  return fc
    .nat(all.length)
    .chain((count) => fc.record({ ...fields, ...Object.fromEntries(all.slice(0, count)) }))
}

const group = fc.record({ group: uint, sums: list(uint) })
const syncRequest = withLater(
  { heartbeat: fc.record(message), versions: list(fc.record({ peer: text, length: uint })) },
  {
    lasting: list(fc.record({ channel: text, digest: uint })),
    deflate: flag,
    missed: list(text),
    overdue: list(text),
    sums: list(fc.record({ channel: text, sum: uint })),
    buckets: list(fc.record({ channel: text, mark: uint, groups: list(group) })),
    isReturn: flag,
    inquiry: list(fc.record({ channel: text, slots: list(uint) })),
  },
)

const shownValue = fc.record({ key: text, text })
const syncResponse = withLater(
  { feeds: list(fc.record({ peer: text, length: uint, isActive: flag })) },
  {
    heartbeat: uint,
    wallMs: uint,
    lastingParts: uint,
    deflate: flag,
    differs: flag,
    left: list(text),
    groups: list(fc.record({ channel: text, mark: uint, sums: list(uint) })),
    shown: list(fc.record({ channel: text, sums: list(uint), values: list(shownValue) })),
    stage: fc.constantFrom('joined', 'fetching', 'searching'),
  },
)

interface Codec {
  encode(value: unknown): Uint8Array
  decode(data: Uint8Array): unknown
}

describe('the wire format', () => {
  test.for<[string, Codec, fc.Arbitrary<unknown>]>([
    ['a head', Head, fc.record(head)],
    ['a message', Message, fc.record(message)],
    ['a gossip message', GossipMessage, withLater(message, { view: uint })],
    ['a relayed message', PassedOn, withLater(message, { ageMs: uint })],
    ['a sync request', SyncRequest, syncRequest],
    ['a sync response', SyncResponse, syncResponse],
    ['lasting values', LastingItems, list(fc.record({ channel: text, key: text, entry: text }))],
  ])('round-trips %s', ([, codec, values]) => {
    fc.assert(
      fc.property(values, (value) => {
        expect(codec.decode(codec.encode(value))).toEqual(value)
      }),
    )
  })

  test('round-trips an entry', () => {
    const ttl = fc.record({ ms: fc.integer({ min: 1, max: ttlMaxMs }), expiresAt: optional(uint) })
    const stamp = fc.record({
      writer: fc.string({ minLength: 12 }),
      serial: uint,
      ttl: optional(ttl),
      isBound: flag,
    })

    fc.assert(
      fc.property(fc.record({ value: json, time: uint, stamp: optional(stamp) }), (entry) => {
        expect(parseEntry(JSON.stringify(entryTupleOf(entry)))).toEqual(entry)
      }),
    )
  })

  test('round-trips a retired range', () => {
    fc.assert(
      fc.property(text, uint, fc.nat(), (writer, last, length) => {
        const range = { writer, first: last - length, last }
        expect(readRange(JSON.parse(JSON.stringify(rangeTupleOf(range))))).toEqual(range)
      }),
    )
  })
})
