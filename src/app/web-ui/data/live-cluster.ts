/**
 * The Preact hook that gives the web UI's components a live view of the cluster's servers and
 * states.
 */
import { useLayoutEffect, useMemo, useState } from 'preact/hooks'
import type { BuiltInChannelName } from '../../../pbx/states/built-in-channels.ts'
import { DaemonConnection, type ClusterOverview } from './connection.ts'
import { PhoneBook } from './phone-book.ts'
import { StateStore } from './state-store.ts'

export interface LiveCluster extends ClusterOverview {
  /**
   * The current value of every key. The store is mutated in place, because copying 20,000 lamps on
   * each event would be too slow.
   */
  readonly states: StateStore
  readonly phoneBook: PhoneBook
  readonly nameOf: (entity: string | null) => string
  /** Whether the web UI has all keys of a channel, so that an empty one is really empty. */
  readonly isKnown: (channel: BuiltInChannelName) => boolean
  /** Fetches the node's status and members immediately, instead of waiting for the next poll. */
  readonly refresh: () => Promise<void>
}

/**
 * Connects to the daemon and returns the current view of the cluster. The calling component
 * re-renders after changes, at most once per animation frame.
 */
export function useLiveCluster(): LiveCluster {
  const [connection] = useState(() => new DaemonConnection(new StateStore()))
  const [overview, setOverview] = useState(connection.overview)

  useLayoutEffect(() => {
    let frame: number | undefined
    const flushOverview = (): void => {
      frame = undefined
      setOverview(connection.overview)
    }
    return connection.start(() => {
      frame ??= requestAnimationFrame(flushOverview)
    })
  }, [connection])

  const { node, hints } = overview
  const { states } = connection
  const phoneBook = useMemo(
    () => new PhoneBook(states, hints),
    [hints, states.sortedDevices, states.valuesRevision],
  )
  const isCurrent =
    overview.connection === 'live' &&
    node?.joined === true &&
    !node.conditions.some(({ kind }) => kind === 'values-missing')
  return {
    ...overview,
    states,
    phoneBook,
    nameOf: (entity) => connection.serverNames.get(entity ?? '') ?? 'a former server',
    isKnown: (channel) => isCurrent && states.hasLoaded(channel),
    refresh: () => connection.refresh(),
  }
}
