/**
 * Compares what this node shows with what another one shows, over several looks. Changes that are
 * on their way make other keys differ each time, and a fault the same ones.
 */
import type { ClusterState } from '../../model/cluster-state.ts'
import { Differences } from '../../model/crdt/differences.ts'
import { slotOf } from '../../model/state-digest.ts'
import {
  answerInquiry,
  slotsMax,
  textMaxLength,
  type Inquiry,
  type Shown,
} from '../replication/sync/state-inquiry.ts'
import type { Finding } from './findings.ts'

/** The maximum number of keys reported per channel. */
const keysMax = 5

export class StateComparison {
  /** The keys of each channel that have changed here during the comparison. */
  readonly #changed: ReadonlyMap<string, ReadonlySet<string>>
  /** The slots of each channel. */
  readonly #slots = new Map<string, Differences>()
  /** The differing keys of the last look, as JSON. */
  #lastFindings: ReadonlySet<string> = new Set()

  /** Abort the signal when the comparison is over. */
  constructor(
    private readonly states: ReadonlyMap<string, ClusterState>,
    signal: AbortSignal,
  ) {
    this.#changed = new Map(
      [...states].map(([channel, state]) => [channel, state.recordChanges(signal)]),
    )
  }

  /** Whether some slot has differed in all looks so far. */
  get differs(): boolean {
    return [...this.#slots.values()].some(({ open }) => open.length > 0)
  }

  /** Whether some key at rest differed in the last look. */
  get hasSuspects(): boolean {
    return this.#lastFindings.size > 0
  }

  /** The inquiry for the next look. To list values, both nodes must read all their keys. */
  inquiry({ withValues }: { readonly withValues: boolean }): Inquiry {
    return [...this.states.keys()].map((channel) => {
      const slots = withValues ? (this.#slots.get(channel)?.open ?? []) : []
      return { channel, slots: slots.slice(0, slotsMax) }
    })
  }

  /** Takes the answer to an inquiry. Returns the keys that differ as they did in the last look. */
  take(inquiry: Inquiry, theirs: Shown): Finding[] {
    const findings = answerInquiry(this.states, inquiry).flatMap((ours) => {
      const other = theirs.find(({ channel }) => channel === ours.channel)
      if (other === undefined) return []

      const slots = this.#slots.get(ours.channel) ?? new Differences()
      this.#slots.set(ours.channel, slots)
      slots.take(ours.sums, other.sums)

      const ofKeys = this.#differingKeys(ours, other).slice(0, keysMax)
      return ofKeys.length > 0 ? ofKeys : this.#differingLongValues(ours)
    })

    const confirmed = findings.filter((finding) => this.#lastFindings.has(JSON.stringify(finding)))
    this.#lastFindings = new Set(findings.map((finding) => JSON.stringify(finding)))
    return confirmed
  }

  /** An inquiry cuts long values, so only the checksum of their slot shows a difference at the end. */
  #differingLongValues({ channel, values }: Shown[number]): Finding[] {
    const isSuspect = (key: string): boolean =>
      this.#slots.get(channel)?.isSteady(slotOf(key)) === true &&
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
