/**
 * A node that leaves for good may be the last one with a lasting value. So it waits until its
 * neighbours have all of them, and then until they have its goodbye.
 */
import { pause, type Clock } from '../../environment.ts'
import type { Member } from '../../membership/member.ts'
import type { Memberlist } from '../../membership/memberlist.ts'
import { lengthIn, type SyncClient } from './client.ts'

/**
 * A neighbour that sees a difference in a request fetches what it lacks. It gets so long for it.
 */
const pauseMs = 50

export interface HandOverParts {
  readonly memberlist: Memberlist
  readonly client: Pick<SyncClient, 'sync'>
  readonly clock: Clock
}

/** Both steps together take at most `maxMs`. */
export class HandOver {
  readonly #parts: HandOverParts
  readonly #over = new AbortController()
  readonly #timeUp: Promise<void>

  constructor(parts: HandOverParts, maxMs: number) {
    this.#parts = parts
    this.#timeUp = pause(parts.clock, maxMs, this.#over.signal).then(() => this.#over.abort())
  }

  /** Resolves when each neighbour has the feed and the lasting values of this node. */
  async passOnValues(): Promise<void> {
    const transfers = this.#parts.memberlist.neighbours().map((member) => this.#passOnTo(member))
    await Promise.race([Promise.all(transfers), this.#timeUp])
  }

  /** A published goodbye can get lost, and the node would be missed as dead. A sync repeats it. */
  async repeatGoodbye(): Promise<void> {
    const { memberlist, client } = this.#parts
    if (this.#over.signal.aborted) return

    const syncs = memberlist.neighbours().map(({ peer }) => client.sync(peer, 'hand-over'))
    await Promise.race([Promise.all(syncs), this.#timeUp])
    this.#over.abort()
  }

  async #passOnTo(member: Member): Promise<void> {
    const { memberlist, client, clock } = this.#parts
    const own = memberlist.self.feed

    while (!this.#over.signal.aborted && member.isConnected && member.status === 'alive') {
      const result = await client.sync(member.peer, 'hand-over')
      if (result.kind === 'completed') {
        const hasFeed = !own.hasChanges && lengthIn(result.header, own.peer) >= own.length
        if (hasFeed && result.header.differs !== true) return
      }
      await pause(clock, pauseMs, this.#over.signal)
    }
  }
}
