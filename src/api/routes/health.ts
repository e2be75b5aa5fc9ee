/**
 * For process supervisors and load balancers: `/healthz` (the process answers), `/readyz` (it has
 * the states of the others).
 */
import { Type } from 'typebox'
import { LampfieldError } from '../../model/error.ts'
import { describeRoute, type App, type RouteDependencies } from './route.ts'

export function addHealthRoutes(app: App, { node }: RouteDependencies): void {
  const statusSchema = Type.Object({ status: Type.String() })
  app.get('/healthz', describeRoute('getHealth', 'Whether the node answers', statusSchema), () => ({
    status: node.status,
  }))

  app.get(
    '/readyz',
    describeRoute(
      'getReadiness',
      'Whether the node has the states of the other servers',
      statusSchema,
    ),
    () => {
      if (node.status !== 'running') {
        throw new LampfieldError('not-running', `the node is ${node.status}`)
      }
      if (node.hasJoined()) return { status: node.status }
      throw new LampfieldError('not-running', 'the node has not finished its initial sync')
    },
  )
}
