/**
 * Compares what this node shows with what another one shows, over several looks. Changes that are
 * on their way make other keys differ each time, and a fault the same ones.
 */
import type { ClusterState } from '../../model/cluster-state.ts'
import { slotOf } from '../../model/state-digest.ts'
import {
  answerInquiry,
  slotsMax,
  textMaxLength,
  type Inquiry,
  type Shown,
} from '../replication/sync/state-inquiry.ts'
import type { Finding } from './findings.ts'

/** A check reports so many keys of a channel. */
const keysMax = 5

export class StateComparison {
  readonly #states: ReadonlyMap<string, ClusterState>
  /** The keys of each channel that have changed here during the comparison. */
  readonly #changed: ReadonlyMap<string, ReadonlySet<string>>
  /** For each channel, the XOR of both checksums in the slots where it has stayed the same. */
  readonly #differences = new Map<string, ReadonlyMap<number, number>>()

  /** Abort the signal when the comparison is over. */
  constructor(states: ReadonlyMap<string, ClusterState>, signal: AbortSignal) {
    this.#states = states
    this.#changed = new Map(
      [...states].map(([channel, state]) => [channel, state.recordChanges(signal)]),
    )
  }

  /** Whether some slot has differed in the same way in all looks so far. */
  get differs(): boolean {
    return [...this.#differences.values()].some((slots) => slots.size > 0)
  }

  /** The inquiry for the next look. The last one asks for values. */
  inquiry({ isLast }: { readonly isLast: boolean }): Inquiry {
    return [...this.#states.keys()].map((channel) => {
      const slots = isLast ? [...(this.#differences.get(channel)?.keys() ?? [])] : []
      return { channel, slots: slots.slice(0, slotsMax) }
    })
  }

  /** Takes the answer to an inquiry. Returns the keys of its slots that differ and are at rest. */
  take(inquiry: Inquiry, theirs: Shown): Finding[] {
    return answerInquiry(this.#states, inquiry).flatMap((ours) => {
      const other = theirs.find(({ channel }) => channel === ours.channel)
      if (other === undefined) return []

      this.#narrow(
        ours.channel,
        ours.sums.map((sum, slot) => sum ^ (other.sums[slot] ?? 0)),
      )
      const findings = this.#differingKeys(ours, other).slice(0, keysMax)
      return findings.length > 0 ? findings : this.#differingLongValues(ours)
    })
  }

  #narrow(channel: string, differences: readonly number[]): void {
    const before = this.#differences.get(channel)
    const lasting = [...differences.entries()].filter(
      ([slot, difference]) =>
        difference !== 0 && (before === undefined || before.get(slot) === difference),
    )
    this.#differences.set(channel, new Map(lasting))
  }

  /** An inquiry cuts long values, so only the checksum of their slot shows a difference at the end. */
  #differingLongValues({ channel, values }: Shown[number]): Finding[] {
    const isSuspect = (key: string): boolean =>
      this.#differences.get(channel)?.has(slotOf(key)) === true &&
      !this.#changed.get(channel)?.has(key)
    const cut = values.filter(({ key, text }) => text.length === textMaxLength && isSuspect(key))

    const keys = cut.map(({ key }) => key)
    return keys.length === 0 ? [] : [{ kind: 'shows-other', channel, keys }]
  }

  #differingKeys({ channel, values }: Shown[number], other: Shown[number]): Finding[] {
    const here = new Map(values.map(({ key, text }) => [key, text]))
    const there = new Map(other.values.map(({ key, text }) => [key, text]))

    return [...new Set([...here.keys(), ...there.keys()])]
      .filter((key) => here.get(key) !== there.get(key) && !this.#changed.get(channel)?.has(key))
      .map((key) => ({ kind: 'shows', channel, key, here: here.get(key), there: there.get(key) }))
  }
}
