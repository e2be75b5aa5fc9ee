/**
 * The Preact hook that gives the web UI's components a live view of the cluster's servers and
 * states.
 */
import { useLayoutEffect, useMemo, useState } from 'preact/hooks'
import type { Member } from '../api/schemas.ts'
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
  /** Fetches the node's status and members immediately, instead of waiting for the next poll. */
  readonly refresh: () => Promise<void>
}

export const isLiveMember = ({ status }: Member): boolean => status !== 'dead' && status !== 'left'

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

  const { members, hints } = overview
  const { states } = connection
  const phoneBook = useMemo(
    () => new PhoneBook(states, hints),
    [hints, states.sortedDevices, states.valuesRevision],
  )
  const namesByEntity = useMemo(
    () => new Map(members.map(({ entity, name }) => [entity, name])),
    [members],
  )
  return {
    ...overview,
    states,
    phoneBook,
    nameOf: (entity) => namesByEntity.get(entity ?? '') ?? entity ?? 'Unknown',
    refresh: () => connection.refresh(),
  }
}
