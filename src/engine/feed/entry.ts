/**
 * Converts entries and ranges of dots to and from the compact JSON arrays that are sent to other
 * nodes and saved in the store.
 */
import { tombstoneWriter } from '../model/crdt/registers.ts'
import type { DotRange } from '../model/crdt/causal-context.ts'
import { maxTtlMs, type WriteMetadata, type WrittenEntry } from '../model/crdt/version.ts'

/**
 * The trailing elements of a lasting entry's JSON array, which hold its dot and time to live. Other
 * entries do not have these. A `ttlMs` of 0 means no expiry, and `isBound` is 0 or 1. A
 * node ignores elements that it does not know.
 */
export type WriteMetadataTuple = readonly [
  writer?: string,
  serial?: number,
  ttlMs?: number,
  isBound?: number,
  expiresAt?: number,
]

export type EntryTuple = readonly [value: unknown, time: number, ...WriteMetadataTuple]

export type DotRangeTuple = readonly [writer: string, first: number, last: number]

export function toEntryTuple({ value, time, metadata }: WrittenEntry): EntryTuple {
  return metadata === undefined ? [value, time] : [value, time, ...toWriteMetadataTuple(metadata)]
}

/** Encodes write metadata as an array, omitting trailing elements that have their default value. */
export function toWriteMetadataTuple(metadata: WriteMetadata | undefined): WriteMetadataTuple {
  if (metadata === undefined) return []

  const { writer, serial, ttl, isBound } = metadata
  if (ttl === undefined) return isBound ? [writer, serial, 0, 1] : [writer, serial]
  return [writer, serial, ttl.ms, Number(isBound), ttl.expiresAt]
}

export const toDotRangeTuple = ({ writer, first, last }: DotRange): DotRangeTuple => [
  writer,
  first,
  last,
]

// The functions below parse data written by other nodes. They validate it, and return undefined if
// it is malformed.

export function parseEntry(json: string | undefined): WrittenEntry | undefined {
  if (!json) return undefined
  try {
    return readEntry(JSON.parse(json))
  } catch (error) {
    if (error instanceof SyntaxError) return undefined
    throw error
  }
}

export function readEntry(tuple: unknown): WrittenEntry | undefined {
  if (!Array.isArray(tuple) || !isNumber(tuple[1])) return undefined
  const metadata = tuple.length > 2 ? readWriteMetadata(tuple.slice(2), tuple[1]) : undefined
  return { value: tuple[0], time: tuple[1], metadata }
}

/** `time` is the timestamp of the write, from which a missing expiry time is derived. */
export function readWriteMetadata(tuple: unknown, time: number): WriteMetadata | undefined {
  const [writer, serial, ttlMs, isBound, expiresAt] = Array.isArray(tuple)
    ? (tuple as unknown[])
    : []
  if (typeof writer !== 'string' || writer.length <= tombstoneWriter.length) return undefined
  if (!isNumber(serial) || !Number.isSafeInteger(serial)) return undefined

  const ms = isNumber(ttlMs) ? Math.min(ttlMs, maxTtlMs) : 0
  const ttl = ms > 0 ? { ms, expiresAt: isNumber(expiresAt) ? expiresAt : time + ms } : undefined
  return { writer, serial, ttl, isBound: isBound === 1 }
}

export function readDotRange(tuple: unknown): DotRange | undefined {
  const [writer, first, last] = Array.isArray(tuple) ? (tuple as unknown[]) : []
  if (typeof writer !== 'string' || !isNumber(first) || !isNumber(last)) return undefined
  return first <= last ? { writer, first, last } : undefined
}

const isNumber = (value: unknown): value is number => Number.isFinite(value)
