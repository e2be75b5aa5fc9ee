/**
 * Versions of lasting keys (whose values outlive the server that wrote them), and their
 * last-writer-wins ordering. A version is a single write: either a value or a tombstone.
 */
import { hash } from 'node:crypto'
import type { EntityId } from '../entity-id.ts'

/**
 * The longest allowed time to live. It is 24 days because a Node.js timer overflows just before 25
 * days.
 */
export const maxTtlMs: number = 24 * 86_400_000

/** The unique ID of one write: who wrote it, and that writer's serial number for it. */
export interface Dot {
  /**
   * Identifies the node that made the write, and changes with every restart. Starts with the
   * hexadecimal digits of the node's entity ID.
   */
  readonly writer: string
  readonly serial: number
}

/**
 * A value's time to live. The node that writes the value sets it, and other nodes pass it on
 * unchanged.
 */
export interface Ttl {
  readonly ms: number
  /**
   * The expiry time in milliseconds since 1970. Undefined for values written by release 0.5 or
   * earlier.
   */
  readonly expiresAt: number | undefined
}

/**
 * The write ID and lifetime that an entry carries in addition to its value and timestamp. Only
 * lasting keys, whose values outlive the server that wrote them, have this metadata.
 */
export interface WriteMetadata extends Dot {
  readonly ttl: Ttl | undefined
  /**
   * Whether the value must be deleted once the node process that wrote it has ended. This is true
   * of values that were set with the `signal` option.
   */
  readonly isBound: boolean
}

/**
 * An entry in the form in which its author wrote it. For a lasting (last-writer-wins) key, the
 * value `null` marks a deletion.
 */
export interface WrittenEntry {
  readonly value: unknown
  readonly time: number
  /**
   * The write's ID and time to live. Only lasting (last-writer-wins) keys have this metadata, and
   * releases up to 0.4 never write it.
   */
  readonly metadata: WriteMetadata | undefined
}

/** What this node knows about when a value with a time to live expires. */
export interface Expiry {
  readonly ttlMs: number
  /**
   * The expiry time in milliseconds since 1970. Wall clocks can be wrong, so reaching this time
   * only hides the value and does not delete it.
   */
  readonly expiresAt: number
  /**
   * The time on this node's monotonic clock by which the value has certainly expired, regardless of
   * any wall clock.
   */
  readonly upperBoundAt: number
  /**
   * Whether `upperBoundAt` may be much later than the real expiry. That is the case if this node
   * did not know the value's age when it arrived, and so counted the full time to live from then. A
   * copy of the same write with a precise bound replaces this one.
   */
  readonly isLoose: boolean
}

interface VersionBase extends Dot {
  readonly entity: EntityId
  readonly time: number
  /** A 32-bit hash of the version's key, value, timestamp and entity ID. */
  readonly hash: number
}

export interface ValueVersion extends VersionBase {
  readonly kind: 'value'
  readonly value: unknown
  readonly isBound: boolean
  readonly expiry: Expiry | undefined
}

/** A version that records the deletion of a key. */
export interface Tombstone extends VersionBase {
  readonly kind: 'deletion'
}

export type Version = ValueVersion | Tombstone

/**
 * The placeholder writer ID for writes that came without one, such as those from releases up to
 * 0.4. Such a write uses a hash of its content as its serial number.
 */
export const unknownWriter = ''

/**
 * Converts an entry, as its author wrote it, to the `Version` (value or tombstone) that a
 * last-writer-wins register stores. `expiryOf` is only called if the value has a time to live.
 */
export function createVersion(
  key: string,
  entity: EntityId,
  { value, time, metadata }: WrittenEntry,
  expiryOf: (ttl: Ttl) => Expiry,
): Version {
  // Request a hex string, because a Buffer would be allocated outside the V8 heap, which is slower.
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
 * Creates the tombstone that replaces a value once it has certainly expired. Every node derives the
 * same tombstone. Its timestamp is 1 ms after the value's, so it beats that value but no later
 * write: in a tie, a value wins against a tombstone.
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
  throw new Error('a deletion cannot have a time to live')
}

/** Converts a version back to an entry. This is the inverse of `createVersion`. */
export function toWrittenEntry(version: Version): WrittenEntry {
  const { time, writer, serial } = version
  const { value = null, isBound = false, expiry } = version.kind === 'value' ? version : {}
  if (writer === unknownWriter) return { value, time, metadata: undefined }

  const ttl = expiry === undefined ? undefined : { ms: expiry.ttlMs, expiresAt: expiry.expiresAt }
  return { value, time, metadata: { writer, serial, ttl, isBound } }
}

/** Returns whether a feed entry and a version represent the same write. */
export function matchesEntry(version: Version, entry: WrittenEntry | undefined): boolean {
  if (entry?.time !== version.time) return false

  const { writer = unknownWriter, serial = version.serial } = entry.metadata ?? {}
  if (writer !== version.writer || serial !== version.serial) return false

  const value = version.kind === 'value' ? version.value : null
  return entry.value === value || JSON.stringify(entry.value) === JSON.stringify(value)
}

/**
 * The result of comparing two versions. Different values with the same timestamp are a `tie`, which
 * each reading node resolves with the channel's reducer.
 */
export type VersionComparison = 'wins' | 'loses' | 'same' | 'tie'

/**
 * Compares two versions of the same key by last-writer-wins order, and returns the outcome for `a`.
 */
export function compareVersions(a: Version, b: Version): VersionComparison {
  if (a.time !== b.time) return a.time > b.time ? 'wins' : 'loses'
  if (a.kind !== b.kind) return a.kind === 'value' ? 'wins' : 'loses'
  if (a.kind === 'value' && b.kind === 'value' && !haveSameValue(a, b)) return 'tie'

  // Both versions have the same timestamp and value, so pick one deterministically. As in earlier
  // releases, the higher entity ID wins (a writer ID starts with its entity ID). `entity` is
  // compared as well, because one write can arrive under several entity IDs.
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
