/**
 * Release 0.5 writes a time to live without an expiry time, and drops that time from the values
 * that it passes on. These functions give such a value one.
 */
import type { Ttl, Written } from '../../../model/crdt/version.ts'
import type { KeptEnd, KeptVersion } from '../../storage/node-store.ts'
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
export function estimateInFeed(ttl: Ttl, time: number, wallMs: number): number {
  const derivedMs = time + ttl.ms
  return derivedMs > wallMs ? Math.min(derivedMs, wallMs + ttl.ms) : wallMs + ttl.ms
}

/** On disk, the time 0 stands for a value that has expired for certain. */
export const hadExpired = ({ entry, endMs }: KeptVersion): boolean =>
  endMs === 0 && entry.stamp?.ttl?.expiresAt === undefined

/** The time 1 stands for a value that a wall clock had hidden, which may have been wrong. */
export function estimateOnDisk(ttl: Ttl, { entry, endMs }: KeptVersion): number {
  return endMs === 1 ? entry.time + ttl.ms : endMs
}

/** An own entry on disk has its expiry time beside it. */
export function withExpiryTime(entry: Written, end: KeptEnd | undefined): Written {
  const { stamp, time } = entry
  if (stamp?.ttl === undefined || end?.kind !== 'expires') return entry

  const ttl = { ms: stamp.ttl.ms, expiresAt: expiresAtOf(stamp.ttl, time, end.expiresAt) }
  return { ...entry, stamp: { ...stamp, ttl } }
}
