/**
 * A node that leaves for good may be the last one with a lasting value. So it waits until its
 * neighbours have all of them, and its goodbye.
 */
import { pause, type Clock } from '../environment.ts'
import type { OwnFeed } from '../feed/feed.ts'
import type { Member } from '../membership/member.ts'
import type { Memberlist } from '../membership/memberlist.ts'
import type { AntiEntropy } from './anti-entropy.ts'

/**
 * A neighbour that sees a difference in a sync request fetches what it lacks. It gets this time
 * before the next request.
 */
const pauseMs = 50

/**
 * Resolves when each neighbour has the feed and the lasting values of this node and has heard
 * `sayGoodbye`, or after `maxMs`.
 */
export async function handOver(
  own: OwnFeed,
  memberlist: Pick<Memberlist, 'connections'>,
  antiEntropy: Pick<AntiEntropy, 'sync'>,
  clock: Clock,
  maxMs: number,
  sayGoodbye: () => void,
): Promise<void> {
  const over = new AbortController()
  const handTo = async (member: Member): Promise<void> => {
    while (!over.signal.aborted && member.isConnected && member.status === 'alive') {
      const response = await antiEntropy.sync(member.peer).catch(() => undefined)
      const { length = 0 } = response?.feeds.find(({ peer }) => peer === own.peer) ?? {}
      // Nodes before 0.4 do not say whether their lasting values differ.
      if (!own.hasChanges && length >= own.length && response?.differs !== 1) return
      await pause(clock, pauseMs)
    }
  }
  const timeUp = pause(clock, maxMs, over.signal).then(() => over.abort())
  await Promise.race([Promise.all(memberlist.connections().map(handTo)), timeUp])
  sayGoodbye()
  // A published goodbye can get lost, and the node would then be missed as dead. A sync request
  // repeats it.
  if (!over.signal.aborted)
    await Promise.race([
      Promise.allSettled(memberlist.connections().map(({ peer }) => antiEntropy.sync(peer))),
      timeUp,
    ])
  over.abort()
}
