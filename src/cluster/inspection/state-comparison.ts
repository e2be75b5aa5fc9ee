/**
 * Compares what this node shows with what another one shows, over several looks. Changes that are
 * on their way make other keys differ each time, and a fault the same ones.
 */
import type { ClusterState } from '../../model/cluster-state.ts'
import { ChecksumDifferences } from '../../model/crdt/checksum-differences.ts'
import { digestSlotOf } from '../../model/state-digest.ts'
import {
  runStateQuery,
  maxQuerySlots,
  maxQueryValueLength,
  type StateQuery,
  type StateQueryResult,
} from '../replication/sync/state-query.ts'
import type { Finding } from './findings.ts'

/** The maximum number of keys reported per channel. */
const maxReportedKeys = 5

export class StateComparison {
  /** The keys of each channel that have changed here during the comparison. */
  readonly #changedKeys: ReadonlyMap<string, ReadonlySet<string>>
  /** The slots of each channel. */
  readonly #slotDifferences = new Map<string, ChecksumDifferences>()
  /** The differing keys of the last look, as JSON. */
  #lastFindings: ReadonlySet<string> = new Set()

  /** Abort the signal when the comparison is over. */
  constructor(
    private readonly states: ReadonlyMap<string, ClusterState>,
    signal: AbortSignal,
  ) {
    this.#changedKeys = new Map(
      [...states].map(([channel, state]) => [channel, state.recordChanges(signal)]),
    )
  }

  /** Whether some slot has differed in all looks so far. */
  get differs(): boolean {
    return [...this.#slotDifferences.values()].some(
      ({ differingIndexes }) => differingIndexes.length > 0,
    )
  }

  /** Whether some key at rest differed in the last look. */
  get hasSuspectKeys(): boolean {
    return this.#lastFindings.size > 0
  }

  /** The inquiry for the next look. To list values, both nodes must read all their keys. */
  createQuery({ withValues }: { readonly withValues: boolean }): StateQuery {
    return [...this.states.keys()].map((channel) => {
      const slots = withValues ? (this.#slotDifferences.get(channel)?.differingIndexes ?? []) : []
      return { channel, slots: slots.slice(0, maxQuerySlots) }
    })
  }

  /** Takes the answer to an inquiry. Returns the keys that differ as they did in the last look. */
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

  /** An inquiry cuts long values, so only the checksum of their slot shows a difference at the end. */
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
