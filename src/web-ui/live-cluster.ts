/** The hook through which the components get what the page knows of the cluster. */
import { useLayoutEffect, useMemo, useState } from 'preact/hooks'
import type { Member } from '../api/schemas.ts'
import { NodeConnection, type ClusterOverview } from './connection.ts'
import { StateStore } from './state-store.ts'

export interface LiveCluster extends ClusterOverview {
  /** It changes in place, since 20,000 lamps are too many to copy for each event. */
  readonly states: StateStore
  readonly nameOf: (entity: string | null) => string
  /** Asks the node now. */
  readonly refresh: () => Promise<void>
}

export const isLiveMember = ({ status }: Member): boolean => status !== 'dead' && status !== 'left'

/** Renders its component again after a change, at most once for each frame. */
export function useLiveCluster(): LiveCluster {
  const [connection] = useState(() => new NodeConnection(new StateStore()))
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

  const { members } = overview
  const namesByEntity = useMemo(
    () => new Map(members.map(({ entity, name }) => [entity, name])),
    [members],
  )
  return {
    ...overview,
    states: connection.states,
    nameOf: (entity) => namesByEntity.get(entity ?? '') ?? entity ?? 'Unknown',
    refresh: () => connection.refresh(),
  }
}
