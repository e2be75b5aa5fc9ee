/**
 * Health checks for process supervisors and load balancers. `/healthz` succeeds whenever the daemon
 * responds. `/readyz` succeeds from the end of the node's initial sync until the node begins to
 * stop, unless the node is locked out by its cluster key or has given up waiting for the values.
 */
import { LampfieldError } from '../../model/error.ts'
import type { Handlers, RouteDependencies } from './route.ts'
import { assertHasValues } from './waits.ts'

export function healthHandlers({ node }: RouteDependencies) {
  return {
    getHealth: () => ({ status: node.status }),

    getReadiness() {
      if (node.status !== 'running') {
        throw new LampfieldError('not-running', `the node is ${node.status}`)
      }
      const { keyLockout } = node
      if (keyLockout !== undefined) {
        throw new LampfieldError(
          'not-running',
          `the node lacks the values of the cluster, because ${keyLockout}`,
        )
      }
      assertHasValues(node)
      if (node.hasJoined()) return { status: node.status }
      throw new LampfieldError('not-running', 'the node has not finished its initial sync')
    },
  } satisfies Partial<Handlers>
}
