/**
 * Makes a node adopt the entity ID of its Asterisk, or reports a conflict if the user has
 * configured a different ID for the node.
 */
import type { Log } from '../../../engine/basics/log.ts'
import { dockerMacAddresses } from '../../../engine/network/identity.ts'
import type { Node } from '../../../engine/node/node.ts'
import type { EntityId } from '../../../engine/model/entity-id.ts'
import type { ProblemTracker } from '../problems.ts'
import type { BridgeStore } from '../storage/store.ts'

export interface EntityIdentityOptions {
  readonly node: Node
  /** Whether the user configured the node's entity ID explicitly. */
  readonly isEntityFixed: boolean
  readonly store: BridgeStore
  readonly problems: ProblemTracker
  readonly log: Log
}

export class EntityIdentity {
  /** The entity ID in Asterisk's most recent report. */
  reportedId: EntityId | undefined
  /**
   * Whether Asterisk's entity ID differs from the ID that the user configured for this node. No
   * states are exchanged during a conflict.
   */
  hasConflict = false
  /** The entity ID that the node started with, before adopting Asterisk's. */
  #defaultId: EntityId = ''
  /**
   * Entity IDs that the node never adopts. They are MAC addresses assigned by Docker, which
   * containers on other hosts can have too.
   */
  readonly #dockerMacAddresses = dockerMacAddresses()

  constructor(private readonly options: EntityIdentityOptions) {}

  /** Asterisk's entity ID. Before Asterisk's first report, the node's own ID is assumed. */
  get asteriskId(): EntityId {
    return this.reportedId ?? this.options.node.entity
  }

  /**
   * Whether Asterisk's entity ID is still unknown and cannot safely be guessed. This happens in
   * Docker before Asterisk's first report. Asterisk derives its ID from its MAC address, and
   * containers on different hosts can have the same address, so the ID may be that of another node.
   */
  get isAsteriskIdUncertain(): boolean {
    return this.reportedId === undefined && this.#dockerMacAddresses.length > 0
  }

  /**
   * Returns the entity ID to use when sending a server's states to Asterisk. This is normally the
   * server's ID. In Docker, however, Asterisk's ID can differ from this node's and equal another
   * node's. This node's ID and Asterisk's are therefore swapped, so that Asterisk treats only this
   * node's states as local.
   */
  translateForAsterisk(entity: EntityId): EntityId {
    const { node } = this.options
    if (entity === node.entity) return this.asteriskId
    return entity === this.asteriskId ? node.entity : entity
  }

  /**
   * Restores the entity ID that the node last adopted from Asterisk. A standby depends on this,
   * because it has no running Asterisk to learn the ID from. The adopted ID is stored under the ID
   * that the node started with. If that ID comes from a MAC address, as it normally does, a copy of
   * the disk on another machine does not inherit the adopted ID.
   */
  async restore(): Promise<void> {
    const { node, isEntityFixed, store } = this.options
    this.#defaultId = node.entity

    const adoptedId = store.adoptedEntityIds.get(node.entity) ?? ''
    const isValid = /^([0-9a-f]{2}:){5}[0-9a-f]{2}$/.test(adoptedId)
    if (isValid && !isEntityFixed) await node.useEntity(adoptedId)
  }

  /**
   * Handles the entity ID in a report from Asterisk. The node adopts an ID that differs from its
   * own, or raises a conflict if its own ID was configured explicitly. An ID that is a MAC address
   * assigned by Docker causes neither, because it may not be unique.
   */
  onReport(entity: EntityId): void {
    const { node, isEntityFixed, store, problems, log } = this.options
    const isDifferent = entity !== node.entity && !this.#dockerMacAddresses.includes(entity)
    this.reportedId = entity
    this.hasConflict = isDifferent && isEntityFixed

    if (this.hasConflict) {
      return problems.raise('entity-conflict', {
        message: `Asterisk has the entity ID ${entity} and this node has ${node.entity}, so they exchange no states.`,
        remedy: `Remove entity_id from lampfield.conf, or set "entityid = ${node.entity}" in asterisk.conf and restart Asterisk.`,
      })
    }

    if (isDifferent) {
      log.info(`asterisk: this node adopts the entity ID of its Asterisk, ${entity}`)
      node.internals.runInBackground('adopting an entity ID', node.useEntity(entity))
      store.adoptedEntityIds.set(this.#defaultId, entity)
    }
    problems.clear('entity-conflict')
  }
}
