/**
 * Detects that short-lived processes have filled the causal context, which keeps a record of every
 * incarnation that ever wrote a lasting value.
 */
import type { Symptom } from '../../model/condition.ts'
import type { InspectedNode } from '../inspected.ts'

/** A script that runs every minute gets here in five weeks. The records then take about 45 MB. */
const maxWriterCount = 50_000

export function* pastWriterSymptomsOf({ lasting }: InspectedNode): Generator<Symptom> {
  for (const [channel, { writerCount }] of lasting.registers) {
    if (writerCount <= maxWriterCount) continue

    const message =
      `More than ${maxWriterCount.toLocaleString('en')} processes have written to ${channel}, and ` +
      'every node keeps a record of each in memory. A script probably starts a node each time it runs.'
    yield { kind: 'many-writers', subject: channel, message }
  }
}
