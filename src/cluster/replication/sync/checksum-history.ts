/**
 * Determines whether a neighbour has received all the values that this node had at a given moment,
 * so that this node can stop without losing any.
 *
 * While other nodes keep writing, the Merkle trees of two nodes are rarely equal at the same time.
 * But a node never goes back to older values. So a neighbour is up to date for one group (subtree)
 * as soon as it reports any checksum that this group has had locally since that moment.
 */
import type { SyncResponse } from '../../feed/messages.ts'
import type { Member } from '../../membership/member.ts'
import type { LastingValues } from '../lasting/lasting-values.ts'

interface GroupHistory {
  readonly channel: string
  readonly index: number
  /** Every checksum that this Merkle tree group has been seen to have locally. */
  readonly checksums: Set<number>
}

export class ChecksumHistory {
  readonly #groups: readonly GroupHistory[]
  /**
   * For each neighbour, the Merkle tree groups for which it has not yet reported a matching
   * checksum.
   */
  readonly #unmatchedGroups = new Map<Member, readonly GroupHistory[]>()

  /** Starts the history with the current Merkle tree checksums of each channel. */
  constructor(private readonly registers: LastingValues['registers']) {
    this.#groups = [...registers].flatMap(([channel, { merkleTree }]) =>
      Array.from(merkleTree.groupChecksums, (checksum, index) => ({
        channel,
        index,
        checksums: new Set([checksum]),
      })),
    )
  }

  /**
   * Adds the current checksums to the history. A checksum that is missed between two samples can
   * delay a match, but never causes a false one.
   */
  sample(): void {
    for (const { channel, index, checksums } of this.#groups) {
      const checksum = this.registers.get(channel)?.merkleTree.groupChecksums[index]
      if (checksum !== undefined) checksums.add(checksum)
    }
  }

  /**
   * Checks which of the checksums in a neighbour's sync response this node has had too, and marks
   * those subtrees as received by the neighbour. The sync must have started after this object was
   * created.
   */
  recordResponse(member: Member, { differs, groups }: SyncResponse): void {
    // Releases up to 0.4 only report that something differs, without the group checksums to
    // compare.
    if (differs === true && (groups ?? []).length === 0) return
    this.sample()

    const isUnmatched = ({ channel, index, checksums }: GroupHistory): boolean => {
      // A response omits the channels whose checksums equal those in the request.
      const reported = groups?.find((group) => group.channel === channel)?.sums[index]
      return reported !== undefined && !checksums.has(reported)
    }
    this.#unmatchedGroups.set(
      member,
      (this.#unmatchedGroups.get(member) ?? this.#groups).filter(isUnmatched),
    )
  }

  isMatchedBy(member: Member): boolean {
    return this.#unmatchedGroups.get(member)?.length === 0
  }
}
