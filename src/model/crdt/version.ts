/** One write of a lasting key: a value or a deletion, with all that decides between two of them. */
import { hash } from 'node:crypto'
import type { EntityId } from '../entity-id.ts'

/** A timer of Node.js runs for less than 25 days. */
export const maxTtlMs: number = 24 * 86_400_000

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
export interface WriteMetadata extends Dot {
  readonly ttl: Ttl | undefined
  /** Whether the value is deleted when the run of its writer is over. */
  readonly isBound: boolean
}

/** An entry as its author wrote it. In a lasting key the value null is a deletion. */
export interface WrittenEntry {
  readonly value: unknown
  readonly time: number
  /** Entries of other keys have none, and neither have those of releases up to 0.4. */
  readonly metadata: WriteMetadata | undefined
}

/** When a value expires. */
export interface Expiry {
  readonly ttlMs: number
  /** Milliseconds since 1970. Wall clocks judge it, so it only hides the value. */
  readonly expiresAt: number
  /** When the value has expired whatever wall clocks say, on this node's monotonic clock. */
  readonly upperBoundAt: number
  /**
   * Whether the ceiling is a whole time to live after this node met the value, whose age it did not
   * know. The copy of a node that knows better replaces such a version.
   */
  readonly isLoose: boolean
}

interface VersionBase extends Dot {
  readonly entity: EntityId
  readonly time: number
  /** 32 bits of its key, value, time and entity. */
  readonly hash: number
}

export interface ValueVersion extends VersionBase {
  readonly kind: 'value'
  readonly value: unknown
  readonly isBound: boolean
  readonly expiry: Expiry | undefined
}

/** A tombstone. */
export interface Tombstone extends VersionBase {
  readonly kind: 'deletion'
}

export type Version = ValueVersion | Tombstone

/** The writer of a version without a stamp. Its serial number is a hash of its content. */
export const unknownWriter = ''

/** `expiryOf` is called for a value with a time to live. */
export function createVersion(
  key: string,
  entity: EntityId,
  { value, time, metadata }: WrittenEntry,
  expiryOf: (ttl: Ttl) => Expiry,
): Version {
  // A digest as a string is cheaper than one as a buffer, which is allocated outside the heap.
  const digest = hash('sha1', JSON.stringify([key, value, time, entity]), 'hex')
  const contentHash = Number.parseInt(digest.slice(0, 8), 16) | 0
  const writer = metadata?.writer ?? unknownWriter
  const serial = metadata?.serial ?? Number.parseInt(digest.slice(8, 20), 16)
  if (value === null) return { kind: 'deletion', entity, time, writer, serial, hash: contentHash }

  const isBound = metadata?.isBound ?? false
  const expiry = metadata?.ttl === undefined ? undefined : expiryOf(metadata.ttl)
  return { kind: 'value', entity, time, writer, serial, hash: contentHash, value, isBound, expiry }
}

/**
 * The deletion that replaces a value which has expired for certain. Every node makes the same one.
 * It defeats no later write: that has at least the same time, and a deletion loses a tie.
 */
export function createExpiryTombstone(key: string, { entity, time }: ValueVersion): Version {
  return createVersion(
    key,
    entity,
    { value: null, time: time + 1, metadata: undefined },
    neverCalled,
  )
}

function neverCalled(): never {
  throw new Error('a deletion has no time to live')
}

/** The reverse of `versionOf`. */
export function toWrittenEntry(version: Version): WrittenEntry {
  const { time, writer, serial } = version
  const { value = null, isBound = false, expiry } = version.kind === 'value' ? version : {}
  if (writer === unknownWriter) return { value, time, metadata: undefined }

  const ttl = expiry === undefined ? undefined : { ms: expiry.ttlMs, expiresAt: expiry.expiresAt }
  return { value, time, metadata: { writer, serial, ttl, isBound } }
}

/** Whether the entry of a feed is this version. */
export function matchesEntry(version: Version, entry: WrittenEntry | undefined): boolean {
  if (entry?.time !== version.time) return false

  const { writer = unknownWriter, serial = version.serial } = entry.metadata ?? {}
  if (writer !== version.writer || serial !== version.serial) return false

  const value = version.kind === 'value' ? version.value : null
  return entry.value === value || JSON.stringify(entry.value) === JSON.stringify(value)
}

/** Different values with the same time tie, and the reducer of each reader chooses one. */
export type VersionComparison = 'wins' | 'loses' | 'same' | 'tie'

/** How `a` fares against `b`, another version of its key. */
export function compareVersions(a: Version, b: Version): VersionComparison {
  if (a.time !== b.time) return a.time > b.time ? 'wins' : 'loses'
  if (a.kind !== b.kind) return a.kind === 'value' ? 'wins' : 'loses'
  if (a.kind === 'value' && b.kind === 'value' && !haveSameValue(a, b)) return 'tie'

  // As in earlier releases, the higher entity ID wins. One write can arrive under several.
  const order =
    compareStrings(a.writer || entityDigitsOf(a.entity), b.writer || entityDigitsOf(b.entity)) ||
    a.serial - b.serial ||
    compareStrings(a.entity, b.entity) ||
    Number(hasLooseExpiry(b)) - Number(hasLooseExpiry(a))
  if (order === 0) return 'same'
  return order > 0 ? 'wins' : 'loses'
}

export const entityDigitsOf = (entity: EntityId): string => entity.replaceAll(':', '')

export const hasLooseExpiry = (version: Version): boolean =>
  version.kind === 'value' && version.expiry?.isLoose === true

const haveSameValue = (a: ValueVersion, b: ValueVersion): boolean =>
  a.hash === b.hash || JSON.stringify(a.value) === JSON.stringify(b.value)

const compareStrings = (a: string, b: string): number => Number(a > b) - Number(a < b)
