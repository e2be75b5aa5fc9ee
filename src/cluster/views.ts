/** The plain data that a node returns and emits. */
import type { ChannelRole, SummaryOf, ValueOf } from '../model/channel.ts'
import type { EntityId } from '../model/entity-id.ts'

/** `self` is this node. The reducer uses the entries of alive and suspect members. */
export type MemberStatus = 'self' | 'alive' | 'suspect' | 'dead' | 'left'

/** A member as listings show it. Like all views it is plain data and can be printed as JSON. */
export interface MemberView {
  readonly entity: EntityId
  readonly name: string
  readonly peer: string
  readonly status: MemberStatus
  /** Why it is suspect or dead, such as "its port is closed". */
  readonly reason?: string
  /** Whether it stands by: see `Node.standBy`. */
  readonly standby: boolean
  /**
   * Whether this node has a direct connection to it. A member without one is reached through
   * relays.
   */
  readonly connected: boolean
  readonly addresses: readonly string[]
  readonly channels: readonly ChannelRole[]
  /** Grows with each start of the member: milliseconds since 1970 by its clock. */
  readonly incarnation: number
  /** Milliseconds since its status changed. */
  readonly statusForMs: number
  /** Milliseconds since its last message. */
  readonly heardAgoMs: number
  /**
   * The last measured time of a sync request and its response. Undefined without a direct
   * connection.
   */
  readonly roundTripMs: number | undefined
  /** `far`: it is across a WAN link. */
  readonly distance: 'near' | 'far'
  /**
   * After this silence its entries are discarded, if other nodes miss it too. An isolated node
   * needs longer, because it pings only two members at a time.
   */
  readonly silenceMaxMs: number
  /** Whether this node has all its updates. */
  readonly complete: boolean
  readonly entries: number
  /** What an administrator should know about it, as sentences. */
  readonly alarms: readonly string[]
  /** The alarms as data. A node always gives them. */
  readonly alarmDetails?: readonly Alarm[]
  /** The metadata of its application: see `Node.introduce`. */
  readonly facts: Readonly<Record<string, string>>
}

/** An event channel of this node. */
export interface ChannelView extends ChannelRole {
  /** Keys that have a cluster state. */
  readonly keys: number
  /** Lasting values that this node holds. Absent if it holds neither these nor deletions. */
  readonly lastingValues?: number
  /** Deletions of lasting keys that this node remembers. */
  readonly deletions?: number
  /** Entries that this node publishes. */
  readonly ownEntries: number
  /** Live members that publish and that subscribe to it, with this node. */
  readonly publishers: number
  readonly subscribers: number
}

/** A key and its cluster state. */
export interface ValueView<Value = unknown> {
  readonly key: string
  readonly value: Value
  /**
   * When the value expires: milliseconds since 1970 by the clock of the node that answers. Absent
   * if it does not.
   */
  readonly expiresAt?: number
}

/** What one server publishes for a key. */
export interface EntryView<Value = unknown> {
  readonly key: string
  readonly entity: EntityId
  /** The name of the server. */
  readonly name: string
  readonly value: Value
  /**
   * When it was published: milliseconds since 1970 by the server's clock. 0 for a mailbox that was
   * empty when first reported.
   */
  readonly time: number
  readonly status: MemberStatus
  /** Whether the reducer uses it. */
  readonly counted: boolean
  /**
   * When the value expires: milliseconds since 1970 by the clock of the node that answers. Absent
   * if it does not.
   */
  readonly expiresAt?: number
}

/** Why a key shows what it shows. */
export interface Explanation {
  readonly channel: string
  readonly key: string
  /** Undefined when no live server publishes the key. */
  readonly value: unknown
  readonly entries: readonly EntryView[]
  /** The rule that decided, as a sentence. */
  readonly rule: string
  /** For a lasting value: the entity that set it. */
  readonly setBy?: EntityId
  /**
   * When the value expires: milliseconds since 1970 by the clock of the node that answers. Absent
   * if it does not.
   */
  readonly expiresAt?: number
}

