/**
 * Decides whether a neighbour has all lasting values that this node had at a given moment.
 *
 * While other nodes write, the Merkle trees of two nodes are seldom equal at the same time. But
 * registers only move forward. So a neighbour has the earlier values of a group once it reports any
 * checksum that the group has had on this node since that moment.
 */
import type { SyncResponse } from '../../feed/messages.ts'
import type { Member } from '../../membership/member.ts'
import type { LastingValues } from '../lasting/lasting-values.ts'

interface GroupHistory {
  readonly channel: string
  readonly index: number
  /** The checksums that the group has had on this node. */
  readonly checksums: Set<number>
}

export class ChecksumHistory {
  readonly #groups: readonly GroupHistory[]
  /** The groups for which a neighbour has not reported a matching checksum yet. */
  readonly #unmatchedGroups = new Map<Member, readonly GroupHistory[]>()

  /** The history starts now. */
  constructor(private readonly registers: LastingValues['registers']) {
    this.#groups = [...registers].flatMap(([channel, { merkleTree }]) =>
      Array.from(merkleTree.groupChecksums, (checksum, index) => ({
        channel,
        index,
        checksums: new Set([checksum]),
      })),
    )
  }

  /** Records the current checksums. Missing one can delay a match, but never causes a false one. */
  sample(): void {
    for (const { channel, index, checksums } of this.#groups) {
      const checksum = this.registers.get(channel)?.merkleTree.groupChecksums[index]
      if (checksum !== undefined) checksums.add(checksum)
    }
  }

  /** Records the response to a sync that began after the start of the history. */
  recordResponse(member: Member, { differs, groups }: SyncResponse): void {
    // Releases up to 0.4 only say whether anything differs.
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
