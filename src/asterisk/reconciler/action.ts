/**
 * What the bridge does to reconcile one key, as a pure function. `src/asterisk/README.md` has the
 * rules as a table, whose rows are cited here.
 */

export interface ActionInputs<Value extends string> {
  /** The value that Asterisk should have. Undefined if the cluster has none. */
  readonly desired: Value | undefined
  /** The value that Asterisk has. Undefined if that is not known. */
  readonly observed: Value | undefined
  /** The values that are on their way to Asterisk, the newest last. */
  readonly unacknowledged: readonly Value[]
  /** Whether the node has had time to find the other servers. */
  readonly hasJoined: boolean
  /** Whether the observed value may become the first one of the cluster. */
  readonly canSeed?: boolean
  /** Whether the desired value would turn off a lamp that a server not yet found may need. */
  readonly clearsLamp?: boolean
}

export type Action<Value extends string> =
  /** Publish the observed value with `seedTime`. */
  | { readonly kind: 'seed'; readonly value: Value }
  /** Leave Asterisk as it is. */
  | { readonly kind: 'leave' }
  /** Asterisk has the desired value, so its next change is newer than the cluster's entry. */
  | { readonly kind: 'confirm' }
  /** The desired value is on its way, and must be acknowledged. */
  | { readonly kind: 'await' }
  /** Send the desired value. */
  | { readonly kind: 'send'; readonly value: Value }

/** A value of unknown age is published with this time, so that any change replaces it. */
export const seedTime = 0

export function decideAction<Value extends string>(inputs: ActionInputs<Value>): Action<Value> {
  const { desired, observed, unacknowledged, hasJoined } = inputs
  const { canSeed = false, clearsLamp = false } = inputs

  if (desired === undefined) {
    // Row 1
    if (observed !== undefined && canSeed && hasJoined) return { kind: 'seed', value: observed }
    // Row 2
    return { kind: 'leave' }
  }
  // Row 3
  if (desired === observed && unacknowledged.length === 0) return { kind: 'confirm' }
  // Row 4
  if (desired === unacknowledged.at(-1)) return { kind: 'await' }
  // Row 5
  if (clearsLamp && !hasJoined) return { kind: 'leave' }
  // Row 6
  return { kind: 'send', value: desired }
}
