/** The routes about the servers of the cluster: `/members`, `/check`, `/roundTrips`. */
import { Type } from 'typebox'
import type { Node } from '../../cluster/node.ts'
import { isLibraryKind, sentencesOf, severities } from '../../model/condition.ts'
import { connectionsOf } from '../inspection/connections.ts'
import { leftoverNotes } from '../inspection/leftovers.ts'
import { sameNumberNote } from '../inspection/same-number.ts'
import * as schemas from '../schemas.ts'
import { listOf } from '../schemas.ts'
import { isListed } from './channels.ts'
import { about, notFound, pathEnd, type App, type Sources } from './route.ts'
import { clientSignal, untilJoined } from './waits.ts'

/** A check waits this long for other members, or as long as a far one can be silent. */
const checkMaxMs = 10_000

export function memberRoutes(app: App, { node }: Sources): void {
  app.get(
    '/members',
    about('listMembers', 'All servers of the cluster', listOf(schemas.Member)),
    () => membersOf(node),
  )

  const forget = about(
    'forgetServer',
    'Removes a decommissioned server from the member lists of all nodes, and deletes the mailboxes that only it reported',
    Type.Null(),
    { params: pathEnd('The name or entity ID of a server that is dead or has left') },
  )

  app.delete('/members/*', forget, async ({ params: { '*': server } }, reply) => {
    await untilJoined(node, clientSignal(reply))
    if (await node.forget(server)) return null
    throw notFound(`there is no server ${server}`)
  })

  app.get(
    '/check',
    about('check', 'Compares this node with all other servers', schemas.Check),
    () => check(node),
  )

  const changes = { querystring: Type.Object({ changes: Type.Integer({ default: 20 }) }) }
  app.post(
    '/roundTrips',
    about(
      'timeRoundTrips',
      'Measures how long changes take to each server',
      schemas.RoundTrips,
      changes,
    ),
    ({ query }, reply) => node.roundTrips({ changes: query.changes, signal: clientSignal(reply) }),
  )
}

function membersOf(node: Node): schemas.Member[] {
  const members = node.members()
  return members.map((view) => {
    const { facts, roundTripMs = null, ...member } = view
    const { version = null, page = null, asterisk } = facts
    return {
      ...member,
      channels: member.channels.filter(({ channel }) => isListed(node, channel)),
      roundTripMs,
      version,
      page,
      asterisk: asterisk === 'connected' || asterisk === 'silent' ? asterisk : null,
      connections: connectionsOf(view, members),
    }
  })
}

async function check(node: Node): Promise<schemas.Check> {
  const far = node.members().filter(({ distance }) => distance === 'far')
  const waitMs = Math.max(checkMaxMs, ...far.map(({ silenceMaxMs }) => silenceMaxMs))
  const report = await node.check({ signal: AbortSignal.timeout(waitMs) })

  const hasDevices = node
    .channels()
    .some((role) => role.channel === 'device_state' && role.subscribe)
  const note = hasDevices ? sameNumberNote(node.entries('device_state'), node.members()) : undefined
  const notes = [note, ...leftoverNotes(node)].filter((each) => each !== undefined)

  // The report already has dead servers as members, and the alarms of the library.
  const added = node.monitor
    .conditions()
    .filter(({ kind }) => kind !== 'server-dead' && !isLibraryKind(kind))
  const faults = added.filter(({ severity }) => severities[severity].failsCheck)
  return {
    agreed: report.agreed && faults.length === 0,
    members: report.members,
    alarms: [...new Set([...report.alarms, ...sentencesOf(faults)])],
    notes: [...notes, ...sentencesOf(added.filter((each) => !faults.includes(each)))],
  }
}
