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

/**
 * The ID of one write: who wrote it, and that writer's serial number for it. The ID of a value is
 * unique within its channel. Deletions need no unique ID, and share the serial number 0.
 */
export interface Dot {
  /**
   * Identifies the node that made the write, and changes with every restart. Starts with the
   * hexadecimal digits of the node's entity ID.
   */
  readonly writer: string
  readonly serial: number
}

/**
 * A value's time to live. The writing node sets the time to live, and other nodes pass it on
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
   * Whether the value must be deleted once the writing process has ended. True for values that were
   * set with the `signal` option of `Node.set`.
   */
  readonly isBound: boolean
}

/**
 * A key's value and timestamp, exactly as the writing node published them. For a lasting
 * (last-writer-wins) key, the value `null` marks a deletion.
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

/**
 * This node's knowledge of when a value expires. Only values with a time to live have this
 * information.
 */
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
   * Whether `upperBoundAt` may be much later than the real expiry. If a value arrives with an
   * unknown age, this node has to count the full time to live from the arrival. If the same write
   * later arrives with a precise bound, the precise copy replaces the loose copy.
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
 * Converts a published entry to the `Version` (value or tombstone) that a last-writer-wins register
 * stores. `expiryOf` is only called if the value has a time to live.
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
 * Creates the tombstone that replaces a value once the value has certainly expired. Every node
 * derives the same tombstone. The tombstone's timestamp is 1 ms after the value's, so the tombstone
 * beats the expired value. A newer value still wins, even with that same timestamp, because a value
 * beats a tombstone in a tie.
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

/**
 * Returns whether a stored version and an entry that a node has published represent the same write.
 */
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
  // releases, the higher entity ID wins: writer IDs are compared first, and each starts with the
  // entity ID. `entity` is compared as well, because copies of one write can arrive under different
  // entity IDs.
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
