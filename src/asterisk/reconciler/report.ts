/**
 * What a report of Asterisk means, as a pure function. Asterisk says what a value is, but never who
 * set it or when. `src/asterisk/README.md` has the rules as a table, whose rows are cited here.
 */
import type { Log } from '../../cluster/environment.ts'
import type { KeyRecord } from './ledger.ts'

/** The value that Asterisk has for one key. */
export interface Report {
  readonly value: string
  /** Whether Asterisk has set the value just now. Otherwise the node learns of it late. */
  readonly isLive: boolean
  /** The late reports of a key are merged into one. This is the value of the first. */
  readonly first?: string
  /** The wall time at which the key still had its old value, if a poll has found this one. */
  readonly notBeforeMs?: number | undefined
  /** Asterisk has read the value from a storage that other servers change too. */
  readonly isFromSharedStorage?: boolean
}

/**
 * A change was made by a person or a program. A repetition is an old value, and an echo is one that
 * came from this node. Only a change may replace a value that another server has set.
 */
export type ReportVerdict =
  | { readonly kind: 'change'; readonly rule: 'differs' | 'shared-storage' | 'missed' }
  | { readonly kind: 'repetition'; readonly rule: 'unchanged' | 'unknown-age' }
  | { readonly kind: 'echo'; readonly rule: 'unacknowledged' }

export function classifyReport(
  report: Report,
  { observed, unacknowledged }: KeyRecord,
): ReportVerdict {
  const { value, first, isLive, isFromSharedStorage = false } = report

  // Row 1
  if (unacknowledged.includes(value)) return { kind: 'echo', rule: 'unacknowledged' }
  // Row 2
  if (isLive && value !== observed) return { kind: 'change', rule: 'differs' }
  // Row 3
  if (isLive && isFromSharedStorage) return { kind: 'change', rule: 'shared-storage' }
  // Row 4
  if (value === observed) return { kind: 'repetition', rule: 'unchanged' }
  // Row 5
  if (observed === undefined && value === first) return { kind: 'repetition', rule: 'unknown-age' }
  // Row 6
  return { kind: 'change', rule: 'missed' }
}

/**
 * The time of a change for the cluster, or undefined for the present. A change that is discovered
 * late gets the earliest time at which it can have happened, so that it does not beat a later one:
 *
 * 1. 104 forwards to 102 on both servers.
 * 2. She forwards to 202 on B. The lamp stays on, so Asterisk reports nothing.
 * 3. She cancels the forwarding on A.
 * 4. B wants to write that, and finds 202. It dates 202 to its last read of 102, and step 3 wins.
 */
export function timeOfChange(report: Report, { syncedTime = 0 }: KeyRecord): number | undefined {
  return report.isLive ? undefined : Math.max(syncedTime + 1, report.notBeforeMs ?? 0)
}

/** A report that gets no verdict. */
interface IgnoredReport {
  readonly kind: 'ignored'
  readonly rule: 'filtered' | 'not-cachable' | 'invalid' | 'superseded'
}

/** Logs which rule has decided on a report. */
export function logReport(
  log: Log,
  key: string,
  value: string,
  result: ReportVerdict | IgnoredReport,
): void {
  log.debug(`asterisk: report ${key} = "${value}": ${result.kind} (${result.rule})`)
}
