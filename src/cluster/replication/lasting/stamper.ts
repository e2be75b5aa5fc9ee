/** Gives each lasting write of this node a dot that no other write has. */
import { hash } from 'node:crypto'
import { digitsOf, type Dot } from '../../../model/crdt/version.ts'
import type { OwnFeed } from '../../feed/own-feed.ts'

/** A writer of this run, with what it is derived from. */
interface Writer extends Pick<OwnFeed, 'entity' | 'continuedAfter'> {
  readonly id: string
}

export class Stamper {
  /** The last serial number in each channel. */
  readonly #serials = new Map<string, number>()
  readonly #writers: Writer[] = []

  constructor(
    private readonly own: OwnFeed,
    private readonly name: string,
    private readonly incarnation: number,
  ) {}

  nextDot(channel: string): Dot {
    const serial = (this.#serials.get(channel) ?? 0) + 1
    this.#serials.set(channel, serial)
    return { writer: this.#writer(), serial }
  }

  /** Deletions are retired by their time, so they need no serial numbers. */
  deletionDot(): Dot {
    return { writer: this.#writer(), serial: 0 }
  }

  /** Whether any run of this server was this writer. */
  isThisServer(writer: string): boolean {
    return writer.startsWith(this.#serverId())
  }

  /** Whether an earlier run of this server was this writer. */
  isEarlierRun(writer: string): boolean {
    return this.isThisServer(writer) && this.#writers.every(({ id }) => id !== writer)
  }

  /** This ID is the same in each run of a server, and differs between the servers of a pair. */
  #serverId(): string {
    return digitsOf(this.own.entity) + hash('sha1', this.name, 'base64url').slice(0, 3)
  }

  /** A restored disk gets a new writer, and so does a machine that notices its rollback. */
  #writer(): string {
    const { peer, entity, continuedAfter } = this.own
    const known = this.#writers.find(
      (each) => each.entity === entity && each.continuedAfter === continuedAfter,
    )
    if (known !== undefined) return known.id

    const origin = `${peer} ${entity} ${this.incarnation} ${continuedAfter}`
    const id = this.#serverId() + hash('sha1', origin, 'base64url').slice(0, 8)
    this.#writers.push({ entity, continuedAfter, id })
    return id
  }
}
