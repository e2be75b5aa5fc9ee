/**
 * HTTP routes for the local daemon itself: its status (`/node`), `/settings`, `/stats`,
 * `/logLevel`, and the status of its bridge (`/asterisk`).
 */
import * as schemas from '../schemas.ts'
import { listOf } from '../schemas.ts'
import {
  createRouteOptions,
  createNoContentRouteOptions,
  notFoundError,
  type App,
  type RouteDependencies,
} from './route.ts'

export function addNodeRoutes(
  app: App,
  { node, daemon, startedAt, stats, url }: RouteDependencies,
): void {
  const { dataDirectory, version, settings, logLevel, asterisk } = daemon

  app.get(
    '/node',
    createRouteOptions('getNode', 'The status of this node', schemas.NodeInfo),
    () => {
      const { entity, peer, name, cluster, keyed, status } = node
      return {
        entity,
        peer,
        name,
        cluster,
        keyed,
        status,
        addresses: node.addresses(),
        dataDirectory,
        version,
        pid: process.pid,
        startedAt,
        joined: status === 'running' && node.hasJoined(),
        waitingFor: node.readiness.waitingFor,
        conditions: node.monitor.conditions(),
        missing: status === 'running' ? node.missingServers() : [],
        page: url() ?? null,
        problems: asterisk?.().problems ?? [],
      }
    },
  )

  app.get(
    '/settings',
    createRouteOptions(
      'listSettings',
      'All settings, and where each value comes from',
      listOf(schemas.Setting),
    ),
    () => settings(),
  )

  app.get('/stats', createRouteOptions('getStats', 'All counters and gauges', schemas.Stats), () =>
    stats(),
  )

  app.get(
    '/logLevel',
    createRouteOptions('getLogLevel', 'The log level', schemas.LogLevelView),
    () => ({
      level: logLevel.level,
    }),
  )

  const logLevelRequest = { querystring: schemas.LogLevelView }
  app.put(
    '/logLevel',
    createNoContentRouteOptions(
      'setLogLevel',
      'Changes the log level, until the configuration is reloaded',
      logLevelRequest,
    ),
    async ({ query }, reply) => {
      logLevel.level = query.level
      return reply.code(204).send(null)
    },
  )

  app.get(
    '/asterisk',
    createRouteOptions('getAsterisk', 'The SIP bridge to the local Asterisk', schemas.Asterisk),
    () => {
      if (asterisk !== undefined) return { ...asterisk() }
      throw notFoundError(
        'this node has no bridge to an Asterisk: run "lampfield asterisk setup" on its server',
      )
    },
  )
}
