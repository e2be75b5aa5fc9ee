/**
 * Implements the HTTP API's bulk changes to shared values: importing values, and replacing or
 * deleting a family. Each operation validates all of its input first, and then writes in batches.
 */
import { setImmediate } from 'node:timers/promises'
import type { Node } from '../../../engine/node/node.ts'
import { fullRatio } from '../../../engine/replication/entry-limit.ts'
import { throwIfAborted } from '../../../engine/basics/waiting.ts'
import { databaseChannel } from '../../../pbx/states/channels.ts'
import { databaseKeyErrorMessage, databaseValueErrorMessage } from '../../../pbx/states/database.ts'
import { maxNameBytes, nameErrorMessage } from '../../../engine/model/name.ts'
import { isCallTargetKey } from '../../../pbx/states/user-features.ts'
import { invalidArgument, LampfieldError } from '../../../engine/model/error.ts'
import { maxTtlDays, maxTtlMs } from '../../../engine/model/crdt/version.ts'
import { maxImportValues } from '../route-table.ts'
import type { DatabaseValue, Progress } from '../schemas.ts'
import { untilJoined } from './waits.ts'

/**
 * Size limits for an import of shared values. `megabytes` and `lines` limit the input file, and
 * `requestBytes` limits the HTTP request. `lines` and `requestBytes` allow for JSON, in which a
 * value needs up to five lines, and about 50 bytes more than in CSV.
 */
export const importLimits = {
  values: maxImportValues,
  megabytes: 50,
  lines: 1_500_000,
  requestBytes: 64e6,
} as const

/**
 * Number of values written per batch of a bulk operation. Each batch needs only one disk write, and
 * the node handles other work, such as heartbeats, between batches.
 */
const valuesPerBatch = 500

/**
 * Expiry times that differ by less than this are treated as equal. `Node.set` accepts a TTL rather
 * than an absolute time, so an imported expiry time reads back slightly shifted.
 */
const expiryToleranceMs = 1000

export type ProgressReporter = (progress: Progress) => void

/** A value to write, or a key to delete. */
type Change = DatabaseValue | string

/**
 * Returns whether a key belongs to a family. For example, the family `desk` contains `desk/100` and
 * `desk` itself, but not `desktop/1`. Every key matches if `family` is undefined.
 */
export const isInFamily = (key: string, family: string | undefined): boolean =>
  family === undefined || `${key}/`.startsWith(`${family.replaceAll(/^\/|\/$/g, '')}/`)

/** Returns the reason why a value cannot be imported, or undefined if it is valid. */
export function importErrorMessage({
  key,
  value,
  expiresAt = 0,
}: DatabaseValue): string | undefined {
  const isExpiryTooFar = expiresAt - Date.now() > maxTtlMs
  const expiryErrorMessage = isExpiryTooFar
    ? `a value expires within ${maxTtlDays} days: give an earlier time, or none`
    : undefined
  return (
    nameErrorMessage(key, maxNameBytes, 'key') ??
    databaseKeyErrorMessage(key) ??
    databaseValueErrorMessage(value) ??
    expiryErrorMessage
  )
}

/**
 * Runs bulk imports and deletions one at a time, so that each operation is validated against the
 * result of the previous one. An operation is skipped if its client disconnects while it is queued.
 * Each operation sends a progress report before it changes anything.
 */
export class BulkWriter {
  #lastOperation: Promise<unknown> = Promise.resolve()

  constructor(
    readonly node: Node,
    readonly maxEntries: number,
  ) {}

