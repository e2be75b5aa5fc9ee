/**
 * Enforces the `entries_max` setting, which limits how many entries the whole cluster holds.
 *
 * When the cluster is nearly full, each node that has used up its equal share of the limit refuses
 * new keys from its own application, so that no existing entry is lost. A member that is configured
 * with a higher limit may keep adding keys. As a last resort, the other nodes
 * then ignore all of that member's entries.
 *
 * Lasting values whose author has restarted or gone belong to no server's share. The limit therefore
 * also applies to the total number of keys in the cluster state.
 */
import type { ClusterState } from '../model/cluster-state.ts'
import { LampfieldError } from '../model/error.ts'
import { isDeadOrLeft } from '../membership/liveness/health.ts'
import type { Member } from '../membership/member.ts'
import type { Memberlist } from '../membership/memberlist.ts'
import type { LastingValues } from './lasting/lasting-values.ts'
import type { Wording } from '../model/wording.ts'

/**
 * Once the cluster holds this fraction of the entry limit, servers that have used up their equal
 * share of that fraction can no longer add keys.
 */
export const fullRatio = 0.9

/**
 * When the other members together publish more than this multiple of the entry limit, this node
 * ignores the largest members. The factor leaves room for a healthy cluster, which can exceed the
 * limit in two ways: servers below their share may still add keys, and each side of a network
 * partition may fill up separately.
 */
const overdraftFactor = 2

export interface EntryLimitDependencies {
  readonly memberlist: Memberlist
  readonly states: ReadonlyMap<string, ClusterState>
  readonly lasting: Pick<LastingValues, 'registers' | 'valueOf'>
  readonly wording: Pick<Wording, 'entriesMax'>
}

export class EntryLimit {
  #firstRefusedKey: string | undefined

  constructor(
    private readonly deps: EntryLimitDependencies,
    readonly maxEntries: number,
  ) {}

  get firstRefusedKey(): string | undefined {
    return this.#firstRefusedKey
  }

  /**
   * Whether the cluster holds less than `fullRatio` of its entry limit, even counting the entries
   * of dead members. This cheap test lets most writes skip the exact check in `fullMembers`.
   */
  get isFarFromFull(): boolean {
    return totalEntriesOf(this.deps.memberlist.all()) < fullRatio * this.maxEntries
  }

  /**
   * Returns the live members that cannot add keys, because the cluster has reached `fullRatio` of
   * its entry limit and those members have used up their equal share of that amount.
   */
  fullMembers(): Member[] {
    const storedMembers = this.deps.memberlist.live().filter(({ feed }) => !feed.isIgnored)
    const fullThreshold = fullRatio * this.maxEntries
    if (totalEntriesOf(storedMembers) < fullThreshold) return []

    return storedMembers.filter(
      ({ feed }) => feed.entryCount >= fullThreshold / storedMembers.length,
    )
  }

  /**
   * Returns the channels that accept no new lasting keys, because the cluster has reached its entry
   * limit. A channel below its equal share of the limit is exempt, so that a large phone book, for
   * example, does not block a new mailbox.
   */
  fullChannels(): string[] {
    const { states, lasting } = this.deps
    let keyCount = 0
    for (const { size } of states.values()) keyCount += size
    if (keyCount < this.maxEntries) return []

    const share = this.maxEntries / states.size
    return [...states.keys()].filter(
      (name) => (lasting.registers.get(name)?.valueCount ?? 0) >= share,
    )
  }

  /**
   * Whether a member publishes so many entries that this node must ignore the member. There are two
   * cases:
   *
   * - The member alone exceeds the entry limit.
   * - The member and all smaller members together exceed `overdraftFactor` times the limit. The
   *   largest members are therefore ignored first.
   */
  isTooLarge(member: Member): boolean {
    const { memberlist } = this.deps
    const { entryCount } = member.feed
    const maxTotal = overdraftFactor * this.maxEntries
    if (entryCount > this.maxEntries) return true
    // This is called for every message, and most members are too small to need the exact sum.
    if (entryCount * memberlist.size <= maxTotal) return false

    const isStored = (other: Member): boolean => !other.feed.isIgnored && !isDeadOrLeft(other)
    const smallerMembers = memberlist
      .others()
      .filter((other) => other !== member && isStored(other) && other.feed.entryCount <= entryCount)
    return entryCount + totalEntriesOf(smallerMembers) > maxTotal
  }

  /**
   * Throws `limit-reached` if the cluster is nearly full and this node has used up its share of the
   * entry limit. A write that replaces another node's lasting value adds no key to the cluster, so
   * it may exceed that share.
   */
  assertCapacity(key: string, { isNewToCluster }: { readonly isNewToCluster: boolean }): void {
    const { self } = this.deps.memberlist
    if (!this.fullMembers().includes(self)) return
    if (!isNewToCluster && self.feed.entryCount < this.maxEntries) return

    this.#refuse(key)
  }

  /**
   * Throws `limit-reached` if the cluster is full, and a write would add a new lasting key to a
   * channel that has used up its share of the entry limit.
   */
  assertLastingCapacity(channel: string, key: string): void {
    if (!this.fullChannels().includes(channel)) return
    if (this.deps.lasting.valueOf(channel, key) === undefined) this.#refuse(key)
  }

  #refuse(key: string): never {
    this.#firstRefusedKey ??= key
    const message = `this server cannot add ${key}: the cluster has too many entries (${this.deps.wording.entriesMax})`
    throw new LampfieldError('limit-reached', message)
  }
}

const totalEntriesOf = (members: readonly Member[]): number =>
  members.reduce((sum, { feed }) => sum + feed.entryCount, 0)
