/**
 * The conditions that need an administrator. Each rule finds the alarms of one kind. An alarm is
 * identified by its kind and its subject, so its message can change while it lasts.
 */
import type { EntityId } from '../../model/entity-id.ts'
import { conflictsOf } from '../membership/election/conflicts.ts'
import { missingPartnerOf } from '../membership/election/pair.ts'
import { clockOffsetOf, isDescribed, placeOf, type DescribedMember } from '../membership/member.ts'
import { hostOf } from '../network/address.ts'
import { isPrivate } from '../network/admission.ts'
import type { Alarm } from '../views.ts'
import { connectivityAlarms } from './connectivity-alarms.ts'
import type { Inspected } from './inspected.ts'

/** On a busy machine, the delay of a message can look like a smaller difference of clocks. */
const clockMaxMs = 5000

const rules: readonly ((node: Inspected) => Iterable<Alarm>)[] = [
  entityConflicts,
  connectivityAlarms,
  missingPartners,
  openCluster,
  diskFaults,
  fullServers,
  fullChannels,
  refusedValues,
  ignoredServers,
  differingClocks,
  differingHeartbeats,
  differingChannels,
]

export const alarmsOf = (node: Inspected): Alarm[] => rules.flatMap((rule) => [...rule(node)])

function* entityConflicts({ memberlist, settings }: Inspected): Generator<Alarm> {
  const conflicts = conflictsOf(memberlist.all(), memberlist.self, settings.clock.now())
  for (const { winner, losers } of conflicts) {
    const { entity } = winner.feed
    const places = [winner, ...losers].map(placeOf).join(' and ')
    const sentence =
      `Several running servers have the entity ID ${entity}: ${places}. Only the states of ` +
      `${placeOf(winner)} are used, because it started last. Give each server its own entity_id; ` +
      'if a data directory was copied, delete the copy.'
    yield { kind: 'entity-conflict', subject: entity, entity, sentence }
  }
}

function* missingPartners({ memberlist, readiness }: Inspected): Generator<Alarm> {
  if (!readiness.hasJoined) return

  for (const member of memberlist.live()) {
    const partner = missingPartnerOf(member, memberlist.all())
    if (partner === undefined) continue

    const sentence =
      `${partner.name}, the other server of the standby pair with ${placeOf(member)}, has crashed ` +
      'or is unreachable, and cannot take over: start its node, or repair the network. If it was ' +
      'decommissioned, run "lampfield forget" with its name.'
    yield { kind: 'partner-missing', subject: partner.name, entity: member.feed.entity, sentence }
  }
}

function* openCluster({ memberlist: { self }, settings }: Inspected): Generator<Alarm> {
  if (settings.clusterKeys.length > 0 || settings.admit === 'known') return

  const addresses = self.description?.addresses ?? []
  const exposed = addresses.find((address) => address.startsWith('/ip') && !isPrivate(address))
  if (exposed === undefined) return

  const host = hostOf(exposed)
  const sentence =
    `This server has no cluster key, and listens on the public address ${host}: everyone who ` +
    'reaches it can read and change all states. Give the cluster a key with "lampfield invite", ' +
    'or set admit = known.'
  yield { kind: 'open', subject: host, entity: self.feed.entity, sentence }
}

function* diskFaults({ memberlist: { self }, store }: Inspected): Generator<Alarm> {
  const { entity } = self.feed
  for (const subject of ['refusal', 'loss'] as const) {
    const sentence = store[subject]
    if (sentence !== undefined) yield { kind: 'not-kept', subject, entity, sentence }
  }
}

function* fullServers({ memberlist, entryLimit, settings }: Inspected): Generator<Alarm> {
  for (const member of entryLimit.fullMembers()) {
    const key = member === memberlist.self ? entryLimit.firstRefusedKey : undefined
    const example = key === undefined ? '' : `, such as ${key}`
    const sentence =
      `${placeOf(member)} publishes more than its share of the ${settings.entriesMax} entries ` +
      `that the cluster can have. It cannot add keys${example}; existing ones stay. Unset ` +
      'devices that do not exist any more, or raise entries_max on all servers.'
    const { entity } = member.feed
    yield { kind: 'entry-limit', subject: entity, entity, sentence }
  }
}

