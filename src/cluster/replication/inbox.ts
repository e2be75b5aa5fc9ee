/**
 * The messages of other nodes that wait to be applied. Those of one member are applied in their
 * order, and do not hold up those of another.
 */
import type { EventSink, Work } from '../event-queue.ts'
import type { Member } from '../membership/member.ts'

/**
 * Further messages of a member are dropped. A sync then fetches their updates, and reports only the
 * last value of each key.
 */
const maxPendingMessages = 64

interface MemberQueue {
  /** The work that follows the one under way. */
  readonly pending: Work[]
  /** Called when all work is done. */
  readonly waiters: (() => void)[]
}

export class Inbox {
  /** The queue of each member that has work under way. */
  readonly #queues = new Map<Member, MemberQueue>()

  constructor(private readonly runner: Pick<EventSink<never>, 'run'>) {}

  /** Whether more messages of the member follow the one that is being applied. */
  hasMore(member: Member): boolean {
    return (this.#queues.get(member)?.pending.length ?? 0) > 0
  }

  /** Returns false if too many messages of the member wait already. */
  add(member: Member, work: Work): boolean {
    const existingQueue = this.#queues.get(member)
    if (existingQueue !== undefined) {
      const hasRoom = existingQueue.pending.length < maxPendingMessages
      if (hasRoom) existingQueue.pending.push(work)
      return hasRoom
    }

    const queue: MemberQueue = { pending: [], waiters: [] }
    this.#queues.set(member, queue)
    this.runner.run(this.#processQueue(member, work, queue))
    return true
  }

  /** Resolves when no member that has work now has any left. */
  whenIdle(): Promise<unknown> {
    const queues = [...this.#queues.values()]
    return Promise.all(
      queues.map(({ waiters }) => new Promise<void>((resolve) => waiters.push(resolve))),
    )
  }

  /** Drops what has not begun, and ends all waits. */
  clear(): void {
    for (const { pending, waiters } of this.#queues.values()) {
      pending.length = 0
      for (const resolve of waiters) resolve()
    }
    this.#queues.clear()
  }

  *#processQueue(member: Member, first: Work, { pending, waiters }: MemberQueue): Work {
    try {
      for (let work: Work | undefined = first; work !== undefined; work = pending.shift()) {
        yield* work
      }
    } finally {
      this.#queues.delete(member)
      for (const resolve of waiters) resolve()
    }
  }
}
