/** Types of the plain data that a node's methods return and its events carry. */
import type { ChannelRole, SummaryOf, ValueOf } from './channel.ts'
import type { Condition, LibraryConditionKind } from './condition.ts'
import type { EntityId } from './entity-id.ts'

/**
 * The status of a member as seen by this node, whose own status is `self`. The entries of a
 * `suspect` member still count towards the cluster state.
 */
export type MemberStatus = 'self' | 'alive' | 'suspect' | 'dead' | 'left'

/**
 * A cluster member, as returned by `Node.members`. Like all views, it is plain data that can be
 * serialized as JSON.
 */
export interface MemberView {
  readonly entity: EntityId
  readonly name: string
  readonly peer: string
  readonly status: MemberStatus
  /** Why the member is suspect or dead, for example "its port is closed". */
  readonly reason?: string
  /** Whether the member is the standby of a failover pair. See `Node.standBy`. */
  readonly standby: boolean
  /**
   * Whether this node has a direct connection to the member. Without one, other nodes relay the
   * member's messages.
   */
  readonly connected: boolean
  readonly addresses: readonly string[]
  readonly channels: readonly ChannelRole[]
  /**
   * A number that increases with each restart of the member. It is based on the member's start
   * time, in milliseconds since 1970 on the member's clock. It also increases if the member returns
   * from a partition in which it was forgotten.
   */
  readonly incarnation: number
  /** Milliseconds since the member's status last changed. */
  readonly statusForMs: number
  /** Milliseconds since the member's last message. */
  readonly heardAgoMs: number
  /**
   * The round-trip time of the last sync request to the member, in milliseconds. Undefined if there
   * is no direct connection.
   */
  readonly roundTripMs: number | undefined
  /** `far` if the member is across a WAN link, and `near` otherwise. */
  readonly distance: 'near' | 'far'
  /**
   * The failure timeout in milliseconds. If no node hears from the member for this long, the
   * member's entries are discarded. An isolated node takes longer to notice, because it pings only
   * two members at a time.
   */
  readonly silenceMaxMs: number
  /** Whether this node has received all of the member's updates. */
  readonly complete: boolean
  /**
   * The number of entries that the member publishes. It leaves out lasting values from before the
   * member's restart, and can leave out values in `shared_db` that all servers have received.
   */
  readonly entries: number
  /** Human-readable messages for the alarms that concern the member. */
  readonly alarms: readonly string[]
  /** The member's alarms as structured data. */
  readonly alarmDetails?: readonly Alarm[]
  /** Metadata published by the member's application. See `Node.introduce`. */
  readonly facts: Readonly<Record<string, string>>
}

/** One of this node's channels, as returned by `Node.channels`. */
export interface ChannelView extends ChannelRole {
  /** The number of keys that have a value, or 0 if this node does not subscribe. */
  readonly keys: number
  /**
   * The number of lasting values (which outlive their writer) stored on this node. Absent if the
   * node stores no lasting values and no deletions for the channel.
   */
  readonly lastingValues?: number
  /** The number of deleted keys (tombstones) that this node remembers. */
  readonly deletions?: number
  /** The number of entries that this node publishes. */
  readonly ownEntries: number
  /** The number of live members that publish the channel, including this node. */
  readonly publishers: number
  /** The number of live members that subscribe to the channel, including this node. */
  readonly subscribers: number
}

/** A key and its cluster state, as returned by `Node.list`. */
export interface ValueView<Value = unknown> {
  readonly key: string
  readonly value: Value
  /**
   * When the value expires, in milliseconds since 1970 on this node's clock. Absent if this node
   * knows of no expiry.
   */
  readonly expiresAt?: number
}

/** The value that one server publishes for a key, as returned by `Node.entries`. */
export interface EntryView<Value = unknown> {
  readonly key: string
  readonly entity: EntityId
  /** The name of the server that published the entry. */
  readonly name: string
  readonly value: Value
  /**
   * When the entry was published, in milliseconds since 1970 on the publishing server's clock. It
   * can be 0, for example for a mailbox that was empty when it was first reported.
   */
  readonly time: number
  readonly status: MemberStatus
  /** Whether this entry contributes to the key's combined value, the cluster state. */
  readonly counted: boolean
  /**
   * When the entry expires, in milliseconds since 1970 on this node's clock. Absent if this node
   * knows of no expiry.
   */
  readonly expiresAt?: number
}

/** The result of `Node.explain`: how the cluster state of a key was determined. */
export interface Explanation<Summary = unknown> {
  readonly channel: string
  readonly key: string
  /**
   * The cluster state of the key: the combined value of all servers. Undefined if the key has no
   * value.
   */
  readonly value: Summary | undefined
  readonly entries: readonly EntryView[]
  /** A human-readable description of the rule that determined the value. */
  readonly rule: string
  /**
   * The entity ID of the key's last writer. Only present for lasting keys, whose values outlive
   * their writer.
   */
  readonly setBy?: EntityId
  /**
   * When the value expires, in milliseconds since 1970 on this node's clock. Absent if this node
   * knows of no expiry.
   */
  readonly expiresAt?: number
}

