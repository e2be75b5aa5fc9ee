/**
 * The limit of entries. Each node keeps it by refusing new keys of its own, so that no lamp is
 * lost. Others ignore a node only if that fails, because it has a higher limit or is of release
 * 0.2.
 *
 * Lasting values outlive the feeds of their authors, so the limit also holds for the number of keys.
 */
import type { ClusterState } from '../../model/cluster-state.ts'
import { LampfieldError } from '../../model/error.ts'
import { isDeadOrLeft } from '../membership/liveness/health.ts'
import type { Member } from '../membership/member.ts'
import type { Memberlist } from '../membership/memberlist.ts'
import type { LastingValues } from './lasting/lasting-values.ts'

/** From this part of the limit on, a server that has its share cannot add keys. */
export const fullRatio = 0.9

/**
 * Servers below their share still add keys then, and so do both sides of a partition. Either stays
 * below this multiple of the limit.
 */
const overdraftFactor = 2

export interface EntryLimitDependencies {
  readonly memberlist: Memberlist
  readonly states: ReadonlyMap<string, ClusterState>
  readonly lasting: Pick<LastingValues, 'registers' | 'valueOf'>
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

  /** Whether all can add keys, even if dead members return. It is quicker than `fullMembers`. */
  get isFarFromFull(): boolean {
    return totalEntriesOf(this.deps.memberlist.all()) < fullRatio * this.maxEntries
  }

  /** The live members that cannot add keys. */
  fullMembers(): Member[] {
    const stored = this.deps.memberlist.live().filter(({ feed }) => !feed.isIgnored)
    const fullThreshold = fullRatio * this.maxEntries
    if (totalEntriesOf(stored) < fullThreshold) return []

    return stored.filter(({ feed }) => feed.entryCount >= fullThreshold / stored.length)
  }

  /**
   * The channels that cannot get new lasting keys. One below its share still can, so that a large
   * phone book does not keep a new mailbox dark.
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

  /** Whether a member has too many entries to be stored beside the others. The largest give way. */
  isTooLarge(member: Member): boolean {
    const { entryCount } = member.feed
    if (entryCount > this.maxEntries) return true

    const isStored = (other: Member): boolean => !other.feed.isIgnored && !isDeadOrLeft(other)
    const smallerMembers = this.deps.memberlist
      .others()
      .filter((other) => other !== member && isStored(other) && other.feed.entryCount <= entryCount)
    return entryCount + totalEntriesOf(smallerMembers) > overdraftFactor * this.maxEntries
  }

  /**
   * Throws `limit-reached` unless this node can add an entry. A lasting key that another node has
   * set is not new to the cluster.
   */
  assertCapacity(key: string, { isNewToCluster }: { readonly isNewToCluster: boolean }): void {
    const { self } = this.deps.memberlist
    if (!this.fullMembers().includes(self)) return
    if (!isNewToCluster && self.feed.entryCount < this.maxEntries) return

    this.#refuse(key)
  }

  /** Throws `limit-reached` unless this lasting key has a value, or can get one. */
  assertLastingCapacity(channel: string, key: string): void {
    if (!this.fullChannels().includes(channel)) return
    if (this.deps.lasting.valueOf(channel, key) === undefined) this.#refuse(key)
  }

  #refuse(key: string): never {
    this.#firstRefusedKey ??= key
    const message = `this server cannot add ${key}: the cluster has too many entries (entries_max)`
    throw new LampfieldError('limit-reached', message)
  }
}

const totalEntriesOf = (members: readonly Member[]): number =>
  members.reduce((sum, { feed }) => sum + feed.entryCount, 0)
