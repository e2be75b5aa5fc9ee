/**
 * Guesses what an unchanged message count means while `mailbox_storage` is `auto`. A single one
 * suggests shared storage: another server has reported a message, and it was deleted here. Several
 * at once come from `voicemail reload`.
 */
import type { Clock } from '../../cluster/environment.ts'
import type { Report } from '../reconciler/report.ts'

/** `voicemail reload` reports all mailboxes within this time. */
const reloadWindowMs = 250

export class SharedStorageDetector {
  readonly #delayedReports = new Map<string, Report>()

  constructor(readonly clock: Clock) {}

  /** Delays a report, and then passes it on with `isFromSharedStorage`. */
  delay(mailbox: string, report: Report, accept: (mailbox: string, report: Report) => void): void {
    this.#delayedReports.set(mailbox, report)
    if (this.#delayedReports.size > 1) return

    this.clock.after(reloadWindowMs, () => {
      const reports = [...this.#delayedReports]
      this.#delayedReports.clear()

      // One mailbox can have several names, such as `100@default` and `100@device`.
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
