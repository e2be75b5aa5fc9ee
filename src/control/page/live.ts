/** The hook through which the components get what the page knows of the cluster. */
import { useLayoutEffect, useMemo, useState } from 'preact/hooks'
import type { Member } from '../schemas.ts'
import { Connection, type Overview } from './connection.ts'
import { States } from './states.ts'

export interface Live extends Overview {
  /** It changes in place, since 20,000 lamps are too many to copy for each event. */
  readonly states: States
  readonly nameOf: (entity: string | null) => string
  /** Asks the node now. */
  readonly refresh: () => Promise<void>
}

export const isHere = ({ status }: Member): boolean => status !== 'dead' && status !== 'left'

/** Renders its component again after a change, at most once for each frame. */
export function useLive(): Live {
  const [connection] = useState(() => new Connection(new States()))
  const [overview, setOverview] = useState(connection.overview)

  useLayoutEffect(() => {
    let frame: number | undefined
    const draw = (): void => {
      frame = undefined
      setOverview(connection.overview)
    }
    return connection.start(() => {
      frame ??= requestAnimationFrame(draw)
    })
  }, [connection])

  const { members } = overview
  const names = useMemo(() => new Map(members.map(({ entity, name }) => [entity, name])), [members])
  return {
    ...overview,
    states: connection.states,
    nameOf: (entity) => names.get(entity ?? '') ?? entity ?? 'Unknown',
    refresh: () => connection.refresh(),
  }
}
