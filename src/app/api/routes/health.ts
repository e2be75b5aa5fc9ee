/**
 * Health checks for process supervisors and load balancers. `/healthz` succeeds whenever the daemon
 * responds. `/readyz` succeeds from the end of the node's initial sync until the node begins to
 * stop, provided that it has the values of its cluster.
 */
import { LampfieldError } from '../../../engine/model/error.ts'
import type { Handlers, RouteDependencies } from './route.ts'
import { assertHasValues } from './waits.ts'

export function healthHandlers({ node }: RouteDependencies) {
  return {
    getHealth: () => ({ status: node.status }),

    getReadiness() {
      if (node.isReady()) return { status: node.status }

      if (node.status !== 'running') {
        throw new LampfieldError('not-running', `the node is ${node.status}`)
      }
      assertHasValues(node)
      throw new LampfieldError('not-running', 'the node has not finished its initial sync')
    },
  } satisfies Partial<Handlers>
}
