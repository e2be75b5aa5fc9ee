/**
 * Decides whether a starting node has joined. The decision is a pure function of the facts that
 * `readiness.ts` gathers. The rules are listed under "Joining" in this folder's `../README.md`.
 *
 * Completing a sync with a neighbour is not enough, because that neighbour may not have the
 * cluster's values yet either. For example:
 *
 * 1. B and C are new, and start together in a branch office. B has the head office as its seed.
 * 2. B and C discover each other within milliseconds, and their sync transfers nothing.
 * 3. B needs many seconds to connect to the head office and sync across the WAN link.
 *
 * B therefore waits for its seed, and tells C that it is still `fetching`. C keeps syncing with B
 * until B has finished.
 */
import type { JoinStage } from '../../feed/messages.ts'

/** A _source_ is another node from which a joining node may receive states. */
export interface JoinSource {
  /**
   * How the joining node reaches the source. `relayed` means that its messages arrive only through a
   * relay. `found` means that it is known from discovery or a sync, but is still unheard.
   */
  readonly reach: 'connected' | 'relayed' | 'found'
  /** How far the source had got with joining, as of the last completed sync. */
  readonly stage: JoinStage | undefined
  /** Whether a sync has shown that the source has values which are not fully fetched yet. */
  readonly isAhead: boolean
  readonly isFeedMissing: boolean
}

export interface JoinInputs<TSource extends JoinSource = JoinSource> {
  readonly sources: readonly TSource[]
  /**
   * The unconnected servers with which this node has recently completed a handshake, but whose
   * states have not arrived. Empty if this node has the cluster's values, from its store or from
   * another server.
   */
  readonly unsyncedSources: readonly TSource[]
  /**
   * Whom this node has completed a sync with so far: at least one node that had `joined` the
   * cluster, only nodes that were still `starting`, or `none`.
   */
  readonly syncedWith: 'joined' | 'starting' | 'none'
  /**
   * Progress in connecting to the configured seeds. `dialling` covers the first attempts.
   * `retrying` lasts until each address has had enough time for the slowest supported link, but
   * ends sooner if this node has restored its values from disk.
   */
  readonly seeds: 'dialling' | 'retrying' | 'tried'
  /**
   * Whether this node is still waiting for a far server to reappear. Such servers are remembered
   * from before this node's restart, and each is awaited only until a timeout.
   */
  readonly isFarServerMissing: boolean
  /**
   * Whether this node is still recomputing the cluster state after adding or removing a member's
   * entries.
   */
  readonly isApplying: boolean
  /**
   * Whether a starting node's time limit for discovering other servers has passed. After that, the
   * node stops waiting for servers that may not exist.
   */
  readonly isPastDeadline: boolean
}

/** What a joining node is still waiting for, and from which sources. */
export interface JoinBlocker<TSource extends JoinSource = JoinSource> {
  readonly reason:
    | 'values'
    | 'feeds'
    | 'neighbours'
    | 'first-sync'
    | 'far-server'
    | 'seed'
    | 'search'
  readonly sources: readonly TSource[]
}

/**
 * Returns what a starting node is still waiting for, or undefined if it has joined. If there are
 * several reasons to wait, the first one is returned.
 */
export function findJoinBlocker<TSource extends JoinSource>(
  inputs: JoinInputs<TSource>,
): JoinBlocker<TSource> | undefined {
  const { sources, unsyncedSources, syncedWith } = inputs

  const sourcesAhead = sources.filter(({ isAhead }) => isAhead)
  if (sourcesAhead.length > 0) return { reason: 'values', sources: sourcesAhead }

  const sourcesWithMissingFeed = sources.filter(
    ({ reach, isFeedMissing }) => isFeedMissing && reach !== 'found',
  )
  if (sourcesWithMissingFeed.length > 0 || inputs.isApplying) {
    return { reason: 'feeds', sources: sourcesWithMissingFeed }
  }

  const neighboursToAwait = syncedWith === 'joined' ? [] : sources.filter(mayStillProvideValues)
  if (neighboursToAwait.length > 0) {
    return { reason: 'neighbours', sources: neighboursToAwait }
  }

  if (unsyncedSources.length > 0) return { reason: 'first-sync', sources: unsyncedSources }
  if (inputs.isFarServerMissing) return { reason: 'far-server', sources: [] }
  if (awaitsSeed(inputs)) return { reason: 'seed', sources: [] }

  const isSearching = sources.length === 0 || sources.some(({ isFeedMissing }) => isFeedMissing)
  if (isSearching && !inputs.isPastDeadline) return { reason: 'search', sources: [] }
  return undefined
}

/**
 * Returns the progress that a joining node reports to a neighbour: `fetching` if the joining node
 * is dialling a configured seed or still expects data from some server, and otherwise `searching`.
 * The inputs must exclude that neighbour, or the two nodes could wait for each other.
 */
export function joinStageOf({ sources, unsyncedSources, seeds }: JoinInputs): JoinStage {
  if (unsyncedSources.length > 0) return 'fetching'

  const isAwaitingDataFrom = ({ reach, isAhead, isFeedMissing }: JoinSource): boolean =>
    isAhead || (reach === 'connected' && isFeedMissing)
  return seeds === 'dialling' || sources.some(isAwaitingDataFrom) ? 'fetching' : 'searching'
}

export const mayStillProvideValues = ({ reach, stage }: JoinSource): boolean =>
  reach === 'connected' && stage !== 'searching'

/**
 * Whether a joining node should keep waiting for a configured seed that has not responded. If the
 * node has not synced with anyone, it waits for the connection retries too. If it has synced only
 * with other starting nodes, it waits just for the first attempt.
 */
function awaitsSeed({ seeds, syncedWith }: JoinInputs): boolean {
  if (syncedWith === 'none') return seeds !== 'tried'
  return syncedWith === 'starting' && seeds === 'dialling'
}
