/**
 * HTTP routes for the servers of the cluster. `/members` lists the servers or removes a
 * decommissioned one, `/check` compares their states with this node's, and `/roundTrips` measures
 * how long they take to acknowledge a change.
 */
import type { Node } from '../../../engine/node/node.ts'
import { SharedTask } from '../../../engine/basics/waiting.ts'
import {
  isLibraryConditionKind,
  formatConditions,
  severities,
} from '../../../engine/model/condition.ts'
import type { OnlyKeys } from '../../../engine/model/only-keys.ts'
import { connectedPeersOf } from '../inspection/connections.ts'
import { findDuplicatePhonesWarning } from '../inspection/duplicate-phones.ts'
import { readEntries } from '../inspection/read-entries.ts'
import type * as schemas from '../schemas.ts'
import { isChannelListed } from './channels.ts'
import { notFoundError, type Handlers, type RouteDependencies } from './route.ts'
import { createClientSignal, untilJoined } from './waits.ts'

/**
 * How long `/check` waits for the other servers to respond. If a server across a WAN link has a
 * longer failure detection timeout, `/check` waits for that long instead.
 */
const checkTimeoutMs = 25_000

export function memberHandlers({ node }: RouteDependencies) {
  // All open web UIs ask for a check at the same moment, and each search holds a copy of all entries.
  const noteSearch = new SharedTask(1, () => findNotes(node))

  return {
    listMembers: () => listMembers(node),

    async forgetServer({ params: { '*': server } }, reply) {
      await untilJoined(node, createClientSignal(reply))
      if (await node.forget(server)) return null
      throw notFoundError(`there is no server ${server}`)
    },

    check: () => runCheck(node, noteSearch),

    timeRoundTrips: ({ query }, reply) =>
      node.roundTrips({ changes: query.changes, signal: createClientSignal(reply) }),
  } satisfies Partial<Handlers>
}

function listMembers(node: Node): schemas.Member[] {
  const members = node.members()
  return members.map((view) => {
    const { facts, roundTripMs = null, alarmDetails = [], ...member } = view
    // Each remaining field is sent as it is, so it needs a schema.
    member satisfies OnlyKeys<typeof member, keyof schemas.Member>

    const { version = null, page = null, asterisk } = facts
    return {
      ...member,
      channels: member.channels.filter(({ channel }) => isChannelListed(node, channel)),
      roundTripMs,
      alarmDetails,
      version,
      page,
      asterisk: asterisk === 'connected' || asterisk === 'silent' ? asterisk : null,
      connections: connectedPeersOf(view, members),
    }
  })
}

async function findNotes(node: Node): Promise<string[]> {
  const note = findDuplicatePhonesWarning(await readEntries(node, 'device_state'), node.members())
  return note === undefined ? [] : [note]
}

async function runCheck(node: Node, noteSearch: SharedTask<string[]>): Promise<schemas.Check> {
  const farMembers = node.members().filter(({ distance }) => distance === 'far')
  const timeoutMs = Math.max(checkTimeoutMs, ...farMembers.map(({ silenceMaxMs }) => silenceMaxMs))
  const report = await node.internals.checkWithin(timeoutMs)
  const notes = await noteSearch.run()

  // Add the problems that only the daemon detects, such as trouble with Asterisk, to the result of
  // the check. Leave out dead servers and the alarms that the replication library raises, because
  // `node.check` has already reported both.
  const daemonConditions = node.internals.monitor
    .conditions()
    .filter(({ kind }) => kind !== 'server-dead' && !isLibraryConditionKind(kind))
  const failingConditions = daemonConditions.filter(
    ({ severity }) => severities[severity].failsCheck,
  )
  return {
    agreed: report.agreed && failingConditions.length === 0,
    members: report.members,
    alarms: [...new Set([...report.alarms, ...formatConditions(failingConditions)])],
    notes: [
      ...notes,
      ...formatConditions(
        daemonConditions.filter((candidate) => !failingConditions.includes(candidate)),
      ),
    ],
  }
}