/** The result of comparing this node's state with one member's state. */
export interface CheckedMember {
  readonly entity: EntityId
  readonly name: string
  readonly verdict: 'agrees' | 'differs' | 'unreachable'
  /** Human-readable messages that describe the differences, or why the member is unreachable. */
  readonly findings: readonly string[]
}

/** The result of `Node.check`, which compares this node's state with the other members' states. */
export interface CheckReport {
  /**
   * True if this node has joined, all members are reachable and agree, and there are no alarms.
   * Members that have left, are restarting, or are reachable only indirectly are ignored.
   */
  readonly agreed: boolean
  readonly members: readonly CheckedMember[]
  readonly alarms: readonly string[]
}

/** The latencies that `Node.roundTrips` measured for one member. */
export interface TimedMember {
  readonly entity: EntityId
  readonly name: string
  /** Baseline round-trip times in milliseconds, measured with requests that change nothing. */
  readonly questionMs: readonly number[]
  /**
   * The time from each change until the member acknowledged it, in milliseconds. Changes that were
   * not acknowledged within two seconds are omitted.
   */
  readonly changeMs: readonly number[]
}

/** The result of `Node.roundTrips`. */
export interface RoundTripReport {
  readonly changes: number
  readonly members: readonly TimedMember[]
}

/** The data of a `change` event, which is emitted when the cluster state of a key changes. */
export interface ChangeEvent<Value = unknown> {
  readonly channel: string
  readonly key: string
  /** The key's previous combined value. Undefined if there was none. */
  readonly before: Value | undefined
  /** The key's new combined value. Undefined if the key no longer has a value. */
  readonly after: Value | undefined
  /** The entity ID of the server that caused the change by writing an entry, joining or leaving. */
  readonly by: EntityId
}

/**
 * The data of an `entry` event, which is emitted when one server's entry for a key changes, even if
 * the cluster state stays the same. After a reconnection, an unchanged entry may be reported again.
 */
export interface EntryEvent<Value = unknown> {
  readonly channel: string
  readonly key: string
  readonly entity: EntityId
  /**
   * The server's new value. Undefined if the server removed the entry, or if its entries were
   * discarded.
   */
  readonly value: Value | undefined
  /**
   * When the entry was published, as in `EntryView`. For a removed entry, the time at which this
   * node noticed the removal.
   */
  readonly time: number
}

/**
 * The data of a `member` event, which is emitted when the status of a member changes. The two
 * servers of a standby pair share an entity ID, but are reported separately.
 */
export interface MemberEvent {
  readonly entity: EntityId
  readonly name: string
  /** The previous status. Undefined for a new member. */
  readonly from: MemberStatus | undefined
  readonly to: MemberStatus
  /** Why the member is suspect or dead, as in `MemberView`. */
  readonly reason?: string
}

/** A problem that needs an administrator's attention. */
export interface Alarm {
  /**
   * A kind of condition, such as `alone` or `entry-limit`. Some kinds, such as `server-dead`, are
   * only reported by the event `condition`.
   */
  readonly kind: LibraryConditionKind
  /**
   * Distinguishes this alarm from others of the same kind. The subject does not change while the
   * alarm is active.
   */
  readonly subject: string
  /** Why this server cannot reach the others. Only present for alarms of the kind `alone`. */
  readonly cause?:
    | 'offline'
    | 'firewall'
    | 'unanswered'
    | 'port-taken'
    | 'cluster-key'
    | 'no-node'
    | 'cluster-name'
  readonly entity: EntityId
  /** A human-readable message that describes the problem and its remedy. */
  readonly sentence: string
}

/**
 * The data of an `alarm` event, which is emitted when an alarm is raised (phase `begun`) or cleared
 * (phase `over`). The event `condition` reports these alarms too, and all other conditions.
 */
export interface AlarmEvent extends Omit<Alarm, 'subject'> {
  /** Distinguishes the alarm from others of its kind. */
  readonly subject?: string
  readonly phase: 'begun' | 'over'
}

/**
 * The data of a `condition` event, which is emitted when any condition of `Node.conditions` begins
 * (phase `begun`) or ends (phase `over`). A change of severity causes two events: `begun` with the
 * new severity, and then `over` with the old one. An alarm that began before the node was restarted
 * can end after the restart.
 */
export interface ConditionEvent extends Condition {
  readonly phase: 'begun' | 'over'
}

/** Maps event names to their data types, for listeners that are restricted to one channel. */
export interface ChannelEvents<Reference> {
  change: ChangeEvent<SummaryOf<Reference>>
  entry: EntryEvent<ValueOf<Reference>>
}

/** Maps the name of each event that a node emits to its data type. Future releases may add more. */
export interface NodeEventMap {
  change: ChangeEvent
  entry: EntryEvent
  member: MemberEvent
  alarm: AlarmEvent
  condition: ConditionEvent
}
