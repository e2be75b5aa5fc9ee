/** Entries and retired ranges as JSON arrays, which is their form on the wire and on disk. */
import { deleter } from '../../model/crdt/registers.ts'
import type { Range } from '../../model/crdt/retired.ts'
import { ttlMaxMs, type Stamp, type Written } from '../../model/crdt/version.ts'

/** Each release ignores the fields that it does not know. 0 stands for none and for false. */
export type StampTuple = readonly [
  writer?: string,
  serial?: number,
  ttlMs?: number,
  isBound?: number,
  expiresAt?: number,
]

export type EntryTuple = readonly [value: unknown, time: number, ...StampTuple]

export type RangeTuple = readonly [writer: string, first: number, last: number]

export function entryTupleOf({ value, time, stamp }: Written): EntryTuple {
  return stamp === undefined ? [value, time] : [value, time, ...stampTupleOf(stamp)]
}

/** The shortest form. */
export function stampTupleOf(stamp: Stamp | undefined): StampTuple {
  if (stamp === undefined) return []

  const { writer, serial, ttl, isBound } = stamp
  if (ttl === undefined) return isBound ? [writer, serial, 0, 1] : [writer, serial]

  const fields = [writer, serial, ttl.ms, Number(isBound)] as const
  return ttl.expiresAt === undefined ? fields : [...fields, ttl.expiresAt]
}

export const rangeTupleOf = ({ writer, first, last }: Range): RangeTuple => [writer, first, last]

// Other nodes wrote what the following functions read, so it can be anything.

export function parseEntry(text: string | undefined): Written | undefined {
  if (!text) return undefined
  try {
    return readEntry(JSON.parse(text))
  } catch (error) {
    if (error instanceof SyntaxError) return undefined
    throw error
  }
}

export function readEntry(tuple: unknown): Written | undefined {
  if (!Array.isArray(tuple) || !isNumber(tuple[1])) return undefined
  const stamp = tuple.length > 2 ? readStamp(tuple.slice(2)) : undefined
  return { value: tuple[0], time: tuple[1], stamp }
}

export function readStamp(tuple: unknown): Stamp | undefined {
  const [writer, serial, ttlMs, isBound, expiresAt] = Array.isArray(tuple)
    ? (tuple as unknown[])
    : []
  if (typeof writer !== 'string' || writer.length <= deleter.length) return undefined
  if (!isNumber(serial) || !Number.isSafeInteger(serial)) return undefined

  const hasTtl = isNumber(ttlMs) && ttlMs > 0
  const end = isNumber(expiresAt) ? expiresAt : undefined
  const ttl = hasTtl ? { ms: Math.min(ttlMs, ttlMaxMs), expiresAt: end } : undefined
  return { writer, serial, ttl, isBound: isBound === 1 }
}

export function readRange(tuple: unknown): Range | undefined {
  const [writer, first, last] = Array.isArray(tuple) ? (tuple as unknown[]) : []
  if (typeof writer !== 'string' || !isNumber(first) || !isNumber(last)) return undefined
  return first <= last ? { writer, first, last } : undefined
}

const isNumber = (value: unknown): value is number => Number.isFinite(value)
