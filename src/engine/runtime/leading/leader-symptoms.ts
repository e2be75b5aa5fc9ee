/** Explains why a call of `Node.lead` does not run its task, or could run it on two servers. */
import type { Symptom } from '../../model/condition.ts'
import type { InspectedNode } from '../../inspection/inspected.ts'
import { findLeader } from '../../inspection/members.ts'
import { countVotes, isMajority, publishes } from '../../membership/election/leader.ts'

export function electionSymptomOf(
  node: InspectedNode,
  channel: string,
  serverCount: number | undefined,
): Symptom | undefined {
  const voters = node.memberlist
    .servers()
    .filter((member) => member.status === 'alive' && publishes(member, channel))
  // One server of a pair has about half a vote.
  const votes = Math.round(2 * countVotes(voters)) / 2

  if (!isMajority(voters, serverCount ?? 1)) {
    const message = `Nobody leads ${channel} here: that takes a majority of ${serverCount} servers, and this server reaches ${votes}, including itself.`
    return { kind: 'no-leader', subject: channel, message }
  }
  if (findLeader(node, channel, serverCount ?? 1) === undefined) {
    return {
      kind: 'no-leader',
      subject: channel,
      message: `Nobody leads ${channel} here: the other servers are not responding, or their writes have not arrived yet.`,
      remedy: 'Check the network to the other servers.',
    }
  }
  if (serverCount !== undefined && votes > serverCount) {
    const message = `${votes} servers publish ${channel}, but its leader is chosen with servers: ${serverCount}. Both sides of a partition could lead.`
    return { kind: 'too-many-servers', subject: channel, message }
  }
  return undefined
}

export const lingeringTaskSymptomOf = (channel: string): Symptom => ({
  kind: 'no-leader',
  subject: channel,
  message: `The task of ${channel} has not ended, although its signal is aborted. The next leader waits for it.`,
  remedy: 'Pass the signal to everything that the task waits for.',
})
