/** A check adds an inquiry to a sync: what does the other node show in these channels? */
import type { ClusterState } from '../../../model/cluster-state.ts'
import { comparableText, slotOf } from '../../../model/state-digest.ts'
import type { SyncRequest, SyncResponse } from '../../feed/messages.ts'

export type Inquiry = NonNullable<SyncRequest['inquiry']>
export type Shown = NonNullable<SyncResponse['shown']>

/** An inquiry gets the values of this many slots of a channel. */
export const slotsMax = 3

/** Longer values are cut, which keeps the response within the size of a part. */
export const textMaxLength = 200

/** The checksums of each channel that this node has, and its values in the slots that are asked. */
export function answerInquiry(states: ReadonlyMap<string, ClusterState>, inquiry: Inquiry): Shown {
  return inquiry.flatMap(({ channel, slots }) => {
    const state = states.get(channel)
    if (state === undefined) return []

    const wanted = slots.slice(0, slotsMax)
    const keys =
      wanted.length === 0 ? [] : [...state.keys()].filter((key) => wanted.includes(slotOf(key)))
    const values = keys.map((key) => ({
      key,
      text: comparableText(state.get(key)).slice(0, textMaxLength),
    }))
    return { channel, sums: [...state.digest.sums], values }
  })
}