  /** Writes the given shared values, even if they are unchanged. */
  importValues(
    family: string | undefined,
    values: readonly DatabaseValue[],
    reportProgress: ProgressReporter,
    clientSignal: AbortSignal,
  ): Promise<void> {
    return this.#runExclusively(clientSignal, async () => {
      const { current, skipped } = selectWritableValues(values, family)
      this.#assertCapacity(current)

      await applyChangesInBatches(this.node, current, (done) =>
        reportProgress({ done, total: current.length, ...skipped }),
      )
    })
  }

  /**
   * Replaces the contents of a family with `values`. Changed values are written before obsolete
   * keys are deleted, so readers never see the family empty.
   */
  replaceFamily(
    family: string,
    values: readonly DatabaseValue[],
    reportProgress: ProgressReporter,
    clientSignal: AbortSignal,
  ): Promise<void> {
    return this.#runExclusively(clientSignal, async () => {
      const { current, skipped } = selectWritableValues(values, family)
      const firstIndexOutsideFamily = values.findIndex(({ key }) => !isInFamily(key, family))
      if (firstIndexOutsideFamily >= 0) {
        throw invalidArgument(
          `nothing was imported: value ${firstIndexOutsideFamily + 1} is not in the family ${family}`,
        )
      }
      if (current.length === 0) {
        throw invalidArgument(
          `nothing was imported: the family ${family} would be empty. Expired values and the family CF are skipped`,
        )
      }

      await untilJoined(this.node, clientSignal)
      const desired = new Map(current.map((value) => [value.key, value]))
      const existing = new Map(this.#valuesOf(family).map((value) => [value.key, value]))
      const changedValues = [...desired.values()].filter(
        (value) => !isUnchanged(value, existing.get(value.key)),
      )
      const obsoleteKeys = [...existing.keys()].filter((key) => !desired.has(key))
      this.#assertCapacity(changedValues)

      const changes = [...changedValues, ...obsoleteKeys]
      const counts = {
        ...skipped,
        deleted: obsoleteKeys.length,
        unchanged: desired.size - changedValues.length,
      }
      await applyChangesInBatches(this.node, changes, (done) =>
        reportProgress({ done, total: changes.length, ...counts }),
      )
    })
  }

  deleteFamily(
    family: string,
    reportProgress: ProgressReporter,
    clientSignal: AbortSignal,
  ): Promise<void> {
    return this.#runExclusively(clientSignal, async () => {
      if (!/[^/]/.test(family)) throw invalidArgument('specify the family to delete, such as desk')
      await untilJoined(this.node, clientSignal)
      const keys = this.#valuesOf(family).map(({ key }) => key)
      await applyChangesInBatches(this.node, keys, (done) =>
        reportProgress({ done, total: keys.length, expired: 0, forwardings: 0 }),
      )
    })
  }

  #valuesOf(family: string): DatabaseValue[] {
    return this.node.list(databaseChannel).filter(({ key }) => isInFamily(key, family))
  }

  #runExclusively(clientSignal: AbortSignal, operation: () => Promise<void>): Promise<void> {
    const result = this.#lastOperation.then(() => throwIfAborted(clientSignal)).then(operation)
    // A failed operation must not fail the ones queued behind it. The caller still gets the error
    // through `result`.
    this.#lastOperation = result.catch(() => {})
    return result
  }

  #assertCapacity(values: readonly DatabaseValue[]): void {
    const { node } = this
    // Check that the import keeps the cluster below 90% of its limit on entries. The import adds an
    // entry for every key that this server has not set yet.
    const liveMembers = node
      .members()
      .filter(({ status }) => status !== 'dead' && status !== 'left')
    this.#assertBelowEntryLimit(
      liveMembers.reduce((sum, { entries }) => sum + entries, 0),
      values.filter(({ key }) => node.own(databaseChannel, key) === undefined).length,
    )

    // Shared values are lasting, so the check above, which counts only the entries of live servers,
    // misses them. To cover those values, also check the cluster's total number of keys against the
    // entry limit.
    this.#assertBelowEntryLimit(
      node.channels().reduce((sum, { keys }) => sum + keys, 0),
      values.filter(({ key }) => node.get(databaseChannel, key) === undefined).length,
    )
  }

  #assertBelowEntryLimit(existingCount: number, addedCount: number): void {
    const { maxEntries } = this
    if (addedCount === 0 || existingCount + addedCount < fullRatio * maxEntries) return
    throw new LampfieldError(
      'limit-reached',
      `nothing was imported: the cluster has ${existingCount} entries, and ${addedCount} more would reach ${fullRatio * 100} % of entries_max (${maxEntries}). ` +
        `Raise it above ${Math.ceil((existingCount + addedCount) / fullRatio)} on all servers, and restart their nodes`,
    )
  }
}

/**
 * Returns the imported values that can be written, and counts those that are skipped. Call
 * forwarding numbers must not be set over HTTP. Do not disturb is skipped unless `family` names it,
 * because a whole backup would turn it on for users who have long since turned it off. Throws if
 * any value is invalid.
 */
function selectWritableValues(values: readonly DatabaseValue[], family: string | undefined) {
  for (const [index, value] of values.entries()) {
    const errorMessage = importErrorMessage(value)
    if (errorMessage !== undefined) {
      throw invalidArgument(`nothing was imported, because of value ${index + 1}: ${errorMessage}`)
    }
  }

  const allowed = values.filter(({ key }) => !isCallTargetKey(key))
  const isNamed = (key: string): boolean => family !== undefined && isInFamily(key, family)
  const wanted = allowed.filter(({ key }) => !key.startsWith('DND/') || isNamed(key))
  const current = wanted.filter(({ expiresAt = Infinity }) => expiresAt > Date.now())
  const skipped = {
    expired: wanted.length - current.length,
    forwardings: values.length - allowed.length,
    ...(wanted.length < allowed.length && { doNotDisturb: allowed.length - wanted.length }),
  }
  return { current, skipped }
}

function isUnchanged(desired: DatabaseValue, existing: DatabaseValue | undefined): boolean {
  if (desired.value !== existing?.value) return false
  return Math.abs((desired.expiresAt ?? 0) - (existing.expiresAt ?? 0)) < expiryToleranceMs
}

function applyChange(node: Node, change: Change): Promise<unknown> {
  if (typeof change === 'string') return node.unset(databaseChannel, change)

  const { key, value, expiresAt } = change
  const options = expiresAt === undefined ? {} : { ttlMs: Math.max(1, expiresAt - Date.now()) }
  return node.set(databaseChannel, key, value, options)
}

/**
 * Applies changes in batches, and reports progress after each batch. A failed disk write (a full
 * disk, for example) does not stop the operation, because the node holds the values in memory and
 * saves them later. The disk error is thrown after the last batch.
 */
async function applyChangesInBatches(
  node: Node,
  changes: readonly Change[],
  reportProgress: (done: number) => void,
): Promise<void> {
  let persistError: LampfieldError | undefined
  reportProgress(0)
  for (let done = 0; done < changes.length;) {
    const batch = changes.slice(done, done + valuesPerBatch)
    const results = await Promise.allSettled(batch.map((change) => applyChange(node, change)))
    for (const result of results) {
      if (result.status === 'fulfilled') continue
      const { code, message } = result.reason as LampfieldError
      if (code !== 'not-kept') {
        throw new LampfieldError(
          code,
          `only some of the values were changed, so repeat the command: ${message}`,
        )
      }
      persistError ??= new LampfieldError(
        code,
        `all values were changed, but not on the disk of this server: ${message}`,
      )
    }
    done += batch.length
    reportProgress(done)
    await setImmediate()
    if (done < changes.length) await node.drain()
  }
  if (persistError !== undefined) throw persistError
}
