/**
 * Lets `lampfield status --node` work against a node of release 0.7 or older. Such a node does not
 * report a list of conditions, so this module derives the list from the node's other responses.
 */
import type { Member, NodeInfo } from '../../api/schemas.ts'
import {
  conditionKinds,
  type Condition,
  type ConditionKind,
  type Symptom,
} from '../../model/condition.ts'

export function deriveConditionsFor07(node: NodeInfo, members: readonly Member[]): Condition[] {
  return Array.from(deriveSymptoms(node, members), (symptom) => {
    const { severity, remedy } = conditionKinds[symptom.kind]
    return { subject: '', severity, entity: node.entity, server: node.name, remedy, ...symptom }
  })
}

function* deriveSymptoms(node: NodeInfo, members: readonly Member[]): Generator<Symptom> {
  if (node.joined === false) yield { kind: 'joining', message: conditionKinds.joining.meaning }

  const deadServers = members.filter(({ status }) => status === 'dead').map(({ name }) => name)
  for (const server of [...deadServers, ...(node.missing ?? [])]) {
    const message = `${server} has crashed or is behind a network partition.`
    yield { kind: 'server-dead', server, entity: '', message }
  }

  for (const { name, entity, alarms, alarmDetails = [] } of members) {
    for (const [index, message] of alarms.entries()) {
      // The earliest releases send only an alarm's message and not its kind. Treat such an alarm as
      // `alone`, which means that no other server can be reached.
      const kind = (alarmDetails[index]?.kind ?? 'alone') as ConditionKind
      yield { kind, server: name, entity, message, remedy: '' }
    }
  }
  for (const message of node.problems) yield { kind: 'asterisk', message, remedy: '' }
}
