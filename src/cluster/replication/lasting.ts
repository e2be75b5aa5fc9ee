/**
 * A value of a lasting key outlives its server, because every node retains the newest entry of each such key, in its cluster state and on disk.
 * Anti-entropy compares what two nodes retain, and exchanges it where it differs.
 */
import { unsetMax, type ClusterState } from '../../model/cluster-state.ts'
import type { Entry } from '../../model/reducer.ts'
import type { Clock } from '../environment.ts'
import type { Feed } from '../feed/feed.ts'
import { LastingValues } from '../feed/messages.ts'
import type { NodeStore } from '../storage/node-store.ts'
import type { Replicator } from './replicator.ts'

type States = ReadonlyMap<string, ClusterState>

/** With the largest values a part has 1.2 MB. */
const valuesPerPart = 100
/**
 * So long an unset key is remembered. A server that was away for longer can bring the old value back. Above the limit of such keys the time
 * suffices only for the running servers.
 */
const unsetMs = { usual: 86_400_000, surplus: 10_000 }

/** The channels in which another node remembers something else. */
export const differingStates = (states: States, remembered: readonly { channel: string; digest: number }[]): ClusterState[] =>
  remembered.flatMap(({ channel, digest }) => {
    const state = states.get(channel)
    return state === undefined || state.digest === digest ? [] : state
  })

/** What another node may lack of these channels. It gets everything else with the feeds. */
export function encodeRetained(states: readonly ClusterState[]): Uint8Array[] {
  const values = states.flatMap((state) =>
    Array.from(state.retained(), ([key, entry]) => ({ channel: state.channel.name, key, entry: JSON.stringify(entry) })),
  )
  return Array.from({ length: Math.ceil(values.length / valuesPerPart) }, (_, part) =>
    LastingValues.encode(values.slice(part * valuesPerPart, (part + 1) * valuesPerPart)),
  )
}

/** Remembers what another node told, which can be anything. Returns what was news. */
export function learnRetained(states: States, part: Uint8Array, wallMs: number): { readonly channel: string; readonly key: string }[] {
  return LastingValues.decode(part).filter(({ channel, key, entry: json }) => {
    const { entity, value, time } = JSON.parse(json) as Entry
    const state = states.get(channel)
    if (state === undefined || typeof entity !== 'string' || !Number.isFinite(time)) return false
    // Otherwise nodes would tell each other for ever what they have just forgotten.
    const isForgotten = value === null && state.get(key) === undefined && (wallMs - time > unsetMs.usual || state.unset.size >= unsetMax)
    return !isForgotten && state.remember(key, { entity, value, time })
  })
}

/** Withdraws what this node published of keys that were unset elsewhere, and forgets these keys after a while. Call it now and then. */
export function tidyUnset(states: States, publisher: Pick<Replicator, 'own' | 'set'>, store: NodeStore, clock: Clock): void {
  for (const state of states.values()) {
    const { channel, unset } = state
    for (const key of unset) {
      const { time, entity } = state.newest(key)!
      const isOver = clock.wallMs() - time > unsetMs[unset.size > unsetMax ? 'surplus' : 'usual']
      if ((isOver || entity !== publisher.own.entity) && publisher.own.get(channel.name, key) !== undefined) {
        publisher.set(channel.name, key, undefined)
        void store.keepEntry(channel, key, undefined).catch(() => {})
      }
      if (!isOver) continue
      state.forget(key)
      store.keepNewest(channel, key, undefined)
    }
  }
}

/** The keys whose newest value one of these entities set, and that no live feed has. */
export function* keysOnlyOf(entities: readonly string[], state: ClusterState, live: readonly Feed[]): Generator<string> {
  const isReported = (key: string): boolean => live.some((feed) => (feed.get(state.channel.name, key)?.[0] ?? null) !== null)
  for (const key of state.keys()) if (entities.includes(state.newest(key)?.entity ?? '') && !isReported(key)) yield key
}
