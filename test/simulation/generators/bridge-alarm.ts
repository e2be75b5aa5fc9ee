/**
 * Checks invariant 21 for the alarm `no-reports`: a node raises it if its Asterisk has been unable to
 * report for longer than the deadline, and never while its Asterisk is healthy.
 */
import type { VirtualSite } from '../../support/bridge/virtual-site.ts'

/** The time in which a node asks for all states, waits for its marker, and updates the alarm. */
const reactionMs = 8000

export class ReportAlarmOracle {
  /** Since when Asterisk has been unable to send, while it and the node have run undisturbed. */
  #silentSince: number | undefined
  /** The last time at which Asterisk may still have had a reason for the alarm. */
  #excusedAt = Number.NEGATIVE_INFINITY

  /** `deadlineMs` is how long the node waits for a report before it asks for all states. */
  constructor(
    private readonly site: VirtualSite,
    private readonly deadlineMs: number,
  ) {}

  /** Returns what is wrong, if anything. Call it at least twice a second. */
  check(now: number, canSend: boolean): string | undefined {
    const { asterisk, bridge, isStalled } = this.site
    const isDisturbed =
      bridge === undefined || !asterisk.isBooted || asterisk.isOverloaded || isStalled

    if (canSend || isDisturbed) this.#silentSince = undefined
    else this.#silentSince ??= now

    // Once Asterisk can send again, it may stay idle until the node's next request.
    const isRecovering = now <= this.#excusedAt + this.deadlineMs + reactionMs
    if (!canSend || (isRecovering && isDisturbed)) this.#excusedAt = now

    const hasAlarm = bridge?.status().problems.join().includes('reports none') ?? false
    if (hasAlarm && canSend && !isRecovering) return 'raises no-reports for a healthy Asterisk'

    const silentMs = now - (this.#silentSince ?? now)
    if (!hasAlarm && silentMs > this.deadlineMs + reactionMs) {
      return `has no alarm, although Asterisk has been unable to report for ${silentMs} ms`
    }
    return undefined
  }
}
