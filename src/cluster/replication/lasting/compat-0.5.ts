/**
 * Estimates when a value with a time to live (TTL) expires, if the value was written, relayed or
 * saved to disk by release 0.5. Later releases replicate an absolute expiry time with each such
 * value. Release 0.5 replicates only the TTL, and strips the expiry time from the values that it
 * relays.
 */
import type { Ttl, WrittenEntry } from '../../../model/crdt/version.ts'
import type { PersistedExpiry, PersistedVersion } from '../../storage/node-store.ts'
import { clockJitterMs } from './expiry-clock.ts'

/**
 * Returns a value's absolute expiry time. For a value from release 0.5, the expiry time is derived
 * as the write's timestamp (`time`) plus the TTL, which gives the same result on all nodes. The
 * timestamp may come from a wrong clock, though. If the sum is far from the caller's own estimate
 * (`estimateMs`), that estimate is returned instead.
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

/** Whether release 0.5 stored this value as definitely expired: with an expiry time of 0. */
export const wasStoredAsExpired = ({ entry, localExpiresAt }: PersistedVersion): boolean =>
  localExpiresAt === 0 && entry.metadata?.ttl?.expiresAt === undefined

/**
 * Estimates the expiry time of a value that release 0.5 stored on disk. Once the wall clock said
 * that a value had expired, that release replaced the stored expiry time with the special value 1.
 * The clock may have been wrong, so in that case the expiry time is recomputed as write time plus
 * time to live.
 */
export function estimatePersistedExpiry(
  ttl: Ttl,
  { entry, localExpiresAt }: PersistedVersion,
): number {
  return localExpiresAt === 1 ? entry.time + ttl.ms : localExpiresAt
}

/**
 * Returns one of this node's persisted entries with the expiry time added to the entry's metadata.
 * Release 0.5 stored the expiry time only in a separate field on disk (`expiry`).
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
