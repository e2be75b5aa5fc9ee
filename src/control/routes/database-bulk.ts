/** Changes many shared values at once: checks all of them, and then writes them in steps. */
import { setImmediate } from 'node:timers/promises'
import type { Node } from '../../cluster/node.ts'
import { fullPart } from '../../cluster/replication/entry-limit.ts'
import { throwIfAborted } from '../../cluster/waiting.ts'
import { databaseChannel, keyFaultOf } from '../../model/channel.ts'
import { databaseTextFault } from '../../model/database.ts'
import { isCallTarget } from '../../model/user-features.ts'
import { invalid, LampfieldError } from '../../model/error.ts'
import { ttlMaxMs } from '../../model/crdt/version.ts'
import type { DatabaseValue, Progress } from '../schemas.ts'
import { untilJoined } from './waits.ts'

/**
 * As many values as a cluster has entries by default. As JSON, a value takes up to five lines, and
 * some 50 bytes more than in CSV.
 */
export const importLimits = {
  values: 250_000,
  megabytes: 50,
  lines: 1_500_000,
  requestBytes: 64e6,
} as const

/**
 * The values of a step share one write to the disk. Lamps and heartbeats have their turn between
 * two steps.
 */
const valuesPerStep = 500

/** `set` takes the time that is left, so an expiry reads back a little differently. */
const expiryToleranceMs = 1000

export type Report = (progress: Progress) => void

/**
 * A family such as `desk` or `AMPUSER/100` has the keys below it, and the key of its own name.
 * Without a family: all keys.
 */
export const isInFamily = (key: string, family: string | undefined): boolean =>
  family === undefined || `${key}/`.startsWith(`${family.replaceAll(/^\/|\/$/g, '')}/`)

/** States why a node would refuse to import a value, or returns undefined. */
export function importFault({ key, value, expiresAt = 0 }: DatabaseValue): string | undefined {
  const isTooLate = expiresAt - Date.now() > ttlMaxMs
  const expiryFault = isTooLate
    ? 'a value expires within 24 days: give an earlier time, or none'
    : undefined
  return (
    keyFaultOf(databaseChannel, key)?.replace('a name', 'a key') ??
    databaseTextFault(value) ??
    expiryFault
  )
}

/**
 * Runs one import or deletion at a time, so that each is checked against what the last one left.
 * Nothing has changed before the first report, and nothing begins once its client has gone.
 */
export class BulkWriter {
  #last: Promise<unknown> = Promise.resolve()

  constructor(
    readonly node: Node,
    readonly entriesMax: number,
  ) {}

