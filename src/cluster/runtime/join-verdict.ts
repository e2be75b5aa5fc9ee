/**
 * Whether a node that starts has joined, as a pure function of what it knows. `src/README.md` has
 * the table.
 *
 * A complete sync proves that a node has the cluster's values only if the neighbour has joined:
 *
 * 1. B and C are new, and start together in a branch. B has the head office as its seed.
 * 2. They find each other within milliseconds, and their sync brings nothing.
 * 3. B's dial and its sync across the WAN link take many seconds.
 *
 * So B waits for its seed, and tells C that it is `fetching`. C asks again until that is over.
 */
import type { JoinStage } from '../feed/messages.ts'

/** Another node from which states can arrive. */
export interface JoinSource {
  /** `found` by discovery or in a sync, `opening` if it is alive and being dialled. */
  readonly link: 'connected' | 'opening' | 'relayed' | 'found'
  /** What it said in the last complete sync. */
  readonly stage: JoinStage | undefined
  /** Whether a sync with it has found lasting values, and has not brought them all yet. */
  readonly isAhead: boolean
  readonly isFeedMissing: boolean
}

export interface JoinInputs<TSource extends JoinSource = JoinSource> {
  readonly sources: readonly TSource[]
  /** The furthest that any sync has got: with a node that has joined, or with a `starting` one. */
  readonly syncedWith: 'joined' | 'starting' | 'none'
  /**
   * `retrying` lasts until each configured address has had the time of the slowest link. A node
   * that has restored its values from disk stops waiting for retries sooner.
   */
  readonly seeds: 'dialling' | 'retrying' | 'tried'
  /** Whether a far server of the last run is missing, and is still within its timeout. */
  readonly isFarServerMissing: boolean
  readonly isSyncing: boolean
  /** Whether the keys of a feed are still being computed. */
  readonly isApplying: boolean
  /** After its deadline a node no longer waits for servers that may not exist. */
  readonly isPastDeadline: boolean
}

/** What a node waits for, and from which sources. */
export interface JoinBlocker<TSource extends JoinSource = JoinSource> {
  readonly reason: 'values' | 'feeds' | 'neighbours' | 'far-server' | 'seed' | 'search'
  readonly sources: readonly TSource[]
}

/** Undefined if the node has joined. The first row that applies decides. */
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

/** What a node that has not joined tells a neighbour. The facts must leave that neighbour out. */
export function joinStageOf({ sources, seeds }: JoinInputs): JoinStage {
  const isSending = ({ link, isAhead, isFeedMissing }: JoinSource): boolean =>
    isAhead || (link === 'connected' && isFeedMissing)
  return seeds === 'dialling' || sources.some(isSending) ? 'fetching' : 'searching'
}

const mayBringValues = ({ link, stage }: JoinSource): boolean =>
  link === 'connected' && stage !== 'searching'

/** The less a node has, the longer it waits for an address that has not answered. */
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
