/**
 * Detects the conditions that leave this node without the states of other servers: this node has
 * not joined yet or lacks the values, a server is dead or missing, or all other servers have left
 * the cluster. `lampfield status` shows them alongside the alarms from `alarms.ts`.
 */
import type { Advice, Symptom } from '../../model/condition.ts'
import type { Wording } from '../../model/wording.ts'
import type { Description } from '../../membership/description.ts'
import type { InspectedNode } from '../inspected.ts'
import { statusReasonOf } from '../members.ts'

export function* readinessSymptomsOf({
  readiness,
  settings,
}: InspectedNode): Generator<Symptom & Advice> {
  const { waitingFor, lack } = readiness
  if (waitingFor !== undefined) {
    const message = `This node has not finished its initial sync: it is waiting for ${waitingFor}.`
    const { remedy } = settings.conditionKinds.joining
    yield { kind: 'joining', severity: 'pending', message, remedy }
  }
  if (lack !== undefined) {
    const message = `This node lacks the values of the cluster, because ${lack.reason}.`
    yield { kind: 'values-missing', message, remedy: lack.remedy }
  }
}

export function* absenceSymptomsOf({
  memberlist,
  knownServers,
  settings: { wording },
}: InspectedNode): Generator<Symptom> {
  const otherServers = memberlist.servers().filter((member) => member !== memberlist.self)
  for (const member of otherServers) {
    if (member.status === 'dead') {
      yield deadServerSymptom(member.description, wording, statusReasonOf(member))
    }
  }

  // Report a known server that has not appeared since this node started as a pending condition,
  // rather than raising an alarm at once. After a site-wide power failure, that server may still be
  // booting.
  const missingServers = knownServers.missingServers()
  for (const server of missingServers) {
    yield { ...deadServerSymptom(server, wording), severity: 'pending' }
  }

  if (missingServers.length > 0 || otherServers.some(({ status }) => status !== 'left')) return
  const departed = [
    ...otherServers.map(({ description }) => description),
    ...knownServers.departedServers(),
  ]
  const names = [...new Set(departed.map(({ name }) => name))]
  if (names.length > 0) {
    const message = `${names.join(', ')} ${names.length === 1 ? 'has' : 'have'} left the cluster.`
    yield { kind: 'server-left', message }
  }
}

function deadServerSymptom(
  { entity, name }: Pick<Description, 'entity' | 'name'>,
  wording: Wording,
  reason?: string,
): Symptom {
  const evidence = reason === undefined ? '' : `: ${reason}`
  return {
    kind: 'server-dead',
    subject: `${name} ${entity}`,
    entity,
    server: name,
    message: `${name} has crashed or is behind a network partition${evidence}.`,
    remedy:
      'Start its node, or repair the network. ' +
      `If it was decommissioned, ${wording.forget(name)}.`,
  }
}
