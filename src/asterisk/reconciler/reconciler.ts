/** The lifecycle and event interface shared by the device, mailbox and AstDB reconcilers. */
import type { Report } from './report.ts'

export interface Reconciler {
  /** Starts watching the cluster. Called once the node is running. */
  start(): void
  /** Called once the node has joined the cluster, or has waited long enough for other servers. */
  onJoined(): void
  stop(): void

  /** Called when Asterisk has restarted, and has therefore lost the states that it was sent. */
  onAsteriskRestart(): void
  /** Called when Asterisk is ready to accept states and may be missing any of them. */
  onAsteriskReady?(): void
  onReport(key: string, report: Report): void
  /**
   * Called when the link has caught up with Asterisk. `keys` lists the keys that Asterisk reported
   * during the catch-up, and no echoes of earlier sends are outstanding.
   */
  onCaughtUp(keys: ReadonlySet<string>): void
  /** Called when Asterisk stops responding, or starts refusing this node's requests. */
  onAsteriskLost?(): void
}
