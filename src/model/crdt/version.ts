/** One write of a lasting key: a value or a deletion, with all that decides between two of them. */
import { hash } from 'node:crypto'
import type { EntityId } from '../entity-id.ts'

/** A timer of Node.js runs for less than 25 days. */
export const ttlMaxMs: number = 24 * 86_400_000

/** Identifies one write. */
export interface Dot {
  /** One run of a node. It begins with the digits of its entity ID. */
  readonly writer: string
  readonly serial: number
}

/** The time to live of a value. Its author fixes it, and it travels unchanged. */
export interface Ttl {
  readonly ms: number
  /** Milliseconds since 1970. Releases up to 0.5 do not write it. */
  readonly expiresAt: number | undefined
}

/** What the entry of a lasting key has beside its value and time. */
export interface Stamp extends Dot {
  readonly ttl: Ttl | undefined
  /** Whether the value is deleted when the run of its writer is over. */
  readonly isBound: boolean
}

/** An entry as its author wrote it. In a lasting key the value null is a deletion. */
export interface Written {
  readonly value: unknown
  readonly time: number
  /** Entries of other keys have none, and neither have those of releases up to 0.4. */
  readonly stamp: Stamp | undefined
}

/** When a value expires. */
export interface Expiry {
  readonly ttlMs: number
  /** Milliseconds since 1970. Wall clocks judge it, so it only hides the value. */
  readonly expiresAt: number
  /** When the value has expired whatever wall clocks say, on this node's monotonic clock. */
  readonly ceilingAt: number
  /**
   * Whether the ceiling is a whole time to live after this node met the value, whose age it did not
   * know. The copy of a node that knows better replaces such a version.
   */
  readonly isLoose: boolean
}

interface Identified extends Dot {
  readonly entity: EntityId
  readonly time: number
  /** 32 bits of its key, value, time and entity. */
  readonly hash: number
}

export interface Value extends Identified {
  readonly kind: 'value'
  readonly value: unknown
  readonly isBound: boolean
  readonly expiry: Expiry | undefined
}

/** A tombstone. */
export interface Deletion extends Identified {
  readonly kind: 'deletion'
}

export type Version = Value | Deletion

/** The writer of a version without a stamp. Its serial number is a hash of its content. */
export const noWriter = ''

/** `expiryOf` is called for a value with a time to live. */
export function versionOf(
  key: string,
  entity: EntityId,
  { value, time, stamp }: Written,
  expiryOf: (ttl: Ttl) => Expiry,
): Version {
  // A digest as a string is cheaper than one as a buffer, which is allocated outside the heap.
  const digest = hash('sha1', JSON.stringify([key, value, time, entity]), 'hex')
  const bits = Number.parseInt(digest.slice(0, 8), 16) | 0
  const writer = stamp?.writer ?? noWriter
  const serial = stamp?.serial ?? Number.parseInt(digest.slice(8, 20), 16)
  if (value === null) return { kind: 'deletion', entity, time, writer, serial, hash: bits }

  const isBound = stamp?.isBound ?? false
  const expiry = stamp?.ttl === undefined ? undefined : expiryOf(stamp.ttl)
  return { kind: 'value', entity, time, writer, serial, hash: bits, value, isBound, expiry }
}

/**
 * The deletion that replaces a value which has expired for certain. Every node makes the same one.
 * It defeats no later write: that has at least the same time, and a deletion loses a tie.
 */
export function deletionAfter(key: string, { entity, time }: Value): Version {
  return versionOf(key, entity, { value: null, time: time + 1, stamp: undefined }, neverCalled)
}

function neverCalled(): never {
  throw new Error('a deletion has no time to live')
}

/** The reverse of `versionOf`. */
export function writtenOf(version: Version): Written {
  const { time, writer, serial } = version
  const { value = null, isBound = false, expiry } = version.kind === 'value' ? version : {}
  if (writer === noWriter) return { value, time, stamp: undefined }

  const ttl = expiry === undefined ? undefined : { ms: expiry.ttlMs, expiresAt: expiry.expiresAt }
  return { value, time, stamp: { writer, serial, ttl, isBound } }
}

/** Whether the entry of a feed is this version. */
export function isWrittenAs(version: Version, entry: Written | undefined): boolean {
  if (entry?.time !== version.time) return false

  const { writer = noWriter, serial = version.serial } = entry.stamp ?? {}
  if (writer !== version.writer || serial !== version.serial) return false

  const value = version.kind === 'value' ? version.value : null
  return entry.value === value || JSON.stringify(entry.value) === JSON.stringify(value)
}

/** Different values with the same time tie, and the reducer of each reader chooses one. */
export type Outcome = 'wins' | 'loses' | 'same' | 'tie'

/** How `a` fares against `b`, another version of its key. */
export function compareVersions(a: Version, b: Version): Outcome {
  if (a.time !== b.time) return a.time > b.time ? 'wins' : 'loses'
  if (a.kind !== b.kind) return a.kind === 'value' ? 'wins' : 'loses'
  if (a.kind === 'value' && b.kind === 'value' && !haveSameValue(a, b)) return 'tie'

  // As in earlier releases, the higher entity ID wins. One write can arrive under several.
  const order =
    compareTexts(a.writer || digitsOf(a.entity), b.writer || digitsOf(b.entity)) ||
    a.serial - b.serial ||
    compareTexts(a.entity, b.entity) ||
    Number(isLoose(b)) - Number(isLoose(a))
  if (order === 0) return 'same'
  return order > 0 ? 'wins' : 'loses'
}

export const digitsOf = (entity: EntityId): string => entity.replaceAll(':', '')

export const isLoose = (version: Version): boolean =>
  version.kind === 'value' && version.expiry?.isLoose === true

const haveSameValue = (a: Value, b: Value): boolean =>
  a.hash === b.hash || JSON.stringify(a.value) === JSON.stringify(b.value)

const compareTexts = (a: string, b: string): number => Number(a > b) - Number(a < b)
