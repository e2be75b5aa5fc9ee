import type { ChannelRole } from '../model/channel.ts'
import type { EntityId } from '../model/entity-id.ts'
import { nameFault } from '../model/name.ts'
import type { Feed } from './feed.ts'
import { emptyHash } from './segment.ts'
import type { MemberStatus } from './views.ts'

/** What a node tells about itself, as an entry of its own feed. */
export interface Description {
  readonly entity: EntityId
  readonly name: string
  /** Milliseconds since 1970, and more than at the last start: of two nodes of one entity, the one with the higher number started last. */
  readonly incarnation: number
  /** With the rule of each channel, which must be equal on all nodes. */
  readonly channels: readonly (ChannelRole & { readonly rule: string })[]
  readonly addresses: readonly string[]
  /** It keeps nothing, so after a restart it will be another entity. */
  readonly isTemporary?: boolean
  /** What the program around the node tells of itself. Older nodes tell nothing. */
  readonly facts?: Readonly<Record<string, string>>
  /** Ended nodes of servers that were taken away. Every node drops them from its list. */
  readonly forgets?: readonly string[]
}

/** One running node, or one that ran. A server that restarts is a new member with the same entity ID. */
export type Member = Readonly<MemberRecord>

/** A member as the memberlist has it, which alone changes it. */
export interface MemberRecord {
  readonly peer: string
  feed: Feed
  /** Undefined until its first message arrives. */
  status: MemberStatus | undefined
  statusAt: number
  description: Description | undefined
  /** Where discovery or a dial found it: the newest first, and last those that this host has too. */
  addresses: readonly string[]
  /** When discovery found it last, and since when it has done so regularly. */
  foundAt: number
  foundSince: number
  isConnected: boolean
  /** Whether it was connected before. */
  wasConnected: boolean
  /** When its last connection ended, or when it appeared. */
  disconnectedAt: number
  /** When the first and the last message arrived. */
  appearedAt: number
  heardAt: number
  /** From its newest head. */
  heartbeat: number
  length: number
  hash: Uint8Array
  entries: number
  /** The newest heartbeat that all nodes forwarded. It has reached its accusers too. */
  forwardedHeartbeat: number
  /** The newest heartbeat in the copies that others passed on. A machine that was set back to a snapshot must continue after it. */
  passedOnHeartbeat: number
  /** How many newer heartbeats refute the suspicion. The first one can have been sent before the member died. */
  heartbeatsToClear: number
  /** When the status changes, unless a newer heartbeat arrives. */
  deadline: number
  /** Its entries have counted. Those of an earlier node of its entity then do not return, even while its copy lacks updates. */
  hasCounted: boolean
  /** It stopped and said that it would be back: its entries count until the deadline or until it is back. */
  isReturning: boolean
  /** The peers that miss it themselves. */
  readonly accusers: Set<string>
  /** When this node greets it, because it should have greeted this node. */
  greetAt: number
  /** When this node greets it, because its heartbeats are missing. */
  overdueAt: number
  /** Until then it must answer a greeting. */
  answerBy: number
  /** It did not answer a greeting. */
  isSilent: boolean
  /** Its host refuses connections: the process has ended, or a firewall is between. */
  isRefused: boolean
  /** It publishes more entries than this node stores. */
  isIgnored: boolean
  roundTripMs: number | undefined
  /** How far its clock is ahead of that of this node. */
  clockOffsetMs: number
}

/** Discovery finds a running node at least every 10 s, unless a packet gets lost. */
const foundMs = 25_000

/** A member of which nothing was heard yet. */
export const newMember = (feed: Feed, now: number): MemberRecord => ({
  peer: feed.peer,
  feed,
  status: undefined,
  statusAt: now,
  description: undefined,
  addresses: [],
  foundAt: Number.NEGATIVE_INFINITY,
  foundSince: Number.NEGATIVE_INFINITY,
  isConnected: false,
  wasConnected: false,
  disconnectedAt: now,
  appearedAt: now,
  heardAt: now,
  heartbeat: 0,
  length: 0,
  hash: emptyHash,
  entries: 0,
  forwardedHeartbeat: 0,
  passedOnHeartbeat: 0,
  heartbeatsToClear: 0,
  deadline: now,
  hasCounted: false,
  isReturning: false,
  accusers: new Set(),
  greetAt: Number.POSITIVE_INFINITY,
  overdueAt: Number.POSITIVE_INFINITY,
  answerBy: Number.POSITIVE_INFINITY,
  isSilent: false,
  isRefused: false,
  isIgnored: false,
  roundTripMs: undefined,
  clockOffsetMs: 0,
})

/** Checks a description, which can be anything. Undefined when it is malformed. */
export function readDescription(value: unknown): Description | undefined {
  const { entity, name, incarnation, channels, addresses, forgets = [], facts = {} } = (value ?? {}) as Partial<Description>
  const isRole = ({ channel, publish, subscribe, rule }: Description['channels'][number]): boolean =>
    nameFault(channel) === undefined && typeof publish === 'boolean' && typeof subscribe === 'boolean' && typeof rule === 'string'
  const isValid =
    typeof entity === 'string' &&
    /^[0-9a-f:]{17}$/.test(entity) &&
    nameFault(name) === undefined &&
    Number.isSafeInteger(incarnation) &&
    Array.isArray(channels) &&
    channels.every(isRole) &&
    Array.isArray(addresses) &&
    addresses.every((address) => typeof address === 'string') &&
    Array.isArray(forgets) &&
    typeof facts === 'object' &&
    Object.values(facts ?? [0]).every((fact) => typeof fact === 'string')
  return isValid ? (value as Description) : undefined
}

/** Whether this node has all updates that the member is known to have published. */
export function isComplete({ feed, length, heartbeat, hash }: Member): boolean {
  if (feed.isBusy || feed.length < length) return false
  const { head } = feed
  // A machine that was set back to a snapshot publishes other updates under the same numbers.
  return head === undefined || head.heartbeat >= heartbeat || (feed.length === length && Buffer.compare(head.hash, hash) === 0)
}

/** Whether discovery still finds the member, and has done so in its present status. */
export const isFound = ({ foundAt, statusAt }: Member, now: number): boolean => foundAt >= Math.max(statusAt, now - foundMs)

export function startedLater(a: Member, b: Member): boolean {
  const [first, second] = [a.description?.incarnation ?? 0, b.description?.incarnation ?? 0]
  return first === second ? a.peer > b.peer : first > second
}
