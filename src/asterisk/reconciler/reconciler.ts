/** The life cycle and the inputs that the reconcilers of devices, mailboxes and AstDB share. */
import type { Report } from './report.ts'

export interface Reconciler {
  /** The node runs. */
  start(): void
  /** The node has had time to find the other servers. */
  onJoined(): void
  stop(): void

  /** Asterisk has restarted, and has forgotten what it was sent. */
  onAsteriskRestart(): void
  /** Asterisk accepts states, and may lack any of them. */
  onAsteriskReady?(): void
  onReport(key: string, report: Report): void
  /** The link is in step now. Asterisk has these keys, and has echoed all that it was sent. */
  onCaughtUp(keys: ReadonlySet<string>): void
  /** Asterisk is absent, or refuses this node. */
  onAsteriskLost?(): void
}
