/**
 * Detects the conditions in which this node lacks the states of other servers: it is still joining,
 * a server is dead, or all other servers have left.
 */
import type { Symptom } from '../../model/condition.ts'
import { shellQuote } from '../../model/name.ts'
import type { Description } from '../membership/description.ts'
import type { InspectedNode } from './inspected.ts'
import { statusReasonOf } from './members.ts'

export function* absenceSymptomsOf({
  memberlist,
  knownServers,
  readiness,
}: InspectedNode): Generator<Symptom> {
  const { waitingFor } = readiness
  if (waitingFor !== undefined) {
    const message = `This node has not finished its initial sync: it is waiting for ${waitingFor}.`
    yield { kind: 'joining', severity: 'pending', message }
  }

  const others = memberlist.servers().filter((member) => member !== memberlist.self)
  for (const member of others) {
    if (member.status === 'dead') {
      yield deadServerSymptom(member.description, statusReasonOf(member))
    }
  }

  // Report a previously known server that has not appeared since this node started as a `pending`
  // problem, rather than raising an alarm at once. After a site-wide power failure, that server may
  // still be booting.
  const missing = knownServers.missing()
  for (const server of missing) yield { ...deadServerSymptom(server), severity: 'pending' }

  if (missing.length > 0 || others.some(({ status }) => status !== 'left')) return
  const departed = [...others.map(({ description }) => description), ...knownServers.departed()]
  const names = [...new Set(departed.map(({ name }) => name))]
  if (names.length > 0) {
    const message = `${names.join(', ')} ${names.length === 1 ? 'has' : 'have'} left the cluster.`
    yield { kind: 'server-left', message }
  }
}

function deadServerSymptom(
  { entity, name }: Pick<Description, 'entity' | 'name'>,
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
      `If it was decommissioned, run "lampfield forget ${shellQuote(name)}".`,
  }
}
