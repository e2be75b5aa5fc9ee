/** Invariant 22: the invariants that the stateful classes of the engine document on their fields. */
import { AssertionError } from 'node:assert'
import type { VirtualCluster } from 'lampfield/testing'
import type { Components } from '../../../src/cluster/runtime/components.ts'

/** Throws if a node of today's release violates one. It skips a node in the middle of long work. */
export function checkInternalState({ servers, clock }: VirtualCluster): void {
  for (const { name, node } of servers) {
    // Releases up to 0.8 lack this getter.
    const components = node.idleComponents
    if (components === undefined) continue

    for (const [subject, violations] of invariantChecks(components)) {
      for (const violation of violations) {
        const message = `invariant 22: at ${clock.now().toFixed(1)} ms on ${name}, in ${subject}: ${violation}`
        throw new AssertionError({ message })
      }
    }
  }
}

function* invariantChecks(
  components: Components,
): Generator<[subject: string, violations: Iterable<string>]> {
  const { memberlist, replica, lasting, acks } = components
  yield ['the member list', memberlist.invariantViolations()]
  yield ['its own feed', memberlist.self.feed.invariantViolations()]
  yield ['the acknowledgements', acks.invariantViolations(memberlist.others())]

  for (const { peer, feed } of memberlist.others()) {
    yield [`the feed of ${memberlist.labelOf(peer)}`, feed.invariantViolations()]
  }
  for (const [channel, state] of replica.states) {
    yield [`the cluster state of ${channel}`, state.invariantViolations()]
  }
  for (const [channel, registers] of lasting.registers) {
    yield [`the registers of ${channel}`, registers.invariantViolations()]
  }
}
