/**
 * Release 0.5 writes a time to live without an expiry time, and drops that time from the values
 * that it passes on. These functions give such a value one.
 */
import type { Ttl, WrittenEntry } from '../../../model/crdt/version.ts'
import type { PersistedExpiry, PersistedVersion } from '../../storage/node-store.ts'
import { clockJitterMs } from './expiry-clock.ts'

/**
 * The time of the write and its time to live give the same result on all nodes. But that time can
 * be far from the moment of the write, and then the estimate is better.
 */
export function expiresAtOf(ttl: Ttl, time: number, estimateMs: number): number {
  if (ttl.expiresAt !== undefined) return ttl.expiresAt

  const derivedMs = time + ttl.ms
  return Math.abs(derivedMs - estimateMs) <= clockJitterMs ? derivedMs : estimateMs
}

/** The estimate for an entry of a feed. Its author withdraws it when it expires, so it has not. */
export function estimateFeedExpiry(ttl: Ttl, time: number, wallMs: number): number {
  const derivedMs = time + ttl.ms
  return derivedMs > wallMs ? Math.min(derivedMs, wallMs + ttl.ms) : wallMs + ttl.ms
}

/** On disk, the time 0 stands for a value that has expired for certain. */
export const hadExpired = ({ entry, localExpiresAt }: PersistedVersion): boolean =>
  localExpiresAt === 0 && entry.metadata?.ttl?.expiresAt === undefined

/** The time 1 stands for a value that a wall clock had hidden, which may have been wrong. */
export function estimatePersistedExpiry(
  ttl: Ttl,
  { entry, localExpiresAt }: PersistedVersion,
): number {
  return localExpiresAt === 1 ? entry.time + ttl.ms : localExpiresAt
}

/** An own entry on disk has its expiry time beside it. */
export function withExpiryTime(
  entry: WrittenEntry,
  expiry: PersistedExpiry | undefined,
): WrittenEntry {
  const { metadata, time } = entry
  if (metadata?.ttl === undefined || expiry?.kind !== 'expires') return entry

  const ttl = { ms: metadata.ttl.ms, expiresAt: expiresAtOf(metadata.ttl, time, expiry.expiresAt) }
  return { ...entry, metadata: { ...metadata, ttl } }
}
