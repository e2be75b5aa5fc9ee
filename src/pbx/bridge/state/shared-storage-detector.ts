/**
 * Guesses whether servers share their voicemail storage, when `mailbox_storage` is `auto`. The clue
 * is that Asterisk reports the same count twice in a row:
 *
 * - For a single mailbox, this suggests shared storage. For example, a message was left on another
 *   server and then deleted on this one.
 * - For several mailboxes at once, it is just the effect of `voicemail reload`.
 */
import type { Clock } from '../../../engine/basics/clock.ts'
import type { Report } from '../reconciler/report.ts'

/**
 * How long to collect reports of unchanged voicemail counts, to see whether they cover one mailbox
 * or many. Asterisk's `voicemail reload` command reports all mailboxes within this time.
 */
const reloadWindowMs = 250

export class SharedStorageDetector {
  readonly #delayedReports = new Map<string, Report>()

  constructor(readonly clock: Clock) {}

  /**
   * Holds the report of an unchanged voicemail count for up to `reloadWindowMs`, and then passes
   * the report to `accept`. If no other mailbox had an unchanged count reported in that time, the
   * cause was not a `voicemail reload`, and the report is flagged with `isFromSharedStorage`.
   */
  delayReport(
    mailbox: string,
    report: Report,
    accept: (mailbox: string, report: Report) => void,
  ): void {
    this.#delayedReports.set(mailbox, report)
    if (this.#delayedReports.size > 1) return

    this.clock.after(reloadWindowMs, () => {
      const reports = [...this.#delayedReports]
      this.#delayedReports.clear()

      // Ignore the part after `@` when counting mailboxes, because one mailbox can have several
      // names, such as `100@default` and `100@device`.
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
