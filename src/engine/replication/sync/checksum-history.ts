/**
 * Lets a stopping node determine whether a neighbour has received all the lasting values that this
 * node had when it began to stop, so that none is lost.
 *
 * While other nodes keep writing, two nodes' Merkle trees are rarely equal at the same moment. This
 * node therefore records the checksums that each group has had since it began to stop. Values only
 * ever get newer, so a neighbour that reports any recorded checksum is up to date for that group.
 */
import type { SyncResponse } from '../../feed/messages.ts'
import type { Member } from '../../membership/member.ts'
import type { LastingValues } from '../lasting/lasting-values.ts'

interface GroupHistory {
  readonly channel: string
  readonly index: number
  /** The checksums that this group has had on this node in the samples so far. */
  readonly checksums: Set<number>
}

export class ChecksumHistory {
  readonly #groups: readonly GroupHistory[]
  /**
   * For each neighbour, the groups that the neighbour may still lack, because it has not yet
   * reported a checksum that this node has had too.
   */
  readonly #unmatchedGroups = new Map<Member, readonly GroupHistory[]>()

  /** Starts the history with the current group checksums of each channel. */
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
   * Adds the current checksums of the local Merkle tree to the history. If a checksum comes and
   * goes between two samples, a neighbour may be recognised as up to date later than necessary, but
   * never too early.
   */
  sample(): void {
    for (const { channel, index, checksums } of this.#groups) {
      const checksum = this.registers.get(channel)?.merkleTree.groupChecksums[index]
      if (checksum !== undefined) checksums.add(checksum)
    }
  }

  /**
   * Compares the group checksums in a neighbour's sync response with this node's recorded
   * checksums, and marks each matching group as received by the neighbour. The sync must have
   * started after this object was created.
   */
  recordResponse(member: Member, { groups }: SyncResponse): void {
    this.sample()

    const isUnmatched = ({ channel, index, checksums }: GroupHistory): boolean => {
      // A sync response omits the channels whose checksums equal those in the request, so an
      // omitted channel counts as a match.
      const reported = groups.find((group) => group.channel === channel)?.sums[index]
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