  /** Writes all values anew, but for expired ones and forwardings, which HTTP must not set. */
  import(values: readonly DatabaseValue[], report: Report, client: AbortSignal): Promise<void> {
    return this.#inTurn(client, async () => {
      const { current, skipped } = importable(values)
      this.#assertCapacity(current)

      await changeAll(
        this.node,
        current.map((value) => () => this.#set(value)),
        (done) => report({ done, total: current.length, ...skipped }),
      )
    })
  }

  /** Writes the values that differ, and then deletes the other keys: the family is never empty. */
  replaceFamily(
    family: string,
    values: readonly DatabaseValue[],
    report: Report,
    client: AbortSignal,
  ): Promise<void> {
    return this.#inTurn(client, async () => {
      const { current, skipped } = importable(values)
      const foreign = values.findIndex(({ key }) => !isInFamily(key, family))
      if (foreign >= 0) {
        throw invalid(`nothing was imported: value ${foreign + 1} is not in the family ${family}`)
      }
      if (current.length === 0) {
        throw invalid(
          `nothing was imported: the family ${family} would be empty. Expired values and the family CF are skipped`,
        )
      }

      await untilJoined(this.node, client)
      const wanted = new Map(current.map((value) => [value.key, value]))
      const present = new Map(this.#valuesOf(family).map((value) => [value.key, value]))
      const changed = [...wanted.values()].filter((value) => !isSame(value, present.get(value.key)))
      const obsolete = [...present.keys()].filter((key) => !wanted.has(key))
      this.#assertCapacity(changed)

      const changes = [
        ...changed.map((value) => () => this.#set(value)),
        ...obsolete.map((key) => this.#deletionOf(key)),
      ]
      const counts = {
        ...skipped,
        deleted: obsolete.length,
        unchanged: wanted.size - changed.length,
      }
      await changeAll(this.node, changes, (done) =>
        report({ done, total: changes.length, ...counts }),
      )
    })
  }

  deleteFamily(family: string, report: Report, client: AbortSignal): Promise<void> {
    return this.#inTurn(client, async () => {
      if (!/[^/]/.test(family)) throw invalid('specify the family to delete, such as desk')
      await untilJoined(this.node, client)
      const values = this.#valuesOf(family)
      await changeAll(
        this.node,
        values.map(({ key }) => this.#deletionOf(key)),
        (done) => report({ done, total: values.length, expired: 0, forwardings: 0 }),
      )
    })
  }

  #valuesOf(family: string): DatabaseValue[] {
    return this.node.list(databaseChannel).filter(({ key }) => isInFamily(key, family))
  }

  #set({ key, value, expiresAt }: DatabaseValue): Promise<void> {
    const options = expiresAt === undefined ? {} : { ttlMs: Math.max(1, expiresAt - Date.now()) }
    return this.node.set(databaseChannel, key, value, options)
  }

  #deletionOf(key: string): () => Promise<unknown> {
    return () => this.node.unset(databaseChannel, key)
  }

  #inTurn(client: AbortSignal, work: () => Promise<void>): Promise<void> {
    const turn = this.#last.then(() => throwIfAborted(client)).then(work)
    // The caller gets the error from `turn`.
    this.#last = turn.catch(() => {})
    return turn
  }

  #assertCapacity(values: readonly DatabaseValue[]): void {
    const { node } = this
    // A key that another server has set takes an entry on this one too.
    const live = node.members().filter(({ status }) => status !== 'dead' && status !== 'left')
    this.#assertRoom(
      live.reduce((sum, { entries }) => sum + entries, 0),
      values.filter(({ key }) => node.own(databaseChannel, key) === undefined).length,
    )

    // The values of servers that have left are entries of no member.
    this.#assertRoom(
      node.channels().reduce((sum, { keys }) => sum + keys, 0),
      values.filter(({ key }) => node.get(databaseChannel, key) === undefined).length,
    )
  }

  #assertRoom(present: number, added: number): void {
    const { entriesMax } = this
    if (added === 0 || present + added < fullPart * entriesMax) return
    throw new LampfieldError(
      'limit-reached',
      `nothing was imported: the cluster has ${present} entries, and ${added} more would reach ${fullPart * 100} % of entries_max (${entriesMax}). ` +
        `Raise it above ${Math.ceil((present + added) / fullPart)} on all servers, and restart their nodes`,
    )
  }
}

/** Returns the values to write and the numbers of skipped ones. Throws if any value is refused. */
function importable(values: readonly DatabaseValue[]) {
  for (const [at, value] of values.entries()) {
    const fault = importFault(value)
    if (fault !== undefined) {
      throw invalid(`nothing was imported, because of value ${at + 1}: ${fault}`)
    }
  }

  const allowed = values.filter(({ key }) => !isCallTarget(key))
  const current = allowed.filter(({ expiresAt = Infinity }) => expiresAt > Date.now())
  const skipped = {
    expired: allowed.length - current.length,
    forwardings: values.length - allowed.length,
  }
  return { current, skipped }
}

function isSame(wanted: DatabaseValue, present: DatabaseValue | undefined): boolean {
  if (wanted.value !== present?.value) return false
  return Math.abs((wanted.expiresAt ?? 0) - (present.expiresAt ?? 0)) < expiryToleranceMs
}

/**
 * A full disk does not stop it, because the node has such values in memory and writes them later.
 * Its error follows the last step.
 */
async function changeAll(
  node: Node,
  changes: readonly (() => Promise<unknown>)[],
  report: (done: number) => void,
): Promise<void> {
  let notKept: LampfieldError | undefined
  report(0)
  for (let done = 0; done < changes.length;) {
    const step = changes.slice(done, done + valuesPerStep)
    for (const result of await Promise.allSettled(step.map((change) => change()))) {
      if (result.status === 'fulfilled') continue
      const { code, message } = result.reason as LampfieldError
      if (code !== 'not-kept') {
        throw new LampfieldError(
          code,
          `only some of the values were changed, so repeat the command: ${message}`,
        )
      }
      notKept ??= new LampfieldError(
        code,
        `all values were changed, but not on the disk of this server: ${message}`,
      )
    }
    done += step.length
    report(done)
    await setImmediate()
    if (done < changes.length) await node.drain()
  }
  if (notKept !== undefined) throw notKept
}
