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
const waitingMax = 64

interface Queue {
  /** The work that follows the one under way. */
  readonly works: Work[]
  /** Called when all work is done. */
  readonly waiters: (() => void)[]
}

export class Inbox {
  /** The queue of each member that has work under way. */
  readonly #queues = new Map<Member, Queue>()

  constructor(private readonly runner: Pick<EventSink<never>, 'run'>) {}

  /** Whether more messages of the member follow the one that is being applied. */
  hasMore(member: Member): boolean {
    return (this.#queues.get(member)?.works.length ?? 0) > 0
  }

  /** Returns false if too many messages of the member wait already. */
  add(member: Member, work: Work): boolean {
    const busy = this.#queues.get(member)
    if (busy !== undefined) {
      const hasRoom = busy.works.length < waitingMax
      if (hasRoom) busy.works.push(work)
      return hasRoom
    }

    const queue: Queue = { works: [], waiters: [] }
    this.#queues.set(member, queue)
    this.runner.run(this.#workOff(member, work, queue))
    return true
  }

  /** Resolves when no member that has work now has any left. */
  done(): Promise<unknown> {
    const queues = [...this.#queues.values()]
    return Promise.all(queues.map(({ waiters }) => new Promise<void>((done) => waiters.push(done))))
  }

  /** Drops what has not begun, and ends all waits. */
  clear(): void {
    for (const { works, waiters } of this.#queues.values()) {
      works.length = 0
      for (const done of waiters) done()
    }
    this.#queues.clear()
  }

  *#workOff(member: Member, first: Work, { works, waiters }: Queue): Work {
    try {
      for (let work: Work | undefined = first; work !== undefined; work = works.shift()) yield* work
    } finally {
      this.#queues.delete(member)
      for (const done of waiters) done()
    }
  }
}
