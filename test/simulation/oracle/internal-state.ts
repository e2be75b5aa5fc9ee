/** Checks invariant 22: every "Invariant:" documented on a field of the engine's classes holds. */
import { AssertionError } from 'node:assert'
import type { VirtualCluster } from 'lampfield/testing'
import type { CheckedComponents } from '../../../src/engine/runtime/components.ts'

/**
 * Throws if any node violates an internal invariant. Nodes of earlier releases are skipped, and so
 * are nodes in the middle of a long-running task.
 */
export function checkInternalState({ servers, clock }: VirtualCluster): void {
  for (const { name, node } of servers) {
    // This is undefined for a busy node, and for releases up to 0.8, which lack the getter.
    const components = node.internals.idleComponents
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
  components: CheckedComponents,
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
