/**
 * Queues the replication messages that this node receives, until their updates can be applied.
 * There is a separate queue for each author, so one author's messages are applied in order without
 * delaying those of other authors.
 */
import type { EventSink, Work } from '../basics/event-queue.ts'
import type { Member } from '../membership/member.ts'

/**
 * The most messages that can be queued for one member. Further messages are dropped, and a later
 * sync fetches the changes that they contained. The application then misses the intermediate values
 * of each key, and sees only the last value.
 */
const maxPendingMessages = 64

interface MemberQueue {
  /** The messages queued behind the one that is being applied. */
  readonly pending: Work[]
  /** Callbacks to call when the queue has been drained. */
  readonly waiters: (() => void)[]
}

export class Inbox {
  /** The queue of each member that currently has a message being applied. */
  readonly #queues = new Map<Member, MemberQueue>()

  constructor(private readonly runner: Pick<EventSink<never>, 'run'>) {}

  /** Whether more messages from the member are queued behind the one that is being applied. */
  hasMore(member: Member): boolean {
    return (this.#queues.get(member)?.pending.length ?? 0) > 0
  }

  /**
   * Queues the work of applying one message. Returns false, and drops the work, if the member's
   * queue is full.
   */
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

  /** Resolves when every queue that exists at the time of the call has been drained. */
  whenIdle(): Promise<unknown> {
    const queues = [...this.#queues.values()]
    return Promise.all(
      queues.map(({ waiters }) => new Promise<void>((resolve) => waiters.push(resolve))),
    )
  }

  /**
   * Drops the queued messages that are not yet being applied, and resolves all pending `whenIdle`
   * promises.
   */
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
