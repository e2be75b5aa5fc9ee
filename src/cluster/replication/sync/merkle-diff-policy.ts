/**
 * Decides whether a sync descends the hash tree of a channel whose checksums differ. Writes in
 * flight make them differ too. A descent would send those again, with all other values of their
 * buckets and in both directions, just when the link is busiest.
 *
 * So a routine sync descends only if writes in flight do not explain the difference of some group:
 *
 * - The group has not changed on this node lately.
 * - Or it has differed in the same way over several looks, as in a check.
 * - Or it has never been equal in `looksMax` looks. Heavy writes can hide a real difference.
 *
 * It then descends into all groups that differ, since `Buckets.delta` takes the others for equal.
 */
import { ChecksumDifferences } from '../../../model/crdt/checksum-differences.ts'
import type { Clock } from '../../environment.ts'
import type { Member } from '../../membership/member.ts'
import type { Memberlist } from '../../membership/memberlist.ts'
import type { SyncTrigger } from '../events.ts'
import type { LastingValues } from '../lasting/lasting-values.ts'
import type { GroupChecksums } from './lasting-exchange.ts'

/** Two looks are at least this far apart, or both could see the same writes in flight. */
const minSampleIntervalMs = 3000

/** With a look in each periodic sync, this is a minute. */
const maxSamples = 12

const routineTriggers = new Set<SyncTrigger>(['periodic', 'gap', 'late heartbeat', 'clocks differ'])

/** Whether such a sync is part of normal operation, and no caller waits for its lasting values. */
export const isRoutine = (trigger: SyncTrigger): boolean => routineTriggers.has(trigger)

/** A difference with one neighbour in one channel, into which no sync has descended yet. */
interface PostponedDifference {
  readonly groups: ChecksumDifferences
  sampleCount: number
  nextSampleAt: number
}

/** The number of the last change in the hash tree, by channel. */
type ChangeNumbers = ReadonlyMap<string, number>

export class MerkleDiffPolicy {
  /** By neighbour, the oldest first, and then by channel. */
  readonly #postponed = new Map<Member, ReadonlyMap<string, PostponedDifference>>()
  /** This node's view of the live members after its last sync with each neighbour. */
  readonly #viewDigests = new WeakMap<Member, number>()
  /** When the last two periods began. A change after the older mark can still be in flight. */
  #changeNumbers: { readonly older: ChangeNumbers; readonly newer: ChangeNumbers } = {
    older: new Map(),
    newer: new Map(),
  }

  constructor(
    private readonly memberlist: Memberlist,
    private readonly lasting: LastingValues,
    private readonly clock: Clock,
  ) {}

  /** The neighbour whose difference has been postponed for the longest time. */
  get oldestPostponed(): Member | undefined {
    return [...this.#postponed.keys()].find(({ status }) => status === 'alive')
  }

  /** Call it before each periodic sync. */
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

  /** Unless the failed sync was routine, the next one descends at once in its place. */
  onFailed(peer: string, trigger: SyncTrigger): void {
    const member = this.memberlist.find(peer)
    if (member !== undefined && !isRoutine(trigger)) this.#viewDigests.delete(member)
  }

  /** Takes the channels that differ in a response, and returns those to descend into now. */
  selectChannelsToDiff(
    member: Member,
    trigger: SyncTrigger,
    differing: GroupChecksums,
  ): GroupChecksums {
    // A join or a healed partition brings values that are in no feed, also through a relay.
    const isStable =
      member.sync.stage === 'joined' && this.#viewDigests.get(member) === this.memberlist.viewDigest
    if (!isStable || !isRoutine(trigger)) {
      this.#postponed.delete(member)
      return differing
    }

    const selected: GroupChecksums[number][] = []
    const postponed = new Map<string, PostponedDifference>()
    for (const remote of differing) {
      const difference = this.#postponed.get(member)?.get(remote.channel) ?? {
        groups: new ChecksumDifferences(),
        sampleCount: 0,
        nextSampleAt: this.clock.now(),
      }
      if (this.#sampleDifference(difference, remote) === 'real') selected.push(remote)
      else if (difference.groups.differingIndexes.length > 0) {
        postponed.set(remote.channel, difference)
      }
    }

    if (postponed.size > 0) this.#postponed.set(member, postponed)
    else this.#postponed.delete(member)
    return selected
  }

  #sampleDifference(
    difference: PostponedDifference,
    { channel, sums }: GroupChecksums[number],
  ): 'real' | 'in-flight' {
    const merkleTree = this.lasting.registers.get(channel)?.merkleTree
    if (merkleTree === undefined) return 'real'

    const settledChangeNumber = this.#changeNumbers.older.get(channel) ?? 0
    const differsAtRest = merkleTree.groupChecksums.some(
      (checksum, group) =>
        checksum !== sums[group] && merkleTree.groupChangeNumbers[group]! <= settledChangeNumber,
    )
    if (differsAtRest) return 'real'

    const now = this.clock.now()
    if (now < difference.nextSampleAt) return 'in-flight'

    const { groups } = difference
    groups.addSample(merkleTree.groupChecksums, sums)
    difference.sampleCount += 1
    difference.nextSampleAt = now + minSampleIntervalMs

    const isOverdue = difference.sampleCount >= maxSamples
    return groups.differingIndexes.some((group) => isOverdue || groups.isSteady(group))
      ? 'real'
      : 'in-flight'
  }
}