function* fullChannels({ memberlist, entryLimit, settings }: Inspected): Generator<Alarm> {
  for (const channel of entryLimit.fullChannels()) {
    const sentence =
      `The cluster has reached its limit of ${settings.entriesMax} keys, so no server can add ` +
      `lasting keys to ${channel}; existing ones stay. Delete values, or raise entries_max on all servers.`
    yield { kind: 'entry-limit', subject: channel, entity: memberlist.self.feed.entity, sentence }
  }
}

function* ignoredServers({ memberlist, settings }: Inspected): Generator<Alarm> {
  for (const member of memberlist.live().filter(({ feed }) => feed.isIgnored)) {
    const sentence =
      `The states of ${placeOf(member)} are ignored: it publishes ${member.feed.entryCount} ` +
      `entries, and entries_max of this server is ${settings.entriesMax}. Give all servers the ` +
      'same, higher one.'
    const entity = member.description?.entity ?? memberlist.self.feed.entity
    yield { kind: 'entry-limit', subject: member.peer, entity, sentence }
  }
}

/** One alarm for each channel and server. It gives the first key as an example. */
function* refusedValues({ memberlist, replica }: Inspected): Generator<Alarm> {
  for (const [channel, { refusals }] of replica.states) {
    const reported = new Set<EntityId>()
    for (const { key, entity, reason } of refusals.all()) {
      if (reported.has(entity)) continue
      reported.add(entity)

      const [member] = memberlist.serversOf(entity)
      const sentence =
        `A value of ${member === undefined ? entity : placeOf(member)} in the channel ${channel} ` +
        `is ignored here, for the key "${key}": ${reason}. Let all servers run the same version ` +
        'of the application.'
      yield { kind: 'value-refused', subject: `${channel} ${entity}`, entity, sentence }
    }
  }
}

function* differingClocks(node: Inspected): Generator<Alarm> {
  for (const member of liveServersOf(node)) {
    const clockOffsetMs = clockOffsetOf(member, node.settings.clock)
    if (Math.abs(clockOffsetMs) <= clockMaxMs) continue

    const difference = `${durationOf(clockOffsetMs)} ${clockOffsetMs > 0 ? 'ahead of' : 'behind'}`
    const sentence =
      `The clock of ${placeOf(member)} is ${difference} that of this server: set both by NTP. ` +
      'Of two concurrent changes, the wrong one can win.'
    const { entity, name } = member.description
    yield { kind: 'clock-differs', subject: `${name} ${entity}`, entity, sentence }
  }
}

function* differingHeartbeats(node: Inspected): Generator<Alarm> {
  const ownMs = node.settings.heartbeatMs
  for (const member of liveServersOf(node)) {
    const { entity, name, heartbeatMs = ownMs } = member.description
    if (heartbeatMs === ownMs) continue

    const sentence =
      `heartbeat_ms is ${heartbeatMs} on ${placeOf(member)}, and ${ownMs} on this server: give ` +
      'all servers the same. Each one derives its timeouts from its own value.'
    yield { kind: 'heartbeat-differs', subject: `${name} ${entity}`, entity, sentence }
  }
}

function* differingChannels(node: Inspected): Generator<Alarm> {
  for (const member of liveServersOf(node)) {
    const { entity, name, channels } = member.description
    for (const { channel, rule } of channels) {
      const ownRule = node.settings.channels.get(channel)?.rule ?? rule
      if (ownRule === rule) continue

      const sentence =
        `${placeOf(member)} combines the entries of ${channel} differently (${rule}) than this ` +
        `server (${ownRule}): configure both alike.`
      yield { kind: 'channel-differs', subject: `${channel} ${name} ${entity}`, entity, sentence }
    }
  }
}

const liveServersOf = ({ memberlist }: Inspected): DescribedMember[] =>
  memberlist.live().filter(isDescribed)

/** In a unit that people read at a glance. */
function durationOf(ms: number): string {
  const seconds = Math.round(Math.abs(ms) / 1000)
  if (seconds < 120) return `${seconds} s`
  if (seconds < 7200) return `${Math.round(seconds / 60)} minutes`
  return `${Math.round(seconds / 3600)} hours`
}
