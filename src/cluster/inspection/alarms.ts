/** The rules for the conditions that the library reports as alarms. Each finds one kind. */
import { sentenceOf } from '../../model/condition.ts'
import type { EntityId } from '../../model/entity-id.ts'
import { conflictsOf } from '../membership/election/conflicts.ts'
import { missingPartnerOf } from '../membership/election/pair.ts'
import { clockOffsetOf, isDescribed, placeOf, type DescribedMember } from '../membership/member.ts'
import { hostOf } from '../network/address.ts'
import { isPrivate } from '../network/admission.ts'
import type { Alarm } from '../views.ts'
import { connectivityAlarms, type AlarmSymptom } from './connectivity-alarms.ts'
import type { Inspected } from './inspected.ts'

/** On a busy machine, the delay of a message can look like a smaller difference of clocks. */
const clockMaxMs = 5000

const rules: readonly ((node: Inspected) => Iterable<AlarmSymptom>)[] = [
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

export const alarmSymptomsOf = (node: Inspected): AlarmSymptom[] =>
  rules.flatMap((rule) => [...rule(node)])

export const alarmsOf = (node: Inspected): Alarm[] => alarmSymptomsOf(node).map(alarmOf)

export function alarmOf(symptom: AlarmSymptom): Alarm {
  const { kind, subject, cause, entity } = symptom
  return {
    kind,
    subject,
    ...(cause !== undefined && { cause }),
    entity,
    sentence: sentenceOf(symptom),
  }
}

function* entityConflicts({ memberlist, settings }: Inspected): Generator<AlarmSymptom> {
  const conflicts = conflictsOf(memberlist.all(), memberlist.self, settings.clock.now())
  for (const { winner, losers } of conflicts) {
    const { entity } = winner.feed
    const places = [winner, ...losers].map(placeOf).join(' and ')
    const message =
      `Several running servers have the entity ID ${entity}: ${places}. Only the states of ` +
      `${placeOf(winner)} are used, because it started last.`
    yield { kind: 'entity-conflict', subject: entity, entity, message }
  }
}

function* missingPartners({ memberlist, readiness }: Inspected): Generator<AlarmSymptom> {
  if (!readiness.hasJoined) return

  for (const member of memberlist.live()) {
    const partner = missingPartnerOf(member, memberlist.all())
    if (partner === undefined) continue

    const message =
      `${partner.name}, the other server of the standby pair with ${placeOf(member)}, has crashed ` +
      'or is unreachable, and cannot take over.'
    yield { kind: 'partner-missing', subject: partner.name, entity: member.feed.entity, message }
  }
}

function* openCluster({ memberlist: { self }, settings }: Inspected): Generator<AlarmSymptom> {
  if (settings.clusterKeys.length > 0 || settings.admit === 'known') return

  const addresses = self.description?.addresses ?? []
  const exposed = addresses.find((address) => address.startsWith('/ip') && !isPrivate(address))
  if (exposed === undefined) return

  const host = hostOf(exposed)
  const message =
    `This server has no cluster key, and listens on the public address ${host}: everyone who ` +
    'reaches it can read and change all states.'
  yield { kind: 'open', subject: host, entity: self.feed.entity, message }
}

function* diskFaults({ memberlist: { self }, store }: Inspected): Generator<AlarmSymptom> {
  const { entity } = self.feed
  for (const subject of ['refusal', 'loss'] as const) {
    const message = store[subject]
    if (message !== undefined) yield { kind: 'not-kept', subject, entity, message, remedy: '' }
  }
}

function* fullServers({ memberlist, entryLimit, settings }: Inspected): Generator<AlarmSymptom> {
  for (const member of entryLimit.fullMembers()) {
    const key = member === memberlist.self ? entryLimit.firstRefusedKey : undefined
    const example = key === undefined ? '' : `, such as ${key}`
    const message =
      `${placeOf(member)} publishes more than its share of the ${settings.entriesMax} entries ` +
      `that the cluster can have. It cannot add keys${example}; existing ones stay.`
    const { entity } = member.feed
    yield { kind: 'entry-limit', subject: entity, entity, message }
  }
}

function* fullChannels({ memberlist, entryLimit, settings }: Inspected): Generator<AlarmSymptom> {
  for (const channel of entryLimit.fullChannels()) {
    const message =
      `The cluster has reached its limit of ${settings.entriesMax} keys, so no server can add ` +
      `lasting keys to ${channel}; existing ones stay.`
    yield { kind: 'entry-limit', subject: channel, entity: memberlist.self.feed.entity, message }
  }
}

function* ignoredServers({ memberlist, settings }: Inspected): Generator<AlarmSymptom> {
  for (const member of memberlist.live().filter(({ feed }) => feed.isIgnored)) {
    const message =
      `The states of ${placeOf(member)} are ignored: it publishes ${member.feed.entryCount} ` +
      `entries, and entries_max of this server is ${settings.entriesMax}.`
    const remedy = 'Raise entries_max to the same value on all servers.'
    const entity = member.description?.entity ?? memberlist.self.feed.entity
    yield { kind: 'entry-limit', subject: member.peer, entity, message, remedy }
  }
}

/** One alarm for each channel and server. It gives the first key as an example. */
function* refusedValues({ memberlist, replica }: Inspected): Generator<AlarmSymptom> {
  for (const [channel, { refusals }] of replica.states) {
    const reported = new Set<EntityId>()
    for (const { key, entity, reason } of refusals.all()) {
      if (reported.has(entity)) continue
      reported.add(entity)

      const [member] = memberlist.serversOf(entity)
      const message =
        `A value of ${member === undefined ? entity : placeOf(member)} in the channel ${channel} ` +
        `is ignored here, for the key "${key}": ${reason}.`
      yield { kind: 'value-refused', subject: `${channel} ${entity}`, entity, message }
    }
  }
}

function* differingClocks(node: Inspected): Generator<AlarmSymptom> {
  for (const member of liveServersOf(node)) {
    const clockOffsetMs = clockOffsetOf(member, node.settings.clock)
    if (Math.abs(clockOffsetMs) <= clockMaxMs) continue

    const difference = `${durationOf(clockOffsetMs)} ${clockOffsetMs > 0 ? 'ahead of' : 'behind'}`
    const message =
      `The clock of ${placeOf(member)} is ${difference} that of this server. ` +
      'Of two concurrent changes, the wrong one can win.'
    const { entity, name } = member.description
    yield { kind: 'clock-differs', subject: `${name} ${entity}`, entity, message }
  }
}

function* differingHeartbeats(node: Inspected): Generator<AlarmSymptom> {
  const ownMs = node.settings.heartbeatMs
  for (const member of liveServersOf(node)) {
    const { entity, name, heartbeatMs = ownMs } = member.description
    if (heartbeatMs === ownMs) continue

    const message =
      `heartbeat_ms is ${heartbeatMs} on ${placeOf(member)}, and ${ownMs} on this server. ` +
      'Each one derives its timeouts from its own value.'
    yield { kind: 'heartbeat-differs', subject: `${name} ${entity}`, entity, message }
  }
}

function* differingChannels(node: Inspected): Generator<AlarmSymptom> {
  for (const member of liveServersOf(node)) {
    const { entity, name, channels } = member.description
    for (const { channel, rule } of channels) {
      const ownRule = node.settings.channels.get(channel)?.rule ?? rule
      if (isSameRule(ownRule, rule)) continue

      const message =
        `${placeOf(member)} combines the entries of ${channel} differently (${rule}) than this ` +
        `server (${ownRule}).`
      yield { kind: 'channel-differs', subject: `${channel} ${name} ${entity}`, entity, message }
    }
  }
}

/** A rule lists a pattern twice if the configuration does. Earlier releases compare that text. */
function isSameRule(a: string, b: string): boolean {
  const distinctParts = (rule: string): string =>
    [...new Set(rule.split(/, (?:latest for )?/))].join()
  return distinctParts(a) === distinctParts(b)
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
