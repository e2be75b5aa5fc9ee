/** Gives a node and its Asterisk the same entity ID, or reports that they have different ones. */
import type { Log } from '../../cluster/environment.ts'
import { dockerAddresses } from '../../cluster/network/identity.ts'
import type { Node } from '../../cluster/node.ts'
import type { EntityId } from '../../model/entity-id.ts'
import type { Journal } from '../storage/journal.ts'
import type { Problems } from '../problems.ts'
import type { LinkState } from '../reconciler/report.ts'

export interface IdentityOptions {
  readonly node: Node
  /** Whether the user chose the entity ID of the node. */
  readonly isFixed: boolean
  /** Maps the node's own entity ID to the one that it took from Asterisk. */
  readonly journal: Journal
  readonly problems: Problems
  readonly log: Log
}

export class Identity {
  /** The entity ID of Asterisk, known from its first report. */
  reported: EntityId | undefined
  readonly #options: IdentityOptions
  /** The entity ID that the node has without Asterisk. */
  #own: EntityId = ''
  /** Entity IDs that the Asterisk of another server can have too. The node does not take them. */
  readonly #shared = dockerAddresses()

  constructor(options: IdentityOptions) {
    this.#options = options
  }

  /**
   * Continues with the entity ID that the node last took from Asterisk, which on a standby does not
   * run. A copy of this disk on another machine has another ID of its own, and so finds none.
   */
  async resume(): Promise<void> {
    const { node, isFixed, journal } = this.#options
    await journal.load()
    this.#own = node.entity

    const taken = journal.get(node.entity) ?? ''
    if (!isFixed && /^([0-9a-f]{2}:){5}[0-9a-f]{2}$/.test(taken)) await node.useEntity(taken)
  }

  /**
   * Takes the entity ID of a report, and returns whether Asterisk and the node are now the same
   * server. A node without a chosen entity ID takes that of Asterisk.
   */
  accept(entity: EntityId): boolean {
    const { node, isFixed, journal, problems, log } = this.#options
    this.reported = entity

    const isOther = entity !== node.entity && !this.#shared.includes(entity)
    if (isOther && isFixed) {
      problems.set(
        'entity',
        `Asterisk has the entity ID ${entity} and this node has ${node.entity}, so they ` +
          'exchange nothing: remove entity_id from lampfield.conf, or set ' +
          `"entityid = ${node.entity}" in asterisk.conf and restart Asterisk.`,
      )
      return false
    }

    if (isOther) {
      log.info(`asterisk: this node takes the entity ID of its Asterisk, ${entity}`)
      void node.useEntity(entity)
      journal.set(this.#own, entity)
    }
    problems.set('entity', undefined)
    return true
  }

  /**
   * The entity ID that Asterisk takes for its own, or undefined while the node must wait for it. In
   * a container only a report shows it. An Asterisk that has caught up without any has no states.
   */
  assumed(deviceLink: LinkState): EntityId | undefined {
    const mustWait = this.#shared.length > 0 && deviceLink !== 'in step'
    return this.reported ?? (mustWait ? undefined : this.#options.node.entity)
  }
}
