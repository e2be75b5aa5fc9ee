/**
 * Issues a write ID, called a dot, for each lasting value (one that outlives its author) that this
 * node writes. A dot is a writer ID and a serial number, and is unique within a state channel such
 * as `shared_db`. Nodes use dots to record which writes have been overwritten or deleted.
 */
import { hash } from 'node:crypto'
import { entityDigitsOf, type Dot } from '../../../model/crdt/version.ts'
import type { OwnFeed } from '../../feed/own-feed.ts'

/**
 * A writer ID that this process has used to label its writes, together with the inputs from which
 * the ID was derived. When one of the inputs changes, the process needs a new writer ID.
 */
interface Writer extends Pick<OwnFeed, 'entity' | 'continuedAfterHeartbeat'> {
  readonly id: string
}

export class DotGenerator {
  /** The last serial number that this process has given to a write, for each state channel. */
  readonly #lastSerials = new Map<string, number>()
  readonly #writers: Writer[] = []

  constructor(
    private readonly ownFeed: OwnFeed,
    private readonly name: string,
    private readonly incarnation: number,
  ) {}

  nextDot(channel: string): Dot {
    const serial = (this.#lastSerials.get(channel) ?? 0) + 1
    this.#lastSerials.set(channel, serial)
    return { writer: this.#currentWriterId(), serial }
  }

  /**
   * Returns the dot (write ID: writer and serial number) for a deletion. The serial number is
   * always 0, because old tombstones are discarded by timestamp and need no unique ID.
   */
  tombstoneDot(): Dot {
    return { writer: this.#currentWriterId(), serial: 0 }
  }

  /**
   * Whether a writer ID was issued by this server, either by the current process or before a
   * restart.
   */
  isThisServer(writer: string): boolean {
    return writer.startsWith(this.#serverId())
  }

  /** Whether a writer ID was issued by an earlier process of this server, before a restart. */
  isEarlierIncarnation(writer: string): boolean {
    return this.isThisServer(writer) && this.#writers.every(({ id }) => id !== writer)
  }

  /**
   * Returns the prefix that all writer IDs of this server share, even across restarts. The prefix
   * includes a hash of the server's name, because the entity ID is not unique: a server and its
   * standby have the same one.
   */
  #serverId(): string {
    return entityDigitsOf(this.ownFeed.entity) + hash('sha1', this.name, 'base64url').slice(0, 3)
  }

  /**
   * Returns the writer ID for new writes. Two different writes must never have the same writer ID
   * and serial number, even if the disk or the whole machine was restored from a backup. The ID
   * therefore changes at each start, and when this node notices a rollback to a snapshot.
   */
  #currentWriterId(): string {
    const { peer, entity, continuedAfterHeartbeat } = this.ownFeed
    const existing = this.#writers.find(
      (writer) =>
        writer.entity === entity && writer.continuedAfterHeartbeat === continuedAfterHeartbeat,
    )
    if (existing !== undefined) return existing.id

    const origin = `${peer} ${entity} ${this.incarnation} ${continuedAfterHeartbeat}`
    const id = this.#serverId() + hash('sha1', origin, 'base64url').slice(0, 8)
    this.#writers.push({ entity, continuedAfterHeartbeat, id })
    return id
  }
}
