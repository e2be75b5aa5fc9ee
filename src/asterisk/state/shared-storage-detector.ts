/**
 * Guesses why Asterisk reported an unchanged voicemail count when `mailbox_storage` is `auto`. A
 * report for a single mailbox suggests shared storage: another server reported a new message, which
 * was then deleted here. Reports for several mailboxes at once come from `voicemail reload`.
 */
import type { Clock } from '../../cluster/environment.ts'
import type { Report } from '../reconciler/report.ts'

/**
 * How long to collect reports before guessing. Asterisk's `voicemail reload` command reports all
 * mailboxes within this time.
 */
const reloadWindowMs = 250

export class SharedStorageDetector {
  readonly #delayedReports = new Map<string, Report>()

  constructor(readonly clock: Clock) {}

  /**
   * Holds a report until the current window closes, and then passes it to `accept` with
   * `isFromSharedStorage` set to the guess.
   */
  delay(mailbox: string, report: Report, accept: (mailbox: string, report: Report) => void): void {
    this.#delayedReports.set(mailbox, report)
    if (this.#delayedReports.size > 1) return

    this.clock.after(reloadWindowMs, () => {
      const reports = [...this.#delayedReports]
      this.#delayedReports.clear()

      // Ignore the context when counting mailboxes, because one mailbox can have several names,
      // such as `100@default` and `100@device`.
      const distinctReports = new Set(
        reports.map(([name, { value }]) => `${name.split('@')[0]} ${value}`),
      )
      const isFromSharedStorage = distinctReports.size === 1
      for (const [name, delayedReport] of reports) {
        accept(name, { ...delayedReport, isFromSharedStorage })
      }
    })
  }

  discard(mailbox: string): void {
    this.#delayedReports.delete(mailbox)
  }

  discardAll(): void {
    this.#delayedReports.clear()
  }
}
