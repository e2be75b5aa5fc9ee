/** Keeps the description of this node up to date in its feed. */
import type { EntityId } from '../../model/entity-id.ts'
import { messageOf } from '../../model/error.ts'
import { descriptionKey } from '../feed/feed.ts'
import type { Departures } from '../membership/departures.ts'
import {
  factsOf,
  type DescribedChannel,
  type Description,
  type Facts,
} from '../membership/description.ts'
import { describeSite } from '../membership/liveness/distance.ts'
import type { Memberlist } from '../membership/memberlist.ts'
import type { Roster } from '../membership/roster.ts'
import type { Network } from '../network/network.ts'
import type { Settings } from '../options.ts'
import type { Gossip } from '../replication/gossip.ts'
import type { Replica } from '../replication/replica.ts'

/** What the application has told its node. It outlasts a run. */
export interface Role {
  isStandby: boolean
  facts: () => Facts
}

/** Who this node is in the present run. */
export interface Run {
  readonly entity: EntityId
  readonly incarnation: number
}

export interface SelfDescriptionParts {
  readonly settings: Settings
  readonly role: Readonly<Role>
  readonly memberlist: Memberlist
  readonly departures: Pick<Departures, 'forgets'>
  readonly roster: Pick<Roster, 'partner'>
  readonly network: Pick<Network, 'addresses'>
  readonly replica: Pick<Replica, 'setOwn'>
  readonly gossip: Pick<Gossip, 'commitSoon'>
}

export class SelfDescription {
  /** The last facts that the application gave. */
  #facts: Facts = {}
  #isFactsFailing = false

  constructor(private readonly parts: SelfDescriptionParts) {}

  /** Publishes the description if it has changed. */
  publish(run: Run): void {
    const { memberlist, replica, gossip } = this.parts
    const { channel, key } = descriptionKey
    this.#askForFacts()
    const description = this.#describe(run)
    const known = memberlist.self.feed.get(channel, key)
    if (JSON.stringify(known?.value) === JSON.stringify(description)) return

    const time = (known?.time ?? 0) + 1
    replica.setOwn(channel, key, { value: description, time, stamp: undefined })
    gossip.commitSoon()
  }

  /** A timer calls this, so an uncaught error of the application would end the process. */
  #askForFacts(): void {
    const { role, settings } = this.parts
    try {
      this.#facts = factsOf(role.facts())
      this.#isFactsFailing = false
    } catch (error) {
      const message = `the function given to introduce throws "${messageOf(error)}": the earlier facts stay`
      if (!this.#isFactsFailing) settings.log.warn(message)
      this.#isFactsFailing = true
    }
  }

  #describe({ entity, incarnation }: Run): Description {
    const { settings, role, memberlist, departures, roster, network } = this.parts
    const { name, entityId, storage, dataDirectory, heartbeatMs } = settings
    const { partner } = roster
    const { forgets } = departures
    return {
      entity,
      name,
      incarnation,
      channels: describedChannelsOf(settings),
      addresses: network.addresses(),
      facts: this.#facts,
      isTemporary: [entityId, storage, dataDirectory].every((option) => option === undefined),
      ...(role.isStandby && { isStandby: true }),
      ...(partner !== undefined && { partner }),
      heartbeatMs,
      ...describeSite(memberlist.self, memberlist.live()),
      ...(forgets.length > 0 && { forgets }),
    }
  }
}

function describedChannelsOf({ channels }: Settings): DescribedChannel[] {
  return [...channels.values()].map((open) => ({ ...open, channel: open.channel.name }))
}
