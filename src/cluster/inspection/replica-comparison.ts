/**
 * Compares the feeds and the lasting values of this node with those of another, over several looks.
 * In a busy cluster they are never all equal at one moment. So a feed agrees once both nodes have
 * what either of them had at the first look.
 */
import type { MerkleTree } from '../../model/crdt/merkle-tree.ts'
import { ChecksumDifferences } from '../../model/crdt/checksum-differences.ts'
import type { SyncResponse } from '../feed/messages.ts'
import type { DescribedMember } from '../membership/member.ts'
import type { Finding } from './findings.ts'
import type { InspectedNode } from './inspected.ts'

type RemoteFeedState = SyncResponse['feeds'][number]

export class ReplicaComparison {
  /** The length that both copies of each feed must reach, until they have. */
  readonly #targetLengths = new Map<string, number | 'reached'>()
  /** The groups of the hash tree, by channel, with its last change before the first look. */
  readonly #treeDifferences = new Map<
    string,
    { readonly groups: ChecksumDifferences; readonly initialChangeNumber: number }
  >()

  constructor(private readonly node: Pick<InspectedNode, 'memberlist' | 'lasting'>) {}

  /** Whether some group of lasting values has differed in all looks so far. */
  get differs(): boolean {
    return [...this.#treeDifferences.values()].some(
      ({ groups }) => groups.differingIndexes.length > 0,
    )
  }

  /** Takes the header of a sync response, and returns what has not agreed yet. */
  addSample({ feeds, groups = [] }: SyncResponse): Finding[] {
    const servers = this.node.memberlist.servers()
    const remoteFeeds = new Map(feeds.map((feed) => [feed.peer, feed]))
    const findings = servers.flatMap(
      (server) => this.#compareFeed(server, remoteFeeds.get(server.peer)) ?? [],
    )

    const knownPeers = new Set(servers.map(({ peer }) => peer))
    const unknownFeeds = feeds.filter(({ peer, isActive }) => isActive && !knownPeers.has(peer))
    if (unknownFeeds.length > 0) {
      findings.push({ kind: 'unknown-servers', count: unknownFeeds.length })
    }

    for (const [channel, { merkleTree }] of this.node.lasting.registers) {
      // A response leaves out the channels that are equal.
      const remoteChecksums =
        groups.find((remoteTree) => remoteTree.channel === channel)?.sums ??
        merkleTree.groupChecksums
      if (!this.#compareTree(channel, merkleTree, remoteChecksums)) {
        findings.push({ kind: 'lasting-values', channel })
      }
    }
    return findings
  }

  /** Returns whether writes in flight explain all differences. Those also change their group here. */
  #compareTree(
    channel: string,
    merkleTree: MerkleTree,
    remoteChecksums: ArrayLike<number>,
  ): boolean {
    const { groups, initialChangeNumber } = this.#treeDifferences.get(channel) ?? {
      groups: new ChecksumDifferences(),
      initialChangeNumber: merkleTree.lastChangeNumber,
    }
    this.#treeDifferences.set(channel, { groups, initialChangeNumber })

    groups.addSample(merkleTree.groupChecksums, remoteChecksums)
    return groups.differingIndexes.every(
      (group) =>
        merkleTree.groupChangeNumbers[group]! > initialChangeNumber && !groups.isSteady(group),
    )
  }

  #compareFeed(
    { peer, feed, description }: DescribedMember,
    remoteFeed: RemoteFeedState | undefined,
  ): Finding | undefined {
    const { length = 0, isActive = false } = remoteFeed ?? {}
    const server = description.name
    const targetLength = this.#targetLengths.get(peer) ?? Math.max(length, feed.length)
    if (targetLength === 'reached') return undefined
    if (feed.isActive !== isActive) {
      return { kind: isActive ? 'inactive-here' : 'inactive-there', server }
    }

    const isReached = !isActive || Math.min(length, feed.length) >= targetLength
    this.#targetLengths.set(peer, isReached ? 'reached' : targetLength)
    if (isReached) return undefined

    const updates = Math.abs(feed.length - length)
    return { kind: length < feed.length ? 'behind-there' : 'behind-here', server, updates }
  }
}
