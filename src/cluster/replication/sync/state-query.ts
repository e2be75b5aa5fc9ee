/** A check adds an inquiry to a sync: what does the other node show in these channels? */
import type { ClusterState } from '../../../model/cluster-state.ts'
import { toComparableString, digestSlotOf } from '../../../model/state-digest.ts'
import type { SyncRequest, SyncResponse } from '../../feed/messages.ts'

export type StateQuery = NonNullable<SyncRequest['inquiry']>
export type StateQueryResult = NonNullable<SyncResponse['shown']>

/** An inquiry gets the values of this many slots of a channel. */
export const maxQuerySlots = 3

/** Longer values are cut, which keeps the response within the size of a part. */
export const maxQueryValueLength = 200

/** The checksums of each channel that this node has, and its values in the slots that are asked. */
export function runStateQuery(
  states: ReadonlyMap<string, ClusterState>,
  query: StateQuery,
): StateQueryResult {
  return query.flatMap(({ channel, slots }) => {
    const state = states.get(channel)
    if (state === undefined) return []

    const requestedSlots = slots.slice(0, maxQuerySlots)
    const keys =
      requestedSlots.length === 0
        ? []
        : [...state.keys()].filter((key) => requestedSlots.includes(digestSlotOf(key)))
    const values = keys.map((key) => ({
      key,
      text: toComparableString(state.get(key)).slice(0, maxQueryValueLength),
    }))
    return { channel, sums: [...state.digest.checksums], values }
  })
}
