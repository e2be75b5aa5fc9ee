/** Releases 0.3 and 0.4 compare one digest for each channel, and then send all lasting values. */
import type { EventSink } from '../../event-queue.ts'
import type { SyncRequest } from '../../feed/messages.ts'
import type { Member } from '../../membership/member.ts'
import type { Memberlist } from '../../membership/memberlist.ts'
import type { ReplicationEvent } from '../events.ts'
import { differingChannels, digestsOf, oldPartsFor, type LastingAnswer } from '../lasting-sync.ts'
import type { Lasting } from '../lasting.ts'

export class DigestExchange {
  readonly #ofLaterReleases = new WeakSet<Member>()
  readonly #lastDigests = new WeakMap<Member, string>()

  constructor(
    readonly memberlist: Memberlist,
    readonly lasting: Lasting,
    readonly events: EventSink<ReplicationEvent>,
  ) {}

  noteLaterRelease(member: Member): void {
    this.#ofLaterReleases.add(member)
  }

  digestsFor(member: Member | undefined): SyncRequest['lasting'] {
    return member !== undefined && this.#ofLaterReleases.has(member) ? [] : digestsOf(this.lasting)
  }

  answer(member: Member, { lasting: digests = [] }: SyncRequest): LastingAnswer {
    const channels = differingChannels(this.lasting, digests)
    const text = JSON.stringify(digests)
    if (channels.length > 0 && this.#lastDigests.get(member) !== text) {
      this.events.emit({ type: 'sync-wanted', peer: member.peer })
    }
    this.#lastDigests.set(member, text)

    const active = this.memberlist.all().flatMap(({ feed }) => (feed.isActive ? feed : []))
    const parts = oldPartsFor(this.lasting, channels, active)
    return { differs: channels.length > 0, groups: undefined, parts }
  }
}
