/** Reports each sole relay as a note, with the servers that depend on it. */
import type { Symptom } from '../../model/condition.ts'
import { formatMember, serverIdOf } from '../../membership/member.ts'
import { findSoleRelays } from '../../membership/topology.ts'
import type { InspectedNode } from '../inspected.ts'

const maxNames = 3

export function* soleRelaySymptomsOf({ memberlist }: InspectedNode): Generator<Symptom> {
  for (const { relay, dependants } of findSoleRelays(memberlist)) {
    const names = dependants.map(({ description }) => description.name).sort()
    const shownNames = names.slice(0, maxNames).join(', ') + (names.length > maxNames ? ', …' : '')
    const dependence = names.length === 1 ? '1 server depends' : `${names.length} servers depend`
    const { entity, name } = relay.description
    yield {
      kind: 'sole-relay',
      subject: serverIdOf(relay),
      entity,
      server: name,
      message: `If ${formatMember(relay)} fails, the cluster splits: ${dependence} on it (${shownNames}).`,
    }
  }
}
