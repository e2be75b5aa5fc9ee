/**
 * Decides whether a sync runs a Merkle diff when the two nodes' checksums of a channel differ. A
 * _sample_ is one comparison of this node's group checksums with a neighbour's.
 *
 * Writes that are still in flight also make checksums differ. A diff would send those writes again,
 * in both directions and along with all other values in the same buckets, just when the link is
 * busiest. While the membership is stable, a routine sync (a periodic one, for example) therefore
 * runs a diff only if some differing group meets one of these conditions:
 *
 * - The group has not changed on this node recently.
 * - The XOR of the two nodes' checksums of the group was the same in most samples, and at least
 *   twice.
 * - The group has differed in `maxSamples` samples in a row. Heavy write traffic can hide a real
 *   difference from the first two tests.
 *
 * The diff then covers every differing group of the channel, because `MerkleTree.delta` assumes
 * that the omitted groups are equal.
 */
import { ChecksumDifferences } from '../../model/crdt/checksum-differences.ts'
import type { Clock } from '../../clock.ts'
import type { Member } from '../../membership/member.ts'
import type { Memberlist } from '../../membership/memberlist.ts'
import type { SyncTrigger } from '../events.ts'
import type { LastingValues } from '../lasting/lasting-values.ts'
import type { GroupChecksums } from './lasting-exchange.ts'

/**
 * The minimum time between two samples. If samples were closer, the same writes in flight could
 * make both of them differ.
 */
const minSampleIntervalMs = 3000

/**
 * If a checksum differs in this many samples in a row, the difference is treated as real, and no
 * longer blamed on writes in flight. With one sample per periodic sync, that takes a minute at the
 * default heartbeat interval.
 */
const maxSamples = 12

const routineTriggers = new Set<SyncTrigger>(['periodic', 'gap', 'late heartbeat', 'clocks differ'])

/**
 * Whether a sync with this trigger is part of normal operation. No caller is waiting for the values
 * of such a sync, so it may postpone the expensive Merkle diff.
 */
export const isRoutine = (trigger: SyncTrigger): boolean => routineTriggers.has(trigger)

/**
 * A difference between this node's and one neighbour's checksums of one channel. The Merkle diff
 * that would repair it has been postponed, because writes in flight may be the only cause.
 */
interface PostponedDifference {
  readonly differences: ChecksumDifferences
  sampleCount: number
  nextSampleAt: number
}

/** The change counter of each Merkle tree at one moment, by channel name. */
type ChangeNumbers = ReadonlyMap<string, number>

export class MerkleDiffPolicy {
  /** By neighbour and then by channel. The neighbour that has waited longest comes first. */
  readonly #postponed = new Map<Member, ReadonlyMap<string, PostponedDifference>>()
  /**
   * For each neighbour, a hash of this node's set of live members, recorded at the end of the last
   * sync with that neighbour. If the current hash differs, the membership has changed since that
   * sync.
   */
  readonly #viewDigests = new WeakMap<Member, number>()
  /**
   * The change counter of each Merkle tree, as read before each of the last two periodic syncs. A
   * change made after the `older` reading counts as recent, and may still be on its way to other
   * nodes.
   */
  #changeNumbers: { readonly older: ChangeNumbers; readonly newer: ChangeNumbers } = {
    older: new Map(),
    newer: new Map(),
  }

  constructor(
    private readonly memberlist: Memberlist,
    private readonly lasting: LastingValues,
    private readonly clock: Clock,
  ) {}

  /** The live neighbour whose Merkle diff has been postponed the longest. */
  get oldestPostponed(): Member | undefined {
    return [...this.#postponed.keys()].find(({ status }) => status === 'alive')
  }

  /**
   * Records the change counters of the Merkle trees, so that later syncs can tell recent writes
   * from old ones. Call it before each periodic sync.
   */
  beginPeriod(): void {
    const changeNumbers = new Map<string, number>()
    for (const [channel, { merkleTree }] of this.lasting.registers) {
      changeNumbers.set(channel, merkleTree.lastChangeNumber)
    }
    this.#changeNumbers = { older: this.#changeNumbers.newer, newer: changeNumbers }

    for (const member of this.#postponed.keys()) {
      if (!member.isConnected) this.#postponed.delete(member)
    }
  }

  onSynced(member: Member): void {
    this.#viewDigests.set(member, this.memberlist.viewDigest)
  }

  /**
   * Records a failed sync. Unless the failed sync was routine, its Merkle diff is still needed, so
   * the next sync with that peer must not postpone the diff.
   */
  onFailed(peer: string, trigger: SyncTrigger): void {
    const member = this.memberlist.find(peer)
    if (member !== undefined && !isRoutine(trigger)) this.#viewDigests.delete(member)
  }

  /**
   * Given the channels whose checksums differ in a sync response, returns those whose Merkle diff
   * must run now rather than in a later sync.
   */
  selectChannelsToDiff(
    member: Member,
    trigger: SyncTrigger,
    differing: GroupChecksums,
  ): GroupChecksums {
    // Never postpone the Merkle diff after a membership change. A join or a healed partition
    // anywhere in the cluster can bring in values whose authors are gone, and gossip does not
    // deliver such values.
    const isMembershipStable =
      member.sync.stage === 'joined' && this.#viewDigests.get(member) === this.memberlist.viewDigest
    if (!isMembershipStable || !isRoutine(trigger)) {
      this.#postponed.delete(member)
      return differing
    }

    const selected: GroupChecksums[number][] = []
    const postponed = new Map<string, PostponedDifference>()
    for (const remote of differing) {
      const postponedDiff = this.#postponed.get(member)?.get(remote.channel) ?? {
        differences: new ChecksumDifferences(),
        sampleCount: 0,
        nextSampleAt: this.clock.now(),
      }
      if (this.#sampleDifference(postponedDiff, remote) === 'real') selected.push(remote)
      else if (postponedDiff.differences.differingIndexes.length > 0) {
        postponed.set(remote.channel, postponedDiff)
      }
    }

    if (postponed.size > 0) this.#postponed.set(member, postponed)
    else this.#postponed.delete(member)
    return selected
  }

  #sampleDifference(
    postponedDiff: PostponedDifference,
    { channel, sums }: GroupChecksums[number],
  ): 'real' | 'in-flight' {
    const merkleTree = this.lasting.registers.get(channel)?.merkleTree
    if (merkleTree === undefined) return 'real'

    const settledChangeNumber = this.#changeNumbers.older.get(channel) ?? 0
    const differsWithoutRecentChange = merkleTree.groupChecksums.some(
      (checksum, group) =>
        checksum !== sums[group] && merkleTree.groupChangeNumbers[group]! <= settledChangeNumber,
    )
    if (differsWithoutRecentChange) return 'real'

    const now = this.clock.now()
    if (now < postponedDiff.nextSampleAt) return 'in-flight'

    const { differences } = postponedDiff
    differences.addSample(merkleTree.groupChecksums, sums)
    postponedDiff.sampleCount += 1
    postponedDiff.nextSampleAt = now + minSampleIntervalMs

    const isOverdue = postponedDiff.sampleCount >= maxSamples
    return differences.differingIndexes.some((group) => isOverdue || differences.isSteady(group))
      ? 'real'
      : 'in-flight'
  }
}
