/**
 * Guesses what an unchanged message count means while `mailbox_storage` is `auto`. A single one
 * suggests shared storage: another server has reported a message, and it was deleted here. Several
 * at once come from `voicemail reload`.
 */
import type { Clock } from '../../cluster/environment.ts'
import type { Report } from '../reconciler/report.ts'

/** `voicemail reload` reports all mailboxes within this time. */
const reloadMs = 250

export class StorageGuesser {
  readonly #delayed = new Map<string, Report>()

  constructor(readonly clock: Clock) {}

  /** Delays a report, and then passes it on with `isFromSharedStorage`. */
  delay(mailbox: string, report: Report, accept: (mailbox: string, report: Report) => void): void {
    this.#delayed.set(mailbox, report)
    if (this.#delayed.size > 1) return

    this.clock.after(reloadMs, () => {
      const reports = [...this.#delayed]
      this.#delayed.clear()

      // One mailbox can have several names, such as `100@default` and `100@device`.
      const distinct = new Set(reports.map(([name, { value }]) => `${name.split('@')[0]} ${value}`))
      const isFromSharedStorage = distinct.size === 1
      for (const [name, each] of reports) accept(name, { ...each, isFromSharedStorage })
    })
  }

  discard(mailbox: string): void {
    this.#delayed.delete(mailbox)
  }

  discardAll(): void {
    this.#delayed.clear()
  }
}
