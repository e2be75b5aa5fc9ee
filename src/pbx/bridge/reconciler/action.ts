/**
 * Compares the cluster's value for a device, mailbox or AstDB key with the local Asterisk's value,
 * and decides what the node must do, such as sending the cluster's value to Asterisk. The decision
 * is a pure function, whose branches follow the rows of the table "What to send" in
 * `src/pbx/bridge/README.md`.
 */

export interface ActionInputs<Value extends string> {
  /** The value that Asterisk should have, or undefined if the cluster has no value for the key. */
  readonly desired: Value | undefined
  /** The value that Asterisk currently has, or undefined if it is not known. */
  readonly observed: Value | undefined
  /** Values that were sent to Asterisk and are not acknowledged yet, oldest first. */
  readonly unacknowledged: readonly Value[]
  /** Whether the node has joined. */
  readonly hasJoined: boolean
  /** Whether Asterisk's value may be published as the cluster's initial value for the key. */
  readonly canSeed?: boolean
  /**
   * Whether sending the desired value would turn off a voicemail lamp. Such a value is not sent
   * until the node has joined, because an undiscovered server may have new messages.
   */
  readonly clearsLamp?: boolean
}

export type Action<Value extends string> =
  /** Publish Asterisk's value as the cluster's initial value, with the timestamp `seedTime`. */
  | { readonly kind: 'seed'; readonly value: Value }
  /** Leave Asterisk's value unchanged. */
  | { readonly kind: 'leave' }
  /**
   * Asterisk already has the desired value. The caller records the timestamp of the cluster's
   * entry, so that Asterisk's next change can be dated after that entry.
   */
  | { readonly kind: 'confirm' }
  /** Wait for Asterisk to acknowledge the desired value, which has already been sent. */
  | { readonly kind: 'await' }
  | { readonly kind: 'send'; readonly value: Value }

/**
 * Timestamp for publishing a value of unknown age as a key's initial value. It is 0, so that any
 * real change is newer and wins.
 */
export const seedTime = 0

export function decideAction<Value extends string>(inputs: ActionInputs<Value>): Action<Value> {
  const { desired, observed, unacknowledged, hasJoined } = inputs
  const { canSeed = false, clearsLamp = false } = inputs

  if (desired === undefined) {
    // No server has a value for this key. Publish Asterisk's value as the initial one, if the
    // caller allows that and the node has joined the cluster (table row 1).
    if (observed !== undefined && canSeed && hasJoined) return { kind: 'seed', value: observed }
    // The cluster has no value, so there is nothing to send to Asterisk (table row 2).
    return { kind: 'leave' }
  }
  // Asterisk has the desired value, and no earlier write is still in flight (table row 3).
  if (desired === observed && unacknowledged.length === 0) return { kind: 'confirm' }
  // The desired value was the last one sent to Asterisk, so do not send it again (table row 4).
  if (desired === unacknowledged.at(-1)) return { kind: 'await' }
  // Do not turn off a voicemail lamp before the other servers' counts have arrived (table row 5).
  if (clearsLamp && !hasJoined) return { kind: 'leave' }
  // Asterisk has a different value, or is about to receive one, so send the desired value (table
  // row 6).
  return { kind: 'send', value: desired }
}
