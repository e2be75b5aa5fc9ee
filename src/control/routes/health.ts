/**
 * For process supervisors and load balancers: `/healthz` (the process answers), `/readyz` (it has
 * the states of the others).
 */
import { Type } from 'typebox'
import { LampfieldError } from '../../model/error.ts'
import { about, type App, type Sources } from './route.ts'

export function healthRoutes(app: App, { node }: Sources): void {
  const status = Type.Object({ status: Type.String() })
  app.get('/healthz', about('getHealth', 'Whether the node answers', status), () => ({
    status: node.status,
  }))

  app.get(
    '/readyz',
    about('getReadiness', 'Whether the node has the states of the other servers', status),
    () => {
      if (node.status !== 'running') {
        throw new LampfieldError('not-running', `the node is ${node.status}`)
      }
      if (node.hasJoined()) return { status: node.status }
      throw new LampfieldError('not-running', 'the node has not finished its initial sync')
    },
  )
}
