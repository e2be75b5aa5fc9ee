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
import { Differences } from '../../../model/crdt/differences.ts'
import type { Clock } from '../../environment.ts'
import type { Member } from '../../membership/member.ts'
import type { Memberlist } from '../../membership/memberlist.ts'
import type { Trigger } from '../events.ts'
import type { LastingValues } from '../lasting/lasting-values.ts'
import type { Groups } from './lasting-exchange.ts'

/** Two looks are at least this far apart, or both could see the same writes in flight. */
const lookIntervalMs = 3000

/** With a look in each periodic sync, this is a minute. */
const looksMax = 12

const routineTriggers = new Set<Trigger>(['periodic', 'gap', 'late heartbeat', 'clocks differ'])

/** Whether such a sync is part of normal operation, and no caller waits for its lasting values. */
export const isRoutine = (trigger: Trigger): boolean => routineTriggers.has(trigger)

/** A difference with one neighbour in one channel, into which no sync has descended yet. */
interface Postponed {
  readonly groups: Differences
  lookCount: number
  nextLookAt: number
}

/** The number of the last change in the hash tree, by channel. */
type Marks = ReadonlyMap<string, number>

export class Descent {
  /** By neighbour, the oldest first, and then by channel. */
  readonly #postponed = new Map<Member, ReadonlyMap<string, Postponed>>()
  /** This node's view of the live members after its last sync with each neighbour. */
  readonly #views = new WeakMap<Member, number>()
  /** When the last two periods began. A change after the older mark can still be in flight. */
  #marks: { readonly older: Marks; readonly newer: Marks } = { older: new Map(), newer: new Map() }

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
    const marks = new Map<string, number>()
    for (const [channel, { buckets }] of this.lasting.registers) marks.set(channel, buckets.mark)
    this.#marks = { older: this.#marks.newer, newer: marks }

    for (const member of this.#postponed.keys()) {
      if (!member.isConnected) this.#postponed.delete(member)
    }
  }

  onSynced(member: Member): void {
    this.#views.set(member, this.memberlist.view)
  }

  /** Unless the failed sync was routine, the next one descends at once in its place. */
  onFailed(peer: string, trigger: Trigger): void {
    const member = this.memberlist.find(peer)
    if (member !== undefined && !isRoutine(trigger)) this.#views.delete(member)
  }

  /** Takes the channels that differ in a response, and returns those to descend into now. */
  choose(member: Member, trigger: Trigger, differing: Groups): Groups {
    // A join or a healed partition brings values that are in no feed, also through a relay.
    const isStable =
      member.sync.stage === 'joined' && this.#views.get(member) === this.memberlist.view
    if (!isStable || !isRoutine(trigger)) {
      this.#postponed.delete(member)
      return differing
    }

    const chosen: Groups[number][] = []
    const postponed = new Map<string, Postponed>()
    for (const theirs of differing) {
      const difference = this.#postponed.get(member)?.get(theirs.channel) ?? {
        groups: new Differences(),
        lookCount: 0,
        nextLookAt: this.clock.now(),
      }
      if (this.#takeLook(difference, theirs) === 'real') chosen.push(theirs)
      else if (difference.groups.open.length > 0) postponed.set(theirs.channel, difference)
    }

    if (postponed.size > 0) this.#postponed.set(member, postponed)
    else this.#postponed.delete(member)
    return chosen
  }

  #takeLook(difference: Postponed, { channel, sums }: Groups[number]): 'real' | 'in-flight' {
    const buckets = this.lasting.registers.get(channel)?.buckets
    if (buckets === undefined) return 'real'

    const mark = this.#marks.older.get(channel) ?? 0
    const differsAtRest = buckets.groupSums.some(
      (sum, group) => sum !== sums[group] && buckets.groupMarks[group]! <= mark,
    )
    if (differsAtRest) return 'real'

    const now = this.clock.now()
    if (now < difference.nextLookAt) return 'in-flight'

    const { groups } = difference
    groups.take(buckets.groupSums, sums)
    difference.lookCount += 1
    difference.nextLookAt = now + lookIntervalMs

    const isOverdue = difference.lookCount >= looksMax
    return groups.open.some((group) => isOverdue || groups.isSteady(group)) ? 'real' : 'in-flight'
  }
}
