/**
 * Classifies a value reported by Asterisk as a change (newly set by a person or a program), a
 * repetition (an old value reported again) or an echo (a value that this node sent), and chooses
 * the timestamp of a change. Both have to be inferred, because Asterisk never says who set a value
 * or when. The classification follows the rows of the table "What a report means" in
 * `src/pbx/bridge/README.md`.
 */
import type { Log } from '../../../engine/basics/log.ts'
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
   * After connecting, the node merges the old reports that Asterisk had queued into one report per
   * key. `first` is the value in the oldest of the merged reports, and `value` is the newest.
   */
  readonly first?: string
  /**
   * The earliest wall-clock time at which the value can have changed, which is when the node last
   * read the old value. Only set for AstDB keys.
   */
  readonly notBeforeMs?: number | undefined
  /**
   * Whether to assume that Asterisk read the value from voicemail storage that other servers also
   * modify.
   */
  readonly isFromSharedStorage?: boolean
}

/**
 * The meaning of a report, and the rule that decided it. Only a change may replace a value that
 * another server has set.
 */
export type ReportVerdict =
  | {
      readonly kind: 'change'
      readonly rule: 'differs' | 'shared-storage' | 'new-messages' | 'missed'
    }
  | { readonly kind: 'repetition'; readonly rule: 'unchanged' | 'unknown-age' }
  | { readonly kind: 'echo'; readonly rule: 'unacknowledged' }

/** What the rows for mailboxes need to know besides the report and the record. */
export interface MailboxInputs {
  readonly clusterValue: string | undefined
  /** Whether the report counts new messages in storage that only this server reads. */
  readonly hasLocalNewMessages: boolean
}

export function classifyReport(
  report: Report,
  { observed, unacknowledged, syncedTime }: KeyRecord,
  mailbox?: MailboxInputs,
): ReportVerdict {
  const { value, first, isLive, isFromSharedStorage = false } = report

  // The node expects this value as an echo, normally because it sent the value (table row 1).
  if (unacknowledged.includes(value)) return { kind: 'echo', rule: 'unacknowledged' }
  // Asterisk has just set a different value, which is an ordinary change (table row 2).
  if (isLive && value !== observed) return { kind: 'change', rule: 'differs' }
  // With shared voicemail storage, a fresh report is a change even if Asterisk reported the same
  // count last time, if another server has changed the count in between (table row 3).
  if (isLive && isFromSharedStorage && value !== mailbox?.clusterValue) {
    return { kind: 'change', rule: 'shared-storage' }
  }
  // The value is the same as last time. Asterisk repeats old values when it starts, reloads or
  // polls (table row 4).
  if (value === observed) return { kind: 'repetition', rule: 'unchanged' }
  // The node knows no earlier value for this key, and the report may be arbitrarily old, so do not
  // treat the report as a change (table row 5).
  if (observed === undefined && value === first) return { kind: 'repetition', rule: 'unknown-age' }
  // New messages must light the lamp however old they are, so the change is not backdated (table
  // row 6).
  if (mailbox?.hasLocalNewMessages === true) return { kind: 'change', rule: 'new-messages' }
  // The mailbox has never agreed with the cluster, so a change cannot be dated (table row 7).
  if (mailbox !== undefined && syncedTime === undefined) {
    return { kind: 'repetition', rule: 'unknown-age' }
  }
  // The value changed unnoticed, for example while the node was down (table row 8).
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
 * 4. B tries to apply the cancellation and finds 202. B dates that change to the time when it last
 *    read 102, so the cancellation wins.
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
