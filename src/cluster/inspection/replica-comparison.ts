/**
 * Compares the feeds and the lasting values of this node with those of another, over several looks.
 * In a busy cluster they are never all equal at one moment. So a feed agrees once both nodes have
 * what either of them had at the first look.
 */
import type { Buckets } from '../../model/crdt/buckets.ts'
import { Differences } from '../../model/crdt/differences.ts'
import type { SyncResponse } from '../feed/messages.ts'
import type { DescribedMember } from '../membership/member.ts'
import type { Finding } from './findings.ts'
import type { Inspected } from './inspected.ts'

type Copy = SyncResponse['feeds'][number]

export class ReplicaComparison {
  /** The length that both copies of each feed must reach, until they have. */
  readonly #targets = new Map<string, number | 'reached'>()
  /** The groups of the hash tree, by channel, with its last change before the first look. */
  readonly #trees = new Map<string, { readonly groups: Differences; readonly mark: number }>()

  constructor(private readonly node: Pick<Inspected, 'memberlist' | 'lasting'>) {}

  /** Whether some group of lasting values has differed in all looks so far. */
  get differs(): boolean {
    return [...this.#trees.values()].some(({ groups }) => groups.open.length > 0)
  }

  /** Takes the header of a sync response, and returns what has not agreed yet. */
  take({ feeds, groups = [] }: SyncResponse): Finding[] {
    const servers = this.node.memberlist.servers()
    const theirs = new Map(feeds.map((feed) => [feed.peer, feed]))
    const findings = servers.flatMap(
      (server) => this.#takeCopy(server, theirs.get(server.peer)) ?? [],
    )

    const known = new Set(servers.map(({ peer }) => peer))
    const unknown = feeds.filter(({ peer, isActive }) => isActive && !known.has(peer))
    if (unknown.length > 0) findings.push({ kind: 'unknown-servers', count: unknown.length })

    for (const [channel, { buckets }] of this.node.lasting.registers) {
      // A response leaves out the channels that are equal.
      const theirSums = groups.find((each) => each.channel === channel)?.sums ?? buckets.groupSums
      if (!this.#takeTree(channel, buckets, theirSums)) {
        findings.push({ kind: 'lasting-values', channel })
      }
    }
    return findings
  }

  /** Returns whether writes in flight explain all differences. Those also change their group here. */
  #takeTree(channel: string, buckets: Buckets, theirSums: ArrayLike<number>): boolean {
    const { groups, mark } = this.#trees.get(channel) ?? {
      groups: new Differences(),
      mark: buckets.mark,
    }
    this.#trees.set(channel, { groups, mark })

    groups.take(buckets.groupSums, theirSums)
    return groups.open.every(
      (group) => buckets.groupMarks[group]! > mark && !groups.isSteady(group),
    )
  }

  #takeCopy(
    { peer, feed, description }: DescribedMember,
    copy: Copy | undefined,
  ): Finding | undefined {
    const { length = 0, isActive = false } = copy ?? {}
    const server = description.name
    const target = this.#targets.get(peer) ?? Math.max(length, feed.length)
    if (target === 'reached') return undefined
    if (feed.isActive !== isActive) {
      return { kind: isActive ? 'inactive-here' : 'inactive-there', server }
    }

    const isReached = !isActive || Math.min(length, feed.length) >= target
    this.#targets.set(peer, isReached ? 'reached' : target)
    if (isReached) return undefined

    const updates = Math.abs(feed.length - length)
    return { kind: length < feed.length ? 'behind-there' : 'behind-here', server, updates }
  }
}
