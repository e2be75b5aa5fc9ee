/** A virtual server with what it has published and what it shows, as the oracle records it. */
import type { Node } from '../../../src/cluster/node.ts'
import { combineDeviceStates, type DeviceState } from '../../../src/model/device-state.ts'
import type { MailboxCounts } from '../../../src/model/mailbox.ts'
import type { Entry } from '../../../src/model/reducer.ts'
import { VirtualServer, type VirtualCluster } from '../../../src/testing/virtual-cluster.ts'

/** A value that a server published for a key. It is undefined when the server withdrew the key. */
export interface Publication {
  readonly server: TrackedServer
  readonly number: number
  readonly value: unknown
  readonly time: number
  /** Another server with its entity ID counts in its place, perhaps not everywhere. */
  readonly mayBeOverridden: boolean
  startCount: number
  from: number
  to: number
}

/**
 * How many entries the cluster can have. Only a server that never withdraws its names reaches this
 * number.
 */
export const maxEntries = 600
/** Devices with such names exist for one call. Only what is left of them at the end matters. */
export const callDevicePrefix = 'AudioSocket/'
/** Keys whose newest value outlives its server. */
export const isLasting = (id: string): boolean =>
  id.startsWith('mwi ') || id.includes('Custom:night')

/** A virtual server, what it published, and what it shows. Keys have the form `channel key`. */
export class TrackedServer {
  readonly virtual: VirtualServer
  status: 'running' | 'suspended' | 'down' = 'down'
  /** Counts its starts. */
  startCount = 0
  startedAt = 0
  endedAt = -Infinity
  resumedAt = 0
  suspendedAt = 0
  /** Of two servers with one entity ID the one with the higher incarnation counts. */
  incarnation = 0
  highestIncarnation = 0
  /**
   * It lost its disk and the clock was set back: others show its former life until they see that it
   * is over.
   */
  isOutranked = false
  /** After a planned stop its entries count until then, and these nodes must show no change. */
  heldUntil = 0
  heldFor: readonly TrackedServer[] = []
  /** When it set or withdrew many devices of calls at once. */
  readonly burstTimes: number[] = []
  readonly published = new Map<string, Publication[]>()
  /** By key and entity. */
  shown = new Map<string, Map<string, Publication>>()
  /** The last value that it showed of each server, whether or not it shows it now. */
  lastShown = new Map<string, Publication>()
  /**
   * Of each lasting key: the value that it shows, its time, or a little less, and since when. It
   * stays on disk.
   */
  readonly lasting = new Map<
    string,
    { readonly text: string; readonly time: number; readonly since: number }
  >()

  constructor(
    cluster: VirtualCluster,
    readonly name: string,
    readonly entity: string,
  ) {
    this.virtual = new VirtualServer(cluster, name, {
      entityId: entity,
      latestDevices: ['Custom:night*'],
      entriesMax: maxEntries,
    })
    cluster.servers.push(this.virtual)
  }

  get node(): Node {
    return this.virtual.node
  }

  get isRunning(): boolean {
    return this.status === 'running'
  }

  /** What its node shows for a key. */
  get(id: string): unknown {
    return this.node.get(...splitKeyId(id))
  }

  /** Its own entry of a key on its disk. */
  persistedEntry(id: string): PersistedEntry | undefined {
    return this.virtual.disk.get(`entry/${splitKeyId(id).join('/')}`) as PersistedEntry | undefined
  }

  /** Its present value of a key. */
  currentPublication(id: string): Publication | undefined {
    const last = this.published.get(id)?.at(-1)
    return last?.to === Infinity && last.value !== undefined ? last : undefined
  }
}

export type PersistedEntry = readonly [value: unknown, time: number]

export const splitKeyId = (id: string) => id.split(' ') as [channel: string, key: string]

export const formatValue = (value: unknown): string => JSON.stringify(value) ?? 'nothing'

export const entryOf = ({ server, value, time }: Publication): Entry => ({
  entity: server.entity,
  value,
  time,
})

export const matchesPublication = (
  entry: PersistedEntry | undefined,
  { value, time }: Publication,
): boolean =>
  entry === undefined || value === undefined
    ? entry === undefined && value === undefined
    : entry[1] === time && (entry[0] === value || formatValue(entry[0]) === formatValue(value))

/** The cluster state of a key, computed in another way than in the core. */
export function referenceReduce(id: string, entries: readonly Entry[]): unknown {
  if (entries.length === 0) return undefined
  if (id.startsWith('device_state ') && !id.includes('night')) {
    return combineDeviceStates(entries.map(({ value }) => value as DeviceState))
  }
  const messagesOf = ({ value }: Entry): number =>
    (value as Partial<MailboxCounts>).newMessages ?? 0
  const isNewer = (a: Entry, b: Entry): boolean =>
    (a.time - b.time || messagesOf(a) - messagesOf(b) || (a.entity > b.entity ? 1 : -1)) > 0
  return entries.reduce((a, b) => (isNewer(a, b) ? a : b)).value
}
