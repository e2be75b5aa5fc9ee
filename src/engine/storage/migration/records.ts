/**
 * Brings the records of a store that an earlier release wrote into today's form. This happens in
 * memory at each start, so the disk keeps the old form until a record is overwritten.
 *
 * Two older forms remain valid, and need no conversion:
 *
 * - Up to 0.4, a lasting value had no dot. A new dot would bring back a value that the cluster has
 *   deleted.
 * - Up to 0.5, a store had no `cluster` record.
 */

type Tuple = readonly unknown[]

/** This equals the tolerance for the clocks of two nodes, so that all nodes derive the same time. */
const toleranceMs = 2000

export function migrateRecords(saved: ReadonlyMap<string, unknown>): Map<string, unknown> {
  const records = new Map(saved)

  // Up to 0.4, a known server was only an address.
  const addresses = saved.get('addresses') as readonly string[] | undefined
  if (addresses !== undefined && !saved.has('servers')) {
    const servers = addresses.map((each) => ({ entity: '', name: '', peer: '', addresses: [each] }))
    records.set('servers', servers)
  }

  // Release 2.0 kept the record of a forgotten server after that server had returned.
  const forgotten = saved.get('forgotten') as readonly object[] | undefined
  if (forgotten !== undefined) {
    const stillForgotten = forgotten.filter((server) => !('hasReturned' in server))
    records.set('forgotten', stillForgotten)
  }

  // Release 0.5 stored the expiry time of a value beside its write metadata, not in it.
  for (const [name, record] of saved) {
    if (!Array.isArray(record)) continue
    if (name.startsWith('newest/')) records.set(name, migrateVersions(record))
    if (name.startsWith('entry/') && lacksExpiryTime(record.slice(2))) {
      records.set(name, migrateEntry(record, saved.get(name.replace('entry', 'expiry'))))
    }
  }
  return records
}

function migrateEntry(entry: Tuple, expiry: unknown): Tuple {
  const [value, time, ...metadata] = entry as [unknown, number, ...Tuple]
  const [expiryOf, end] = (expiry ?? []) as [number?, { endMs: number; ttlMs: number }?]
  if (expiryOf !== time || end === undefined || end.ttlMs === 0) return entry
  return [value, time, ...withExpiryTime(metadata, time, end.endMs)]
}

/** `endMs` is 0 if the value had certainly expired, and 1 if only the wall clock had said so. */
function migrateVersions(record: Tuple): Tuple {
  if (record.length <= 5 && !lacksExpiryTime(record[3])) return record

  const [value, time, entity, metadata, endMs = 0, ...tied] = record as any[]
  const migrated =
    lacksExpiryTime(metadata) && endMs !== 1 ? withExpiryTime(metadata, time, endMs) : metadata
  return [value, time, entity, migrated, endMs, ...tied.map(migrateVersions)]
}

const lacksExpiryTime = (metadata: unknown): boolean =>
  Array.isArray(metadata) && metadata[2] > 0 && metadata[4] === undefined

/** Prefers the timestamp plus the time to live to `endMs`, unless the writer's clock was wrong. */
function withExpiryTime(metadata: Tuple, time: number, endMs: number): Tuple {
  const [writer, serial, ttlMs, isBound = 0] = metadata as [string, number, number, number?]
  const derivedMs = time + ttlMs
  const expiresAt = Math.abs(derivedMs - endMs) <= toleranceMs ? derivedMs : endMs
  return [writer, serial, ttlMs, isBound, expiresAt]
}
