/**
 * Decides whether a starting node has joined the cluster, as a pure function of what the node
 * knows. The rules are listed under "Readiness" in `src/README.md`.
 *
 * A completed sync proves that a node has the cluster's values only if the neighbour has itself
 * joined. For example:
 *
 * 1. B and C are new, and start together in a branch office. B has the head office as its seed.
 * 2. They discover each other within milliseconds, and their sync transfers nothing.
 * 3. B's dial and its sync across the WAN link take many seconds.
 *
 * B therefore waits for its seed, and reports the stage `fetching` to C. C keeps syncing with B
 * until that stage ends.
 */
import type { JoinStage } from '../feed/messages.ts'

/** Another node from which a joining node may receive states. */
export interface JoinSource {
  /**
   * How this node reaches the source. `opening` means that it is alive and being dialled. `found`
   * means that it is known from discovery or a sync, but no heartbeat has arrived yet.
   */
  readonly link: 'connected' | 'opening' | 'relayed' | 'found'
  /** The join stage that the source reported in the last completed sync. */
  readonly stage: JoinStage | undefined
  /**
   * Whether the source has lasting values that a sync has detected but not yet fully transferred.
   */
  readonly isAhead: boolean
  readonly isFeedMissing: boolean
}

export interface JoinInputs<TSource extends JoinSource = JoinSource> {
  readonly sources: readonly TSource[]
  /**
   * The best source that this node has completed a sync with: a node that had `joined`, only nodes
   * that were still `starting`, or `none`.
   */
  readonly syncedWith: 'joined' | 'starting' | 'none'
  /**
   * Progress in connecting to the seed addresses. `retrying` lasts until each address has had
   * enough time for the slowest supported link. It ends sooner on a node that has restored its
   * values from disk.
   */
  readonly seeds: 'dialling' | 'retrying' | 'tried'
  /**
   * Whether a far (WAN) server known to the previous incarnation is still missing, and its timeout
   * has not yet passed.
   */
  readonly isFarServerMissing: boolean
  readonly isSyncing: boolean
  /** Whether keys are still being recomputed because a feed became active or inactive. */
  readonly isApplying: boolean
  /**
   * Whether the search deadline has passed, after which the node stops waiting for servers that may
   * not exist.
   */
  readonly isPastDeadline: boolean
}

/** What a joining node is still waiting for, and from which sources. */
export interface JoinBlocker<TSource extends JoinSource = JoinSource> {
  readonly reason: 'values' | 'feeds' | 'neighbours' | 'far-server' | 'seed' | 'search'
  readonly sources: readonly TSource[]
}

/**
 * Returns what keeps the node from having joined, or undefined if it has joined. The first
 * condition that applies is reported.
 */
export function findJoinBlocker<TSource extends JoinSource>(
  inputs: JoinInputs<TSource>,
): JoinBlocker<TSource> | undefined {
  const { sources, syncedWith } = inputs

  const ahead = sources.filter(({ isAhead }) => isAhead)
  if (ahead.length > 0) return { reason: 'values', sources: ahead }

  const withMissingFeed = sources.filter(
    ({ link, isFeedMissing }) => isFeedMissing && link !== 'found',
  )
  if (withMissingFeed.length > 0 || inputs.isApplying) {
    return { reason: 'feeds', sources: withMissingFeed }
  }

  const possibleValueSources = syncedWith === 'joined' ? [] : sources.filter(mayBringValues)
  if (possibleValueSources.length > 0) {
    return { reason: 'neighbours', sources: possibleValueSources }
  }

  if (inputs.isFarServerMissing) return { reason: 'far-server', sources: [] }
  if (awaitsSeed(inputs)) return { reason: 'seed', sources: [] }
  if (!inputs.isPastDeadline && isSearching(inputs)) return { reason: 'search', sources: [] }
  return undefined
}

/**
 * Returns the stage that a node reports to a neighbour before it has joined. The inputs must
 * exclude that neighbour, or the two nodes could wait for each other.
 */
export function joinStageOf({ sources, seeds }: JoinInputs): JoinStage {
  const isSending = ({ link, isAhead, isFeedMissing }: JoinSource): boolean =>
    isAhead || (link === 'connected' && isFeedMissing)
  return seeds === 'dialling' || sources.some(isSending) ? 'fetching' : 'searching'
}

const mayBringValues = ({ link, stage }: JoinSource): boolean =>
  link === 'connected' && stage !== 'searching'

/**
 * Whether to keep waiting for a seed that has not responded. Without any sync, the node also waits
 * for retries. After a sync with only starting nodes, it waits just for the first dial.
 */
function awaitsSeed({ seeds, syncedWith }: JoinInputs): boolean {
  if (syncedWith === 'none') return seeds !== 'tried'
  return syncedWith === 'starting' && seeds === 'dialling'
}

function isSearching({ sources, syncedWith, isSyncing }: JoinInputs): boolean {
  const isExpected = ({ link, isFeedMissing }: JoinSource): boolean =>
    link === 'opening' || isFeedMissing
  const mayLearnOfMore = isSyncing && syncedWith !== 'joined'
  return sources.length === 0 || mayLearnOfMore || sources.some(isExpected)
}
