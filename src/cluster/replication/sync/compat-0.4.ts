/**
 * Syncs lasting values with nodes of releases 0.3 and 0.4, which have no Merkle tree. An old node
 * compares one _digest_ per channel, which is a hash of the channel's values. If the digests
 * differ, the old node sends all values that no live node is publishing.
 *
 * This node computes the digest that an old node would have for the same values. The digests can
 * still differ permanently if the two nodes have discarded different tombstones. To prevent endless
 * transfers, the values are exchanged again only after a disconnect, or after the data on one of
 * the two nodes has changed.
 */
import type { ClusterState } from '../../../model/cluster-state.ts'
import { latestReducer, newestOf } from '../../../model/reducer.ts'
import type { Registers } from '../../../model/crdt/registers.ts'
import { matchesEntry, toWrittenEntry, type Version } from '../../../model/crdt/version.ts'
import type { Clock } from '../../clock.ts'
import type { EventSink } from '../../event-queue.ts'
import type { LastingItem, SyncRequest } from '../../feed/messages.ts'
import type { ChannelKey } from '../../feed/segment.ts'
import type { Member } from '../../membership/member.ts'
import type { Memberlist } from '../../membership/memberlist.ts'
import type { ReplicationEvent } from '../events.ts'
import { defaultMaxTombstones, type LastingValues } from '../lasting/lasting-values.ts'
import { splitIntoParts, type LastingResponse } from './lasting-exchange.ts'

type Digests = NonNullable<SyncRequest['lasting']>

/** How long releases 0.3 and 0.4 keep a tombstone. */
const tombstoneRetentionMs = 86_400_000

/** What this node has exchanged with a peer of release 0.3 or 0.4, for one channel. */
interface ExchangeRecord {
  /** The digest that the peer sent in its last sync request. */
  digest: number
  /**
   * A fingerprint of both nodes' data when this node last requested all of the channel's values
   * from the peer. The values are not requested again until the fingerprint changes.
   */
  stateAtLastFetch?: string
  /**
   * A fingerprint of both nodes' data when this node last sent all of the channel's values to the
   * peer. The values are not sent again until the fingerprint changes.
   */
  stateAtLastSend?: string
}

export interface DigestExchangeDependencies {
  readonly memberlist: Memberlist
  readonly states: ReadonlyMap<string, ClusterState>
  readonly lasting: LastingValues
  readonly clock: Clock
  readonly events: EventSink<ReplicationEvent>
}

export class DigestExchange {
  readonly #merkleCapableMembers = new WeakSet<Member>()
  readonly #records = new WeakMap<Member, Map<string, ExchangeRecord>>()

  constructor(private readonly deps: DigestExchangeDependencies) {}

  markMerkleCapable(member: Member): void {
    this.#merkleCapableMembers.add(member)
  }

  /**
   * Returns the digest of each channel, for a sync request to a member that may run release 0.3 or
   * 0.4. If neither node's data has changed since this node last fetched the values, it echoes the
   * member's own digest instead. The member then sees no difference, and sends no values.
   */
  digestsForRequest(member: Member): Digests {
    if (this.#merkleCapableMembers.has(member)) return []

    return [...this.deps.lasting.registers].map(([channel, registers]) => {
      const record = this.#records.get(member)?.get(channel)
      if (record !== undefined) {
        const state = exchangeStateOf(member, record, registers)
        if (record.stateAtLastFetch === state) return { channel, digest: record.digest }
        record.stateAtLastFetch = state
      }
      return { channel, digest: this.#digestOf(channel, registers) }
    })
  }

  respond(member: Member, { lasting: digests = [] }: SyncRequest): LastingResponse {
    const { lasting, events } = this.deps
    const byChannel = this.#records.get(member) ?? new Map<string, ExchangeRecord>()
    this.#records.set(member, byChannel)

    const keys: ChannelKey[] = []
    let differs = false
    for (const { channel, digest } of digests) {
      const registers = lasting.openChannel(channel)
      if (registers === undefined) continue
      const record = { ...byChannel.get(channel), digest }
      byChannel.set(channel, record)

      const state = exchangeStateOf(member, record, registers)
      if (record.stateAtLastSend === state || digest === this.#digestOf(channel, registers)) {
        continue
      }
      record.stateAtLastSend = state
      differs = true
      for (const [key] of registers.merkleTree.entries()) keys.push({ channel, key })
      if (record.stateAtLastFetch !== state) {
        events.emit({ type: 'sync-wanted', peer: member.peer, trigger: 'lasting values differ' })
      }
    }
    return { differs, groups: [], parts: splitIntoParts(keys, (key) => this.#itemsOf(key)) }
  }

  #itemsOf({ channel, key }: ChannelKey): LastingItem[] {
    const { lasting, memberlist } = this.deps
    const version = this.#chooseVersion(
      { channel, key },
      lasting.registers.get(channel)?.get(key) ?? [],
    )
    if (version === undefined) return []

    const { entity } = version
    const feeds = memberlist.all().map(({ feed }) => feed)
    const isInFeed = feeds.some(
      (feed) =>
        feed.isActive && feed.entity === entity && matchesEntry(version, feed.get(channel, key)),
    )
    const { value, time } = toWrittenEntry(version)
    return isInFeed ? [] : [{ channel, key, entry: JSON.stringify({ entity, value, time }) }]
  }

  /**
   * Computes the digest of a channel as releases 0.3 and 0.4 do. In those releases, a channel with
   * too many tombstones leaves all tombstones out of its digest.
   */
  #digestOf(channel: string, registers: Registers): number {
    const retentionCutoffMs = this.deps.clock.wallMs() - tombstoneRetentionMs
    let valuesHash = 0
    let tombstonesHash = 0
    let tombstoneCount = 0

    for (const [key, versions] of registers.merkleTree.entries()) {
      const version = this.#chooseVersion({ channel, key }, versions)
      if (version?.kind === 'value') valuesHash ^= version.hash
      if (version?.kind === 'deletion' && version.time >= retentionCutoffMs) {
        tombstonesHash ^= version.hash
        tombstoneCount += 1
      }
    }

    const includesTombstones =
      tombstoneCount < defaultMaxTombstones && registers.tombstoneHorizon < retentionCutoffMs
    return (includesTombstones ? valuesHash ^ tombstonesHash : valuesHash) >>> 0
  }

  /**
   * Picks one of several versions that have the same timestamp, because releases 0.3 and 0.4 store
   * only one per key.
   */
  #chooseVersion({ channel, key }: ChannelKey, versions: readonly Version[]): Version | undefined {
    if (versions.length <= 1) return versions[0]

    const tied = versions.filter((version) => version.kind === 'value')
    return (
      this.deps.states.get(channel)?.rejectedValues.breakTie(key, tied) ??
      newestOf(latestReducer(), tied)
    )
  }
}

/**
 * Returns a fingerprint of the data that this node and a peer of release 0.3 or 0.4 have in one
 * channel. The two nodes exchange their values only once per fingerprint. A disconnect also changes
 * the fingerprint, because it may have interrupted an exchange.
 */
const exchangeStateOf = (
  { contact }: Member,
  { digest }: ExchangeRecord,
  { merkleTree }: Registers,
): string => `${digest} ${merkleTree.rootChecksum} ${contact.disconnectedAt}`
