/**
 * The latency measurement behind `Node.roundTrips`. It writes test changes, and times how long each
 * neighbour takes to receive and acknowledge them.
 */
import type { ChannelKey } from '../feed/segment.ts'
import type { Member } from '../membership/member.ts'
import { hasCaughtUp } from '../replication/sync/client.ts'
import type { RoundTripReport } from '../model/views.ts'
import type { InspectedNode } from './inspected.ts'

/** The key of the test changes. No node can open its channel, so applications never see them. */
export const probeKey: ChannelKey = { channel: '$probe', key: 'round-trip' }

/** How long to keep asking a member to acknowledge a change before leaving that sample out. */
const ackTimeoutMs = 2000

export interface RoundTripMeasurement {
  readonly changes: number
  /** Writes one test change. `index` counts the changes from 0. */
  readonly makeChange: (index: number) => void
  readonly signal: AbortSignal
}

export async function measureRoundTrips(
  node: InspectedNode,
  { changes, makeChange, signal }: RoundTripMeasurement,
): Promise<RoundTripReport> {
  const { clock } = node.settings
  const neighbours = node.memberlist.servers().filter(({ isConnected }) => isConnected)
  const timings = neighbours.map((member) => ({
    member,
    questionMs: [] as number[],
    changeMs: [] as number[],
  }))

  for (let index = 0; index < changes && !signal.aborted; index += 1) {
    const syncs = timings.map(async ({ member, questionMs }) => {
      const requestedAt = clock.now()
      await node.syncClient.sync(member.peer, 'round trip')
      questionMs.push(clock.now() - requestedAt)
    })
    await Promise.all(syncs)
    if (signal.aborted) break

    const changedAt = clock.now()
    makeChange(index)
    const acks = timings.map(async ({ member, changeMs }) => {
      if (await waitForAck(node, member, changedAt + ackTimeoutMs)) {
        changeMs.push(clock.now() - changedAt)
      }
    })
    await Promise.all(acks)
  }

  const members = timings.map(({ member: { description }, ...times }) => ({
    entity: description.entity,
    name: description.name,
    ...times,
  }))
  return { changes, members }
}

/**
 * Syncs with a member until it has all of this node's updates. Returns false if the deadline
 * passes, the member disconnects, or a sync fails.
 */
async function waitForAck(node: InspectedNode, member: Member, deadline: number): Promise<boolean> {
  const ownFeed = node.memberlist.self.feed
  while (member.isConnected && node.settings.clock.now() < deadline) {
    const result = await node.syncClient.sync(member.peer, 'round trip')
    if (result.kind === 'failed') return false
    if (hasCaughtUp(result.header, ownFeed)) return true
  }
  return false
}
