/** Gives each lasting write of this node a dot that no other write has. */
import { hash } from 'node:crypto'
import { entityDigitsOf, type Dot } from '../../../model/crdt/version.ts'
import type { OwnFeed } from '../../feed/own-feed.ts'

/** A writer of this run, with what it is derived from. */
interface Writer extends Pick<OwnFeed, 'entity' | 'continuedAfterHeartbeat'> {
  readonly id: string
}

export class DotGenerator {
  /** The last serial number in each channel. */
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

  /** Deletions are retired by their time, so they need no serial numbers. */
  tombstoneDot(): Dot {
    return { writer: this.#currentWriterId(), serial: 0 }
  }

  /** Whether any run of this server was this writer. */
  isThisServer(writer: string): boolean {
    return writer.startsWith(this.#serverId())
  }

  /** Whether an earlier run of this server was this writer. */
  isEarlierIncarnation(writer: string): boolean {
    return this.isThisServer(writer) && this.#writers.every(({ id }) => id !== writer)
  }

  /** This ID is the same in each run of a server, and differs between the servers of a pair. */
  #serverId(): string {
    return entityDigitsOf(this.ownFeed.entity) + hash('sha1', this.name, 'base64url').slice(0, 3)
  }

  /** A restored disk gets a new writer, and so does a machine that notices its rollback. */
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
