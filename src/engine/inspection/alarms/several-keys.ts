/** Reports the servers on which a change of the cluster key is unfinished. */
import type { Symptom } from '../../model/condition.ts'
import type { InspectedNode } from '../inspected.ts'

export function* severalKeysSymptomsOf({ memberlist }: InspectedNode): Generator<Symptom> {
  const names = memberlist
    .live()
    .flatMap(({ description }) => (description?.hasSeveralKeys === true ? description.name : []))
  if (names.length === 0) return

  const servers = [...new Set(names)].sort()
  yield {
    kind: 'several-keys',
    message: `${servers.join(', ')} ${servers.length === 1 ? 'accepts' : 'accept'} more than one cluster key.`,
  }
}
