/**
 * The wire format of the messages that replicate state between nodes: gossip messages, and the
 * requests and responses of a sync.
 *
 * Servers are upgraded one at a time, so different releases exchange these messages for days. Every
 * change to the format must follow these rules:
 *
 * - Append a new field to the end of its message, as a `trailing` field. An old node ignores it. A
 *   node that does not receive the field must behave as it did before the field existed.
 * - Never add a field to a head, to a list item, or to anything that other fields follow. An old
 *   node could not find where that structure ends, or verify its signature. New information about a
 *   node belongs in an optional property of the JSON description that the node publishes, where old
 *   nodes ignore it.
 * - Offer a change that old nodes cannot ignore under a new protocol name, and keep supporting the
 *   old protocol.
 */
import {
  bytes,
  codec,
  flag,
  list,
  struct,
  text,
  trailing,
  uint,
  type Field,
  type ValueOf,
} from './codec.ts'

/**
 * Reports that the sender suspects `peer` of having failed. `heartbeat` is the number of the last
 * heartbeat that the sender received from that peer. A newer heartbeat from the peer refutes the
 * suspicion.
 */
const suspicion = struct({ peer: text, heartbeat: uint })

/** The node either leaves for good, or expects to restart within the given time. */
export type Goodbye =
  | { readonly kind: 'leaves' }
  | { readonly kind: 'restarts'; readonly withinMs: number }

/**
 * Encodes a goodbye as one integer: 0 for no goodbye, 1 if the node leaves for good, and 1 +
 * `withinMs` if it expects to restart within that time.
 */
const goodbye: Field<Goodbye | undefined> = {
  write(encoder, value) {
    const returnMs = value?.kind === 'restarts' ? value.withinMs : 0
    uint.write(encoder, value === undefined ? 0 : 1 + returnMs)
  },
  read(decoder) {
    const encoded = uint.read(decoder)
    if (encoded === 0) return undefined
    return encoded === 1 ? { kind: 'leaves' } : { kind: 'restarts', withinMs: encoded - 1 }
  },
}

const headFields = {
  /** The author's peer ID. The author's key signs these fields. */
  peer: text,
  /** The heartbeat number, which the author increments for each head that it signs. */
  heartbeat: uint,
  /** The longest time until the author's next message, in milliseconds. */
  nextMs: uint,
  /** The number of keys that currently have a value in the author's feed. */
  entries: uint,
  /** The number of updates that the author has appended to its feed so far. */
  length: uint,
  /**
   * The update numbers at which the new segment (`start`) and the old segment (`oldStart`) begin.
   * The two are equal when no compaction is running.
   */
  start: uint,
  oldStart: uint,
  /** Hash over all updates that the feed still stores. Receivers verify their copy with it. */
  hash: bytes,
  /**
   * The number of the author's neighbours. If that does not cover all members, the receivers must
   * forward the message. The author sends 0 in an urgent message, to have it forwarded in any case.
   */
  connections: uint,
  suspects: list(suspicion),
  goodbye,
}

export const Head = codec(struct(headFields))
export type Head = ValueOf<typeof Head>

/**
 * Fields of the message that replicates a feed: a head, and consecutive updates from number `first`
 * on. Gossip carries only the newest updates. A message without updates is a heartbeat.
 */
const messageFields = { ...headFields, signature: bytes, first: uint, updates: list(bytes) }
const message = struct(messageFields)
export const Message = codec(message)
export type Message = ValueOf<typeof message>
export type SignedHead = Omit<Message, 'first' | 'updates'>

/** The root checksum of a channel's Merkle tree of lasting values. */
const rootChecksum = struct({ channel: text, sum: uint })
export type RootChecksum = ValueOf<typeof rootChecksum>

/** A message published through gossip. */
export const GossipMessage = codec(
  struct({
    ...messageFields,
    /** A digest of the list of members that the message's author considers live. */
    view: uint,
    /** Only in a goodbye: the channels whose lasting values the author persists. */
    saved: trailing(list(rootChecksum)),
  }),
)
export type GossipMessage = ValueOf<typeof GossipMessage>

/**
 * A message with one node's updates, as passed on in a sync response. If `ageMs` is present, the
 * responder has evidence that the author of those updates was alive that many milliseconds ago.
 */
export const PassedOn = codec(struct({ ...messageFields, ageMs: trailing(uint) }))
export type PassedOn = ValueOf<typeof PassedOn>

/** One element of a version vector: a node has the first `length` updates of `peer`'s feed. */
const versionVectorEntry = struct({ peer: text, length: uint })

/**
 * Requests all updates that are newer than the requester's version vector. The response is a stream
 * of one `SyncResponse`, then `LastingItems` parts, and then `PassedOn` messages.
 */
