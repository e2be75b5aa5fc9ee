/**
 * The messages of other nodes that wait to be applied. Those of one member are applied in their
 * order, and do not hold up those of another.
 */
import { runInSteps, type Clock, type Work } from '../environment.ts'
import type { Member } from '../membership/member.ts'

/**
 * Further messages of a member are dropped. A sync then fetches their updates, and reports only the
 * last value of each key.
 */
const waitingMax = 64

export class Inbox {
  /** For each member with work under way: the work that follows, and what waits for its end. */
  readonly #waiting = new Map<Member, { readonly works: Work[]; readonly onDone: (() => void)[] }>()

  constructor(readonly clock: Clock) {}

  /** Whether more messages of the member follow the one that is being applied. */
  hasMore(member: Member): boolean {
    return (this.#waiting.get(member)?.works.length ?? 0) > 0
  }

  /**
   * Takes the work on a message. It is done when the call returns, if it is short and none waits.
   */
  add(member: Member, work: Work): void {
    const waiting = this.#waiting.get(member)?.works
    if (waiting === undefined) runInSteps(this.clock, this.#workOff(member, [work]))
    else if (waiting.length < waitingMax) waiting.push(work)
  }

  /** Resolves when no member that has work now has any left. */
  done(): Promise<unknown> {
    return Promise.all(
      [...this.#waiting.values()].map(
        ({ onDone }) => new Promise<void>((resolve) => onDone.push(resolve)),
      ),
    )
  }

  /** Drops what has not begun. */
  clear(): void {
    for (const { works } of this.#waiting.values()) works.length = 0
  }

  *#workOff(member: Member, works: Work[]): Work {
    const onDone: (() => void)[] = []
    this.#waiting.set(member, { works, onDone })
    try {
      while (works.length > 0) yield* works.shift()!
    } finally {
      this.#waiting.delete(member)
      for (const resolve of onDone) resolve()
    }
  }
}
