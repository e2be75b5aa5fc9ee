/**
 * A pure function that compares the cluster's value for a key with Asterisk's, and decides what the
 * bridge must do. The row numbers refer to the table "What to send" in `src/asterisk/README.md`.
 */

export interface ActionInputs<Value extends string> {
  /** The value that Asterisk should have, or undefined if the cluster has no value for the key. */
  readonly desired: Value | undefined
  /** The value that Asterisk currently has, or undefined if it is not known. */
  readonly observed: Value | undefined
  /** Values that were sent to Asterisk and are not acknowledged yet, oldest first. */
  readonly unacknowledged: readonly Value[]
  /** Whether the node has joined the cluster, or has waited long enough for the other servers. */
  readonly hasJoined: boolean
  /** Whether Asterisk's value may be published as the cluster's initial value for the key. */
  readonly canSeed?: boolean
  /**
   * Whether sending the desired value would turn off a voicemail lamp. This must wait until the
   * node has joined the cluster, because a server that it has not found yet may have new messages.
   */
  readonly clearsLamp?: boolean
}

export type Action<Value extends string> =
  /** Publish Asterisk's value as the cluster's initial value, with the timestamp `seedTime`. */
  | { readonly kind: 'seed'; readonly value: Value }
  /** Do nothing, and leave Asterisk's value unchanged. */
  | { readonly kind: 'leave' }
  /**
   * Asterisk already has the desired value. Record this, so that Asterisk's next change is known to
   * be newer than the cluster's entry.
   */
  | { readonly kind: 'confirm' }
  /** Wait for Asterisk to acknowledge the desired value, which has already been sent. */
  | { readonly kind: 'await' }
  /** Send the desired value to Asterisk. */
  | { readonly kind: 'send'; readonly value: Value }

/** Timestamp for publishing a value of unknown age. It is 0, so that any real change wins. */
export const seedTime = 0

export function decideAction<Value extends string>(inputs: ActionInputs<Value>): Action<Value> {
  const { desired, observed, unacknowledged, hasJoined } = inputs
  const { canSeed = false, clearsLamp = false } = inputs

  if (desired === undefined) {
    // Row 1: no server has a value for this key, so Asterisk's value becomes the initial one.
    if (observed !== undefined && canSeed && hasJoined) return { kind: 'seed', value: observed }
    // Row 2: the cluster has no value, so there is nothing to send.
    return { kind: 'leave' }
  }
  // Row 3: Asterisk has the desired value, and no earlier write is still in flight.
  if (desired === observed && unacknowledged.length === 0) return { kind: 'confirm' }
  // Row 4: the desired value is the last one sent, so sending it again would be redundant.
  if (desired === unacknowledged.at(-1)) return { kind: 'await' }
  // Row 5: do not turn off a lamp before the node has received the other servers' values.
  if (clearsLamp && !hasJoined) return { kind: 'leave' }
  // Row 6: Asterisk has a different value, or a write of a different value is in flight.
  return { kind: 'send', value: desired }
}