export const SyncRequest = codec(
  struct({
    heartbeat: message,
    versions: list(versionVectorEntry),
    /** Unused, and always empty. Every release needs the positions of the fields that follow. */
    lasting: list(struct({ channel: text, digest: uint })),
    /** Whether the requester wants a compressed response. */
    deflate: flag,
    /** The peers that the requester considers dead. */
    missed: list(text),
    /**
     * Peers that the requester suspects, has never heard from, or whose relayed heartbeat is late,
     * and peers for which another node has reported a higher heartbeat number than the requester
     * has seen. The responder sends any evidence that these peers, or those in `missed`, are alive.
     */
    overdue: list(text),
    /**
     * The checksums for a Merkle diff. `sums` has the requester's root checksum for each channel.
     * If a root differs from the responder's, a second request adds `buckets`: the bucket checksums
     * of the groups that differ.
     */
    sums: list(rootChecksum),
    buckets: list(
      struct({
        channel: text,
        mark: uint,
        groups: list(struct({ group: uint, sums: list(uint) })),
      }),
    ),
    /**
     * Whether this sync is itself a reaction to a sync in the opposite direction. A sync transfers
     * data one way only, so a responder that finds differing checksums in the second request starts
     * a "return" sync of its own. A return sync must not trigger yet another one, or the two nodes
     * would keep syncing for as long as values keep changing.
     */
    isReturn: flag,
    /**
     * Used by a consistency check to request checksums of the responder's values in the given
     * channels. Keys are hashed into slots, with one checksum per slot. For the slots listed in
     * `slots`, the responder sends the values too.
     */
    inquiry: list(struct({ channel: text, slots: list(uint) })),
    /**
     * The highest heartbeat number that the requester knows for each peer in `missed`, and then for
     * each in `overdue`. If a peer was restored from a snapshot, the requester ignores it until it
     * has passed that number, so the number must reach the peer even through relays.
     */
    heartbeats: list(uint),
  }),
)

export type SyncRequest = ValueOf<typeof SyncRequest>

/**
 * How far a node has got with joining the cluster. A `fetching` node expects data from a server
 * that it is dialling or syncing with. A `searching` node has no such transfer ahead, but is still
 * giving other servers time to appear, or has joined without the cluster's values.
 */
const joinStages = ['joined', 'fetching', 'searching'] as const
export type JoinStage = (typeof joinStages)[number]

const stage: Field<JoinStage> = {
  write: (encoder, value) => uint.write(encoder, joinStages.indexOf(value)),
  read: (decoder) => joinStages[uint.read(decoder)] ?? 'joined',
}

export const SyncResponse = codec(
  struct({
    /**
     * For the responder and each member that it knows: the length of that node's feed on the
     * responder, and whether the feed is active there.
     */
    feeds: list(struct({ peer: text, length: uint, isActive: flag })),
    /**
     * The highest heartbeat number of the requester that the responder knows. A number above
     * the requester's own means that the requester's machine was restored from a snapshot.
     */
    heartbeat: uint,
    /** The responder's wall clock, in milliseconds since 1970. */
    wallMs: uint,
    /**
     * The number of `LastingItems` parts in the response stream. They come directly after this
     * header, before any updates.
     */
    lastingParts: uint,
    /** Whether the parts that follow this header in the response stream are compressed. */
    deflate: flag,
    /** Whether checksums show that the two nodes have different lasting values. */
    differs: flag,
    /**
     * Peers that have left the cluster on purpose. The responder lists only peers that the request
     * names in `missed` or `overdue`.
     */
    left: list(text),
    /**
     * The responder's group checksums, for each channel whose root checksum differs from the
     * requester's. Only the first response of a sync has them. `mark` is the Merkle tree's change
     * counter. The requester echoes `mark` in its second request, so that the responder can also
     * send the values that have changed in between.
     */
    groups: list(struct({ channel: text, mark: uint, sums: list(uint) })),
    /**
     * The response to the request's `inquiry`, for a consistency check: checksums of the
     * responder's values in each channel, and the values that the requester asked to have listed.
     */
    shown: list(
      struct({ channel: text, sums: list(uint), values: list(struct({ key: text, text })) }),
    ),
    stage,
    /**
     * Set if the responder may lack lasting values that the requester had when it started: their
     * checksums differ, and the responder has never completed a sync with the requester.
     */
    needsFirstDiff: trailing(flag),
  }),
)
export type SyncResponse = ValueOf<typeof SyncResponse>

/**
 * One item of lasting state in a sync response. Normally `entry` is the JSON of a version. If `key`
 * is empty, `entry` instead holds a range of superseded dots.
 */
const lastingItem = struct({ channel: text, key: text, entry: text })
export type LastingItem = ValueOf<typeof lastingItem>

export const LastingItems = codec(list(lastingItem))
