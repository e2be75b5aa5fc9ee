/**
 * Estimates the expiry time of values that come from release 0.5. That release writes only a time
 * to live (TTL), and strips the absolute expiry time from the values that it relays.
 */
import type { Ttl, WrittenEntry } from '../../../model/crdt/version.ts'
import type { PersistedExpiry, PersistedVersion } from '../../storage/node-store.ts'
import { clockJitterMs } from './expiry-clock.ts'

/**
 * Returns a value's expiry time, deriving it if the author did not provide one. Write time plus TTL
 * is preferred, because all nodes compute the same result from it. But an entry's timestamp can be
 * far from the real moment of the write, and in that case `estimateMs` is used.
 */
export function expiresAtOf(ttl: Ttl, time: number, estimateMs: number): number {
  if (ttl.expiresAt !== undefined) return ttl.expiresAt

  const derivedMs = time + ttl.ms
  return Math.abs(derivedMs - estimateMs) <= clockJitterMs ? derivedMs : estimateMs
}

/**
 * Estimates the expiry time of an entry that its author is still publishing. The result is always
 * in the future, because the author would have withdrawn an entry that had expired.
 */
export function estimateFeedExpiry(ttl: Ttl, time: number, wallMs: number): number {
  const derivedMs = time + ttl.ms
  return derivedMs > wallMs ? Math.min(derivedMs, wallMs + ttl.ms) : wallMs + ttl.ms
}

/**
 * Whether release 0.5 stored this value as definitely expired, which it marks with an expiry time
 * of 0.
 */
export const wasStoredAsExpired = ({ entry, localExpiresAt }: PersistedVersion): boolean =>
  localExpiresAt === 0 && entry.metadata?.ttl?.expiresAt === undefined

/**
 * Estimates the expiry time of a value that release 0.5 stored on disk. That release stores the
 * special time 1 once the value has expired by a wall clock. The clock may have been wrong, so the
 * time is then recomputed from the write time and the time to live.
 */
export function estimatePersistedExpiry(
  ttl: Ttl,
  { entry, localExpiresAt }: PersistedVersion,
): number {
  return localExpiresAt === 1 ? entry.time + ttl.ms : localExpiresAt
}

/**
 * Returns one of this node's persisted entries with the expiry time added to its metadata. Release
 * 0.5 stored that time only next to the entry.
 */
export function withExpiryTime(
  entry: WrittenEntry,
  expiry: PersistedExpiry | undefined,
): WrittenEntry {
  const { metadata, time } = entry
  if (metadata?.ttl === undefined || expiry?.kind !== 'expires') return entry

  const ttl = { ms: metadata.ttl.ms, expiresAt: expiresAtOf(metadata.ttl, time, expiry.expiresAt) }
  return { ...entry, metadata: { ...metadata, ttl } }
}
