/**
 * The part of the consistency check (`lampfield check`) that tests whether this node and another
 * one compute the same value for each key. The values are compared several times, because changes
 * in flight make different keys differ each time, whereas a real inconsistency affects the same
 * keys in every sample.
 *
 * Keys are hashed into _slots_, and the nodes first compare one checksum per slot.
 */
import type { ClusterState } from '../../model/cluster-state.ts'
import { ChecksumDifferences } from './checksum-differences.ts'
import { digestSlotOf } from '../../model/state-digest.ts'
import {
  runStateQuery,
  maxQuerySlots,
  maxQueryValueLength,
  type StateQuery,
  type StateQueryResult,
} from '../../replication/sync/state-query.ts'
import type { Finding } from './findings.ts'

/** The maximum number of differing keys that are reported per channel. */
const maxReportedKeys = 5

export class StateComparison {
  /**
   * For each channel, the keys that have changed locally during the comparison. Differences in
   * these keys are not reported, because the change may still be on its way to the other node.
   */
  readonly #changedKeys: ReadonlyMap<string, ReadonlySet<string>>
  /** For each channel, the slots whose checksums have differed in every sample. */
  readonly #slotDifferences = new Map<string, ChecksumDifferences>()
  /** The last sample's findings, as JSON so that they can be matched against the next ones. */
  #lastFindings: ReadonlySet<string> = new Set()

  /** Starts recording which keys change locally. Call `stop` when the comparison has finished. */
  constructor(private readonly states: ReadonlyMap<string, ClusterState>) {
    this.#changedKeys = new Map(
      [...states].map(([channel, state]) => [channel, state.recordChanges()]),
    )
  }

  stop(): void {
    for (const [channel, keys] of this.#changedKeys) this.states.get(channel)!.stopRecording(keys)
  }

  /** Whether some slot has differed in every sample so far. */
  get differs(): boolean {
    return [...this.#slotDifferences.values()].some(
      ({ differingIndexes }) => differingIndexes.length > 0,
    )
  }

  /**
   * Whether the last sample found a key on which the two nodes disagree, although the key has not
   * changed locally during the comparison.
   */
  get hasKeyDifferences(): boolean {
    return this.#lastFindings.size > 0
  }

  /**
   * Creates the query that asks the other node for checksums of its state, one per slot. With
   * `withValues`, the query also requests the values in up to `maxQuerySlots` slots per channel
   * that have differed so far. Listing values is expensive, because both nodes must scan all their
   * keys.
   */
  createQuery({ withValues }: { readonly withValues: boolean }): StateQuery {
    return [...this.states.keys()].map((channel) => {
      const slots = withValues ? (this.#slotDifferences.get(channel)?.differingIndexes ?? []) : []
      return { channel, slots: slots.slice(0, maxQuerySlots) }
    })
  }

  /**
   * Compares the other node's query result with the local state. Returns only the differences that
   * the previous sample also found.
   */
  addSample(query: StateQuery, remoteResult: StateQueryResult): Finding[] {
    const findings = runStateQuery(this.states, query).flatMap((local) => {
      const remote = remoteResult.find(({ channel }) => channel === local.channel)
      if (remote === undefined) return []

      const differences = this.#slotDifferences.get(local.channel) ?? new ChecksumDifferences()
      this.#slotDifferences.set(local.channel, differences)
      differences.addSample(local.sums, remote.sums)

      const keyFindings = this.#differingKeys(local, remote).slice(0, maxReportedKeys)
      return keyFindings.length > 0 ? keyFindings : this.#differingLongValues(local)
    })

    const confirmed = findings.filter((finding) => this.#lastFindings.has(JSON.stringify(finding)))
    this.#lastFindings = new Set(findings.map((finding) => JSON.stringify(finding)))
    return confirmed
  }

  /**
   * Finds long values that may differ between the two nodes although they look equal, because the
   * state query truncates them. A truncated value is reported if its key has not changed locally,
   * and the two nodes' checksums for its slot have had the same XOR in most samples.
   */
  #differingLongValues({ channel, values }: StateQueryResult[number]): Finding[] {
    const isSuspect = (key: string): boolean =>
      this.#slotDifferences.get(channel)?.isSteady(digestSlotOf(key)) === true &&
      !this.#changedKeys.get(channel)?.has(key)
    const truncated = values.filter(
      ({ key, text }) => text.length === maxQueryValueLength && isSuspect(key),
    )

    const keys = truncated.map(({ key }) => key)
    return keys.length === 0 ? [] : [{ kind: 'shows-other', channel, keys }]
  }

  #differingKeys(
    { channel, values }: StateQueryResult[number],
    remote: StateQueryResult[number],
  ): Finding[] {
    const localValues = new Map(values.map(({ key, text }) => [key, text]))
    const remoteValues = new Map(remote.values.map(({ key, text }) => [key, text]))

    return [...new Set([...localValues.keys(), ...remoteValues.keys()])]
      .filter(
        (key) =>
          localValues.get(key) !== remoteValues.get(key) &&
          !this.#changedKeys.get(channel)?.has(key),
      )
      .map((key) => ({
        kind: 'shows',
        channel,
        key,
        here: localValues.get(key),
        there: remoteValues.get(key),
      }))
  }
}
