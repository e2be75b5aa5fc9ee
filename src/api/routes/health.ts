/**
 * Health checks for process supervisors and load balancers. `/healthz` succeeds whenever the daemon
 * responds. `/readyz` succeeds from the end of the node's initial sync until the node begins to
 * stop, unless the node is locked out by its cluster key or has given up waiting for the values.
 */
import { Type } from 'typebox'
import { LampfieldError } from '../../model/error.ts'
import { createRouteOptions, type App, type RouteDependencies } from './route.ts'
import { assertHasValues } from './waits.ts'

export function addHealthRoutes(app: App, { node }: RouteDependencies): void {
  const statusSchema = Type.Object({ status: Type.String() })
  app.get(
    '/healthz',
    createRouteOptions('getHealth', 'Liveness check: whether the node responds', statusSchema),
    () => ({
      status: node.status,
    }),
  )

  app.get(
    '/readyz',
    createRouteOptions(
      'getReadiness',
      'Readiness check: whether the node has the states of the other servers',
      statusSchema,
    ),
    () => {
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
  )
}
