/**
 * A pure function that classifies a report from Asterisk as a change, a repetition or an echo. This
 * has to be inferred, because Asterisk reports a value but never who set it or when. The row
 * numbers refer to the table "What a report means" in `src/asterisk/README.md`.
 */
import type { Log } from '../../cluster/environment.ts'
import type { KeyRecord } from './ledger.ts'

/** Asterisk's report of the value that it has for one key. */
export interface Report {
  readonly value: string
  /**
   * True if Asterisk set the value just now. False if the value may be older, for example because
   * it was set while the node was down.
   */
  readonly isLive: boolean
  /**
   * While the node is catching up with Asterisk, all reports of a key are merged into one. This is
   * the value in the earliest of them, and `value` is that in the latest.
   */
  readonly first?: string
  /**
   * The earliest wall-clock time at which the change can have happened, which is when the node last
   * read the old value. Only set for AstDB keys.
   */
  readonly notBeforeMs?: number | undefined
  /** Whether Asterisk read the value from voicemail storage that other servers also modify. */
  readonly isFromSharedStorage?: boolean
}

/**
 * The meaning of a report, and the rule that decided it. A `change` was made by a person or a
 * program, a `repetition` is an old value reported again, and an `echo` is a value that this node
 * sent. Only a change may replace a value that another server has set.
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

  // Row 1: Asterisk is reporting back a value that this node expects it to echo.
  if (unacknowledged.includes(value)) return { kind: 'echo', rule: 'unacknowledged' }
  // Row 2: Asterisk has just set a different value, which is an ordinary change.
  if (isLive && value !== observed) return { kind: 'change', rule: 'differs' }
  // Row 3: if servers share their voicemail storage, another server may have changed the count
  // since this Asterisk last reported it. A fresh report is then a change even if it has the same
  // count.
  if (isLive && isFromSharedStorage) return { kind: 'change', rule: 'shared-storage' }
  // Row 4: Asterisk repeats old values when it starts, reloads or polls.
  if (value === observed) return { kind: 'repetition', rule: 'unchanged' }
  // Row 5: the node has no earlier value to compare with, and the report may be arbitrarily old.
  if (observed === undefined && value === first) return { kind: 'repetition', rule: 'unknown-age' }
  // Row 6: the value changed unnoticed, for example while the node was down.
  return { kind: 'change', rule: 'missed' }
}

/**
 * Returns the timestamp with which to publish a change, or undefined to use the current time. A
 * change that is discovered late is backdated to the earliest time at which it could have happened,
 * so that it cannot override a later change. For example:
 *
 * 1. User 104 forwards calls to 102, and servers A and B both have that value.
 * 2. On B, the user changes the target to 202. The lamp stays on, so Asterisk reports nothing.
 * 3. On A, the user cancels the forwarding.
 * 4. B tries to apply the cancellation and finds 202. It backdates 202 to its last read of 102, so
 *    the cancellation wins.
 */
export function timeOfChange(report: Report, { syncedTime = 0 }: KeyRecord): number | undefined {
  return report.isLive ? undefined : Math.max(syncedTime + 1, report.notBeforeMs ?? 0)
}

/** A report that was discarded without being classified, and the reason why. */
interface IgnoredReport {
  readonly kind: 'ignored'
  readonly rule: 'filtered' | 'not-cachable' | 'invalid' | 'superseded'
}

/** Writes a debug line that shows how a report was classified, and by which rule. */
export function logReport(
  log: Log,
  key: string,
  value: string,
  result: ReportVerdict | IgnoredReport,
): void {
  log.debug(`asterisk: report ${key} = "${value}": ${result.kind} (${result.rule})`)
}
