/**
 * Answers the query that a consistency check (`Node.check`) adds to a sync request, to find out
 * whether two nodes show the same value for every key. Keys are hashed into slots. The result has a
 * checksum for each slot, and the values in any slots that the query names.
 */
import type { ClusterState } from '../../../model/cluster-state.ts'
import { toComparableString, digestSlotOf } from '../../../model/state-digest.ts'
import type { SyncRequest, SyncResponse } from '../../feed/messages.ts'

export type StateQuery = NonNullable<SyncRequest['inquiry']>
export type StateQueryResult = NonNullable<SyncResponse['shown']>

/**
 * The most slots (hash buckets of keys) per state channel whose values one query of a consistency
 * check can list.
 */
export const maxQuerySlots = 3

/**
 * The maximum length of a value in the result of a state query. Longer values are truncated, so
 * that the result fits into one chunk of a sync response.
 */
export const maxQueryValueLength = 200

/**
 * Answers a consistency check's query. For each queried state channel that this node has, returns
 * the checksum of every slot (hash bucket of keys), and the values in the requested slots.
 */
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
