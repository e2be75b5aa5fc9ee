/**
 * Releases 0.3 and 0.4 compare one digest for each channel. Where it differs, they send all values
 * that are in no live feed.
 *
 * This node computes the digest that such a node would have with the same values. That fails when
 * the two have forgotten other deletions. So all values are exchanged only once for each state of
 * the two sides, or the cluster would never come to rest.
 */
import type { ClusterState } from '../../../model/cluster-state.ts'
import { latestReducer, newestOf } from '../../../model/reducer.ts'
import type { Registers } from '../../../model/crdt/registers.ts'
import { isWrittenAs, writtenOf, type Version } from '../../../model/crdt/version.ts'
import type { Clock } from '../../environment.ts'
import type { EventSink } from '../../event-queue.ts'
import type { LastingItem, SyncRequest } from '../../feed/messages.ts'
import type { Key } from '../../feed/segment.ts'
import type { Member } from '../../membership/member.ts'
import type { Memberlist } from '../../membership/memberlist.ts'
import type { ReplicationEvent } from '../events.ts'
import { deletionsMax, type LastingValues } from '../lasting/lasting-values.ts'
import { inParts, type LastingAnswer } from './lasting-exchange.ts'

type Digests = NonNullable<SyncRequest['lasting']>

/** These releases remember a deletion for this long. */
const rememberedMs = 86_400_000

/** What has been exchanged with one such node in one channel. */
interface Exchanged {
  /** The digest in the last request of the peer. */
  digest: number
  /** The state of both sides when this node last asked for all values. */
  fetchedIn?: string
  /** The state of both sides when this node last sent all values. */
  sentIn?: string
}

export interface DigestParts {
  readonly memberlist: Memberlist
  readonly states: ReadonlyMap<string, ClusterState>
  readonly lasting: LastingValues
  readonly clock: Clock
  readonly events: EventSink<ReplicationEvent>
}

export class DigestExchange {
  readonly #ofLaterReleases = new WeakSet<Member>()
  readonly #exchanged = new WeakMap<Member, Map<string, Exchanged>>()

  constructor(private readonly parts: DigestParts) {}

  noteLaterRelease(member: Member): void {
    this.#ofLaterReleases.add(member)
  }

  /** The digests for a request. Such a node sends nothing where it finds its own. */
  askWith(member: Member): Digests {
    if (this.#ofLaterReleases.has(member)) return []

    return [...this.parts.lasting.registers].map(([channel, registers]) => {
      const exchanged = this.#exchanged.get(member)?.get(channel)
      if (exchanged !== undefined) {
        const state = stateOf(member, exchanged, registers)
        if (exchanged.fetchedIn === state) return { channel, digest: exchanged.digest }
        exchanged.fetchedIn = state
      }
      return { channel, digest: this.#digestOf(channel, registers) }
    })
  }

  answer(member: Member, { lasting: digests = [] }: SyncRequest): LastingAnswer {
    const { lasting, events } = this.parts
    const byChannel = this.#exchanged.get(member) ?? new Map<string, Exchanged>()
    this.#exchanged.set(member, byChannel)

    const keys: Key[] = []
    let differs = false
    for (const { channel, digest } of digests) {
      const registers = lasting.open(channel)
      if (registers === undefined) continue
      const exchanged = { ...byChannel.get(channel), digest }
      byChannel.set(channel, exchanged)

      const state = stateOf(member, exchanged, registers)
      if (exchanged.sentIn === state || digest === this.#digestOf(channel, registers)) continue
      exchanged.sentIn = state
      differs = true
      for (const [key] of registers.buckets.entries()) keys.push({ channel, key })
      if (exchanged.fetchedIn !== state) {
        events.emit({ type: 'sync-wanted', peer: member.peer, trigger: 'lasting values differ' })
      }
    }
    return { differs, groups: [], parts: inParts(keys, (key) => this.#itemsOf(key)) }
  }

  #itemsOf({ channel, key }: Key): LastingItem[] {
    const { lasting, memberlist } = this.parts
    const version = this.#chosen({ channel, key }, lasting.registers.get(channel)?.get(key) ?? [])
    if (version === undefined) return []

    const { entity } = version
    const feeds = memberlist.all().map(({ feed }) => feed)
    const isInFeed = feeds.some(
      (feed) =>
        feed.isActive && feed.entity === entity && isWrittenAs(version, feed.get(channel, key)),
    )
    const { value, time } = writtenOf(version)
    return isInFeed ? [] : [{ channel, key, entry: JSON.stringify({ entity, value, time }) }]
  }

  /** Such a node leaves the deletions out when it has too many. */
  #digestOf(channel: string, registers: Registers): number {
    const forgottenMs = this.parts.clock.wallMs() - rememberedMs
    let ofValues = 0
    let ofDeletions = 0
    let deletionCount = 0

    for (const [key, versions] of registers.buckets.entries()) {
      const version = this.#chosen({ channel, key }, versions)
      if (version?.kind === 'value') ofValues ^= version.hash
      if (version?.kind === 'deletion' && version.time >= forgottenMs) {
        ofDeletions ^= version.hash
        deletionCount += 1
      }
    }

    const hasDeletions = deletionCount < deletionsMax && registers.horizon < forgottenMs
    return (hasDeletions ? ofValues ^ ofDeletions : ofValues) >>> 0
  }

  /** Such a node has one version of a key. */
  #chosen({ channel, key }: Key, versions: readonly Version[]): Version | undefined {
    if (versions.length <= 1) return versions[0]

    const tied = versions.filter((version) => version.kind === 'value')
    return (
      this.parts.states.get(channel)?.refusals.choose(key, tied) ?? newestOf(latestReducer(), tied)
    )
  }
}

/** An exchange can have been cut off with its connection, so a new connection is a new state. */
const stateOf = ({ contact }: Member, { digest }: Exchanged, { buckets }: Registers): string =>
  `${digest} ${buckets.sum} ${contact.disconnectedAt}`
