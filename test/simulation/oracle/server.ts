/** A virtual server with what it has published and what it shows, as the oracle records it. */
import type { Node } from '../../../src/cluster/node.ts'
import { combineDeviceStates, type DeviceState } from '../../../src/model/device-state.ts'
import type { MailboxCounts } from '../../../src/model/mailbox.ts'
import type { Entry } from '../../../src/model/reducer.ts'
import { VirtualServer, type VirtualCluster } from '../../../src/testing/virtual-cluster.ts'

/** A value that a server published for a key. It is undefined when the server withdrew the key. */
export interface Publication {
  readonly server: Server
  readonly number: number
  readonly value: unknown
  readonly time: number
  /** Another server with its entity ID counts in its place, perhaps not everywhere. */
  readonly isDoubtful: boolean
  life: number
  from: number
  to: number
}

/**
 * How many entries the cluster can have. Only a server that never withdraws its names reaches this
 * number.
 */
export const entriesMax = 600
/** Devices with such names exist for one call. Only what is left of them at the end matters. */
export const callPrefix = 'AudioSocket/'
/** Keys whose newest value outlives its server. */
export const isLasting = (id: string): boolean =>
  id.startsWith('mwi ') || id.includes('Custom:night')

/** A virtual server, what it published, and what it shows. Keys have the form `channel key`. */
export class Server {
  readonly virtual: VirtualServer
  status: 'running' | 'suspended' | 'down' = 'down'
  /** Counts its starts. */
  life = 0
  startedAt = 0
  endedAt = -Infinity
  continuedAt = 0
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
  heldFor: readonly Server[] = []
  /** When it set or withdrew many devices of calls at once. */
  readonly burstsAt: number[] = []
  readonly published = new Map<string, Publication[]>()
  /** By key and entity. */
  shown = new Map<string, Map<string, Publication>>()
  /** The last value that it showed of each server, whether or not it shows it now. */
  seen = new Map<string, Publication>()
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
      entriesMax,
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
    return this.node.get(...partsOf(id))
  }

  /** Its own entry of a key on its disk. */
  saved(id: string): Saved | undefined {
    return this.virtual.disk.get(`entry/${partsOf(id).join('/')}`) as Saved | undefined
  }

  /** Its present value of a key. */
  current(id: string): Publication | undefined {
    const last = this.published.get(id)?.at(-1)
    return last?.to === Infinity && last.value !== undefined ? last : undefined
  }
}

export type Saved = readonly [value: unknown, time: number]

export const partsOf = (id: string) => id.split(' ') as [channel: string, key: string]

export const textOf = (value: unknown): string => JSON.stringify(value) ?? 'nothing'

export const entryOf = ({ server, value, time }: Publication): Entry => ({
  entity: server.entity,
  value,
  time,
})

export const isSame = (saved: Saved | undefined, { value, time }: Publication): boolean =>
  saved === undefined || value === undefined
    ? saved === undefined && value === undefined
    : saved[1] === time && (saved[0] === value || textOf(saved[0]) === textOf(value))

/** The cluster state of a key, computed in another way than in the core. */
export function reduce(id: string, entries: readonly Entry[]): unknown {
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