/** What a check found out about one member. */
export interface CheckedMember {
  readonly entity: EntityId
  readonly name: string
  readonly verdict: 'agrees' | 'differs' | 'unreachable'
  /** What differs, or why it cannot be reached, as sentences. */
  readonly findings: readonly string[]
}

/** The result of a comparison with all members. */
export interface CheckReport {
  /**
   * True when this node has joined, all members agree and there is no alarm. Members that have
   * left, are restarting, or are reached only through relays, are not compared.
   */
  readonly agreed: boolean
  readonly members: readonly CheckedMember[]
  readonly alarms: readonly string[]
}

/** How long changes took to reach one member. */
export interface TimedMember {
  readonly entity: EntityId
  readonly name: string
  /** The time of a sync request and its response without a change, in milliseconds. */
  readonly questionMs: readonly number[]
  /**
   * From each change until the member confirmed it, in milliseconds. A change that was not
   * confirmed within two seconds is missing.
   */
  readonly changeMs: readonly number[]
}

/** The result of `Node.roundTrips`. */
export interface RoundTripReport {
  readonly changes: number
  readonly members: readonly TimedMember[]
}

/** The cluster state of a key changed. */
export interface ChangeEvent<Value = unknown> {
  readonly channel: string
  readonly key: string
  /** Undefined when no live node published the key. */
  readonly before: Value | undefined
  readonly after: Value | undefined
  /** The entity whose entry, join or departure caused the change. */
  readonly by: EntityId
}

/**
 * A server's own entry for a key changed, whether or not the cluster state changed with it. After a
 * reconnection an entry can be reported again although it is the same.
 */
export interface EntryEvent<Value = unknown> {
  readonly channel: string
  readonly key: string
  readonly entity: EntityId
  /** Undefined when the server withdrew the entry, or its entries were discarded. */
  readonly value: Value | undefined
  /** As in `EntryView`. Of a withdrawn entry: when this node noticed. */
  readonly time: number
}

/**
 * The status of a member changed. The two servers of a standby pair have one entity ID, and each
 * has its own events.
 */
export interface MemberEvent {
  readonly entity: EntityId
  readonly name: string
  /** Undefined for a new member. */
  readonly from: MemberStatus | undefined
  readonly to: MemberStatus
  /** As in `MemberView`. */
  readonly reason?: string
}

/** A condition that needs an administrator. */
export interface Alarm {
  readonly kind:
    | 'entity-conflict'
    | 'entry-limit'
    | 'not-kept'
    | 'channel-differs'
    | 'alone'
    | 'unheard'
    | 'clock-differs'
    | 'value-refused'
    | 'open'
    | 'stalled'
    | 'heartbeat-differs'
    | 'partner-missing'
  /** Distinguishes it from other alarms of its kind, and stays the same while it lasts. */
  readonly subject: string
  /** Why this server cannot reach the others, in an alarm of the kind `alone`. */
  readonly cause?:
    | 'offline'
    | 'firewall'
    | 'unanswered'
    | 'port-taken'
    | 'cluster-key'
    | 'no-node'
    | 'cluster-name'
  readonly entity: EntityId
  /** For people: the condition and its remedy. */
  readonly sentence: string
}

/** An alarm is raised, or clears. */
export interface AlarmEvent extends Omit<Alarm, 'subject'> {
  /** As in `Alarm`. A node always gives it. */
  readonly subject?: string
  readonly phase: 'begun' | 'over'
}

/** The events of one channel by name. */
export interface ChannelEvents<Reference> {
  change: ChangeEvent<SummaryOf<Reference>>
  entry: EntryEvent<ValueOf<Reference>>
}

/** All events of a node by name. */
export interface NodeEvents {
  change: ChangeEvent
  entry: EntryEvent
  member: MemberEvent
  alarm: AlarmEvent
}
