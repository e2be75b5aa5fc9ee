/**
 * The interface of a reconciler, which keeps one kind of data the same in Asterisk and in the
 * cluster. Device states, mailboxes and AstDB each have a reconciler.
 */
import type { Report } from './report.ts'

export interface ResendOptions {
  /** Whether only reports were lost, so that Asterisk still has the states that it has accepted. */
  readonly hasKeptStates?: boolean
}

export interface Reconciler {
  /** Starts watching the cluster. Called once the node is running. */
  start(): void
  /** Called once the node has joined. */
  onJoined(): void
  stop(): void

  /**
   * Called when Asterisk has restarted, and has therefore lost the states that the node sent it.
   */
  onAsteriskRestart(): void
  /**
   * Called when the node should send all states to Asterisk again, for example after reconnecting.
   */
  onAsteriskReady?(options: ResendOptions): void
  onReport(key: string, report: Report): void
  /**
   * Called after connecting, once Asterisk has sent all of its queued reports and current values.
   * `keys` lists the devices or mailboxes that Asterisk reported, and is undefined if that list may
   * be incomplete. From now on, Asterisk can no longer echo a value that the node sent before this
   * connection.
   */
  onCaughtUp(keys: ReadonlySet<string> | undefined): void
  /** Called when Asterisk stops responding, or starts refusing this node's requests. */
  onAsteriskLost?(): void
}
