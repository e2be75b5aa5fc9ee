import { describe, expect, test } from 'vitest'
import {
  toEntryTuple,
  parseEntry,
  toDotRangeTuple,
  readDotRange,
} from '../../../src/engine/feed/entry.ts'
import {
  GossipMessage,
  Head,
  LastingItems,
  Message,
  PassedOn,
  SyncRequest,
  SyncResponse,
} from '../../../src/engine/feed/messages.ts'
import { maxTtlMs } from '../../../src/engine/model/crdt/version.ts'
import { anyString as text, fc, json, optional } from '../../support/properties.ts'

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

const group = fc.record({ group: uint, sums: list(uint) })
const syncRequest = fc.record({
  heartbeat: fc.record(message),
  versions: list(fc.record({ peer: text, length: uint })),
  lasting: list(fc.record({ channel: text, digest: uint })),
  deflate: flag,
  missed: list(text),
  overdue: list(text),
  sums: list(fc.record({ channel: text, sum: uint })),
  buckets: list(fc.record({ channel: text, mark: uint, groups: list(group) })),
  isReturn: flag,
  inquiry: list(fc.record({ channel: text, slots: list(uint) })),
  heartbeats: list(uint),
})

const queriedValue = fc.record({ key: text, text })
const syncResponse = fc.record({
  feeds: list(fc.record({ peer: text, length: uint, isActive: flag })),
  heartbeat: uint,
  wallMs: uint,
  lastingParts: uint,
  deflate: flag,
  differs: flag,
  left: list(text),
  groups: list(fc.record({ channel: text, mark: uint, sums: list(uint) })),
  shown: list(fc.record({ channel: text, sums: list(uint), values: list(queriedValue) })),
  stage: fc.constantFrom('joined', 'fetching', 'searching'),
  needsFirstDiff: optional(flag),
})

interface Codec {
  encode(value: unknown): Uint8Array
  decode(data: Uint8Array): unknown
}

describe('the wire format', () => {
  test.for<[string, Codec, fc.Arbitrary<unknown>]>([
    ['a head', Head, fc.record(head)],
    ['a message', Message, fc.record(message)],
    [
      'a gossip message',
      GossipMessage,
      fc.record({
        ...message,
        view: uint,
        saved: optional(list(fc.record({ channel: text, sum: uint }))),
      }),
    ],
    ['a relayed message', PassedOn, fc.record({ ...message, ageMs: optional(uint) })],
    ['a sync request', SyncRequest, syncRequest],
    ['a sync response', SyncResponse, syncResponse],
    ['lasting values', LastingItems, list(fc.record({ channel: text, key: text, entry: text }))],
  ])('round-trips %s', async ([, codec, values]) => {
    await fc.assert(
      fc.property(values, (value) => {
        expect(codec.decode(codec.encode(value))).toEqual(value)
      }),
    )
  })

  test('round-trips an entry', async () => {
    const ttl = fc.record({ ms: fc.integer({ min: 1, max: maxTtlMs }), expiresAt: uint })
    const metadata = fc.record({
      writer: fc.string({ minLength: 12 }),
      serial: uint,
      ttl: optional(ttl),
      isBound: flag,
    })

    await fc.assert(
      fc.property(fc.record({ value: json, time: uint, metadata: optional(metadata) }), (entry) => {
        expect(parseEntry(JSON.stringify(toEntryTuple(entry)))).toEqual(entry)
      }),
    )
  })

  test('round-trips a range of superseded dots', async () => {
    await fc.assert(
      fc.property(text, uint, fc.nat(), (writer, last, length) => {
        const range = { writer, first: last - length, last }
        expect(readDotRange(JSON.parse(JSON.stringify(toDotRangeTuple(range))))).toEqual(range)
      }),
    )
  })
})
