/**
 * Answers the _state query_ that a consistency check (`Node.check`) adds to a sync request, to find
 * out whether two nodes show the same value for every key. Keys are hashed into _slots_. The result
 * has a checksum for each slot, and the values in any slots that the query names.
 */
import type { ClusterState } from '../../model/cluster-state.ts'
import { isReaderChannel } from '../../model/reader-channel.ts'
import { toComparableString, digestSlotOf } from '../../model/state-digest.ts'
import type { SyncRequest, SyncResponse } from '../../feed/messages.ts'

export type StateQuery = SyncRequest['inquiry']
export type StateQueryResult = SyncResponse['shown']

/** The most slots per channel whose values one state query can list. */
export const maxQuerySlots = 3

/**
 * The maximum length of a value in the result of a state query. Longer values are truncated, so
 * that the result fits into one part of a sync response.
 */
export const maxQueryValueLength = 200

/**
 * Answers a state query, skipping the channels that this node has not opened. A reader's channel is
 * skipped too, because it lacks the application's validator, and perhaps its reducer.
 */
export function runStateQuery(
  states: ReadonlyMap<string, ClusterState>,
  query: StateQuery,
): StateQueryResult {
  return query.flatMap(({ channel, slots }) => {
    const state = states.get(channel)
    if (state === undefined || isReaderChannel(state.channel)) return []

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
