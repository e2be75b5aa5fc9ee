/** Measures how long a change takes to reach each neighbour. */
import type { Member } from '../membership/member.ts'
import { hasCaughtUp } from '../replication/sync/client.ts'
import type { RoundTripReport } from '../views.ts'
import type { Inspected } from './inspected.ts'

/** A change that a member has not confirmed after this time is left out of the measurement. */
const confirmMs = 2000

export interface Measurement {
  readonly changes: number
  /** Makes the change with this number. */
  readonly change: (number: number) => void
  readonly signal: AbortSignal
}

export async function roundTrips(
  node: Inspected,
  { changes, change, signal }: Measurement,
): Promise<RoundTripReport> {
  const { clock } = node.settings
  const neighbours = node.memberlist.servers().filter(({ isConnected }) => isConnected)
  const timed = neighbours.map((member) => ({
    member,
    questionMs: [] as number[],
    changeMs: [] as number[],
  }))

  for (let number = 0; number < changes && !signal.aborted; number += 1) {
    const syncs = timed.map(async ({ member, questionMs }) => {
      const askedAt = clock.now()
      await node.client.sync(member.peer, 'round trip')
      questionMs.push(clock.now() - askedAt)
    })
    await Promise.all(syncs)
    if (signal.aborted) break

    const changedAt = clock.now()
    change(number)
    const confirmations = timed.map(async ({ member, changeMs }) => {
      if (await confirms(node, member, changedAt + confirmMs)) {
        changeMs.push(clock.now() - changedAt)
      }
    })
    await Promise.all(confirmations)
  }

  const members = timed.map(({ member: { description }, ...times }) => ({
    entity: description.entity,
    name: description.name,
    ...times,
  }))
  return { changes, members }
}

/** Whether a member has all updates of this node before a deadline. */
async function confirms(node: Inspected, member: Member, deadline: number): Promise<boolean> {
  const own = node.memberlist.self.feed
  while (member.isConnected && node.settings.clock.now() < deadline) {
    const result = await node.client.sync(member.peer, 'round trip')
    if (result.kind === 'failed') return false
    if (hasCaughtUp(result.header, own)) return true
  }
  return false
}
