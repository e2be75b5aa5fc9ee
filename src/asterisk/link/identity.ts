/** Gives a node and its Asterisk the same entity ID, or reports that they have different ones. */
import type { Log } from '../../cluster/environment.ts'
import { dockerAddresses } from '../../cluster/network/identity.ts'
import type { Node } from '../../cluster/node.ts'
import type { EntityId } from '../../model/entity-id.ts'
import type { Problems } from '../problems.ts'
import type { Store } from '../storage/store.ts'

export interface IdentityOptions {
  readonly node: Node
  /** Whether the user chose the entity ID of the node. */
  readonly isEntityFixed: boolean
  readonly store: Store
  readonly problems: Problems
  readonly log: Log
}

export class Identity {
  /** The entity ID in the last report of Asterisk. */
  reported: EntityId | undefined
  /** Whether that differs from the ID that the user chose. Then no state is exchanged. */
  hasConflict = false
  /** The entity ID that the node has without Asterisk. */
  #default: EntityId = ''
  /** Containers on other hosts can have these entity IDs too, so the node does not adopt them. */
  readonly #ambiguous = dockerAddresses()

  constructor(private readonly options: IdentityOptions) {}

  /** The entity ID of Asterisk, as far as it is known. */
  get asterisk(): EntityId {
    return this.reported ?? this.options.node.entity
  }

  /** In a container, Asterisk can have the entity ID of any node, and only a report shows it. */
  get isUncertain(): boolean {
    return this.reported === undefined && this.#ambiguous.length > 0
  }

  /**
   * The entity ID under which Asterisk gets the states of a server. If the IDs of this node and of
   * Asterisk differ, they are swapped, because another node can have that of Asterisk.
   */
  toAsterisk(entity: EntityId): EntityId {
    const { node } = this.options
    if (entity === node.entity) return this.asterisk
    return entity === this.asterisk ? node.entity : entity
  }

  /**
   * Continues with the entity ID that the node last adopted, since Asterisk does not run on a
   * standby. A copy of this disk on another machine has another default ID, and so finds none.
   */
  async restore(): Promise<void> {
    const { node, isEntityFixed, store } = this.options
    this.#default = node.entity

    const adopted = store.entities.get(node.entity) ?? ''
    const isValid = /^([0-9a-f]{2}:){5}[0-9a-f]{2}$/.test(adopted)
    if (isValid && !isEntityFixed) await node.useEntity(adopted)
  }

  /** A node without a fixed entity ID adopts that of the report. */
  onReport(entity: EntityId): void {
    const { node, isEntityFixed, store, problems, log } = this.options
    const differs = entity !== node.entity && !this.#ambiguous.includes(entity)
    this.reported = entity
    this.hasConflict = differs && isEntityFixed

    if (this.hasConflict) {
      return problems.raise('entity-conflict', {
        message: `Asterisk has the entity ID ${entity} and this node has ${node.entity}, so they exchange no states.`,
        remedy: `Remove entity_id from lampfield.conf, or set "entityid = ${node.entity}" in asterisk.conf and restart Asterisk.`,
      })
    }

    if (differs) {
      log.info(`asterisk: this node adopts the entity ID of its Asterisk, ${entity}`)
      void node.useEntity(entity)
      store.entities.set(this.#default, entity)
    }
    problems.clear('entity-conflict')
  }
}
