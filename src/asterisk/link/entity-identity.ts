/** Gives a node and its Asterisk the same entity ID, or reports that they have different ones. */
import type { Log } from '../../cluster/environment.ts'
import { dockerMacAddresses } from '../../cluster/network/identity.ts'
import type { Node } from '../../cluster/node.ts'
import type { EntityId } from '../../model/entity-id.ts'
import type { ProblemTracker } from '../problems.ts'
import type { BridgeStore } from '../storage/store.ts'

export interface EntityIdentityOptions {
  readonly node: Node
  /** Whether the user chose the entity ID of the node. */
  readonly isEntityFixed: boolean
  readonly store: BridgeStore
  readonly problems: ProblemTracker
  readonly log: Log
}

export class EntityIdentity {
  /** The entity ID in the last report of Asterisk. */
  reportedId: EntityId | undefined
  /** Whether that differs from the ID that the user chose. Then no state is exchanged. */
  hasConflict = false
  /** The entity ID that the node has without Asterisk. */
  #defaultId: EntityId = ''
  /** Containers on other hosts can have these entity IDs too, so the node does not adopt them. */
  readonly #ambiguousIds = dockerMacAddresses()

  constructor(private readonly options: EntityIdentityOptions) {}

  /** The entity ID of Asterisk, as far as it is known. */
  get asteriskId(): EntityId {
    return this.reportedId ?? this.options.node.entity
  }

  /** In a container, Asterisk can have the entity ID of any node, and only a report shows it. */
  get isUncertain(): boolean {
    return this.reportedId === undefined && this.#ambiguousIds.length > 0
  }

  /**
   * The entity ID under which Asterisk gets the states of a server. If the IDs of this node and of
   * Asterisk differ, they are swapped, because another node can have that of Asterisk.
   */
  translateForAsterisk(entity: EntityId): EntityId {
    const { node } = this.options
    if (entity === node.entity) return this.asteriskId
    return entity === this.asteriskId ? node.entity : entity
  }

  /**
   * Continues with the entity ID that the node last adopted, since Asterisk does not run on a
   * standby. A copy of this disk on another machine has another default ID, and so finds none.
   */
  async restore(): Promise<void> {
    const { node, isEntityFixed, store } = this.options
    this.#defaultId = node.entity

    const adoptedId = store.adoptedEntityIds.get(node.entity) ?? ''
    const isValid = /^([0-9a-f]{2}:){5}[0-9a-f]{2}$/.test(adoptedId)
    if (isValid && !isEntityFixed) await node.useEntity(adoptedId)
  }

  /** A node without a fixed entity ID adopts that of the report. */
  onReport(entity: EntityId): void {
    const { node, isEntityFixed, store, problems, log } = this.options
    const isDifferent = entity !== node.entity && !this.#ambiguousIds.includes(entity)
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
      void node.useEntity(entity)
      store.adoptedEntityIds.set(this.#defaultId, entity)
    }
    problems.clear('entity-conflict')
  }
}
