/** The messages of other nodes that wait to be applied. Those of one member are applied in their order, and do not hold up those of another. */
import { runInSteps, type Clock, type Work } from '../environment.ts'
import type { Member } from '../membership/member.ts'

/** Further messages of a member are dropped. A sync then fetches their updates, and reports only the last value of each key. */
const waitingMax = 64

export class Inbox {
  /** For each member with work under way: the work that follows. */
  readonly #waiting = new Map<Member, Work[]>()

  constructor(readonly clock: Clock) {}

  /** Whether more messages of the member follow the one that is being applied. */
  hasMore(member: Member): boolean {
    return (this.#waiting.get(member)?.length ?? 0) > 0
  }

  /** Takes the work on a message. It is done when the call returns, if it is short and none waits. */
  add(member: Member, work: Work): void {
    const waiting = this.#waiting.get(member)
    if (waiting === undefined) runInSteps(this.clock, this.#workOff(member, [work]))
    else if (waiting.length < waitingMax) waiting.push(work)
  }

  /** Drops what has not begun. */
  clear(): void {
    for (const waiting of this.#waiting.values()) waiting.length = 0
  }

  *#workOff(member: Member, waiting: Work[]): Work {
    this.#waiting.set(member, waiting)
    try {
      while (waiting.length > 0) yield* waiting.shift()!
    } finally {
      this.#waiting.delete(member)
    }
  }
}
