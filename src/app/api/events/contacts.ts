/**
 * Records when this node was in contact with each server. Of the writes that a server makes while it
 * is out of contact, this node later receives only the last one for each key.
 */
import { isUndated } from '../../../engine/model/timestamp.ts'
import type { Node } from '../../../engine/node/node.ts'
import type { MemberEvent } from '../../../engine/model/views.ts'

/** The most outages that are remembered, which is enough for five partitions of a large cluster. */
const maxOutages = 1000

/** A period in which a server was dead or cut off. `toMs` is infinite while the period lasts. */
export interface Outage {
  readonly entity: string
  readonly name: string
  readonly fromMs: number
  toMs: number
}

export class Contacts {
  /** The live servers of each entity ID, of which a pair has two, and since when any has been live. */
  readonly #contacts = new Map<string, { readonly names: Set<string>; readonly sinceMs: number }>()
  readonly #outages: Outage[] = []

  constructor(
    private readonly node: Node,
    private readonly startedAt: number,
  ) {
    for (const { entity, name, status } of node.members()) {
      this.onMember({ entity, name, from: undefined, to: status }, startedAt)
    }
    this.recordMissingServers()
  }

  onMember({ entity, name, to }: MemberEvent, timeMs: number): void {
    const contact = this.#contacts.get(entity)
    if (to !== 'dead' && to !== 'left') {
      if (contact === undefined) this.#beginContact(entity, name, timeMs)
      else contact.names.add(name)
      return
    }

    contact?.names.delete(name)
    if (contact === undefined || contact.names.size > 0) return
    this.#contacts.delete(entity)
    if (to === 'dead') this.#beginOutage(entity, name, timeMs)
  }

  /** A known server that is still missing after the join causes no `member` event. */
  recordMissingServers(): void {
    if (this.node.status !== 'running' || !this.node.hasJoined()) return

    for (const { kind, entity, server } of this.node.conditions()) {
      if (kind !== 'server-dead' || this.#contacts.has(entity)) continue
      if (this.#outages.some((outage) => outage.entity === entity)) continue
      this.#outages.push({ entity, name: server, fromMs: this.startedAt, toMs: Infinity })
    }
  }

  /** Whether a write that is arriving now was made while its server was out of contact. */
  isLate(entity: string, writtenAt: number): boolean {
    if (isUndated(writtenAt)) return false
    if (entity === this.node.entity) return writtenAt < this.startedAt
    // A frozen process is out of contact too, although it declares no server dead.
    if (writtenAt < (this.node.internals.longStalls.at(-1)?.toMs ?? 0)) return true
    return writtenAt < (this.#contacts.get(entity)?.sinceMs ?? Infinity)
  }

  /** Returns the outages that ended after `sinceMs`, and those of the servers that are still dead. */
  outagesSince(sinceMs: number): Outage[] {
    // A server that has been forgotten causes no event.
    const deadEntities = new Set(
      this.node.internals.monitor
        .conditions()
        .filter(({ kind }) => kind === 'server-dead')
        .map(({ entity }) => entity),
    )
    return this.#outages.filter(({ entity, toMs }) =>
      toMs === Infinity ? deadEntities.has(entity) : toMs >= sinceMs,
    )
  }

  /** Returns the long stalls of this process that ended after `sinceMs`, as outages of the others. */
  stallsSince(sinceMs: number): Outage[] {
    return this.node.internals.longStalls
      .filter(({ toMs }) => toMs >= Math.max(sinceMs, this.startedAt))
      .flatMap(({ servers, fromMs, toMs }) => servers.map((each) => ({ ...each, fromMs, toMs })))
  }

  #beginContact(entity: string, name: string, sinceMs: number): void {
    this.#contacts.set(entity, { names: new Set([name]), sinceMs })
    const outage = this.#outages.findLast((each) => each.entity === entity)
    if (outage?.toMs === Infinity) outage.toMs = sinceMs
  }

  #beginOutage(entity: string, name: string, timeMs: number): void {
    const members = this.node.status === 'running' ? this.node.members() : []
    const heardAgoMs = members.find((member) => member.entity === entity)?.heardAgoMs ?? 0
    this.#outages.push({ entity, name, fromMs: timeMs - heardAgoMs, toMs: Infinity })
    if (this.#outages.length > maxOutages) this.#outages.shift()
  }
}
