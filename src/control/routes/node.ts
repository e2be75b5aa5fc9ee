/** The routes of the node itself: `/node`, `/settings`, `/stats`, `/logLevel`, `/asterisk`. */
import * as schemas from '../schemas.ts'
import { listOf } from '../schemas.ts'
import { about, does, notFound, type App, type Sources } from './route.ts'

export function nodeRoutes(app: App, { node, program, startedAt, stats, url }: Sources): void {
  const { dataDirectory, version, settings, logLevel, asterisk } = program

  app.get('/node', about('getNode', 'This node', schemas.NodeInfo), () => {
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
  })

  app.get(
    '/settings',
    about('listSettings', 'All settings, and where each value comes from', listOf(schemas.Setting)),
    () => settings(),
  )

  app.get('/stats', about('getStats', 'All counters and gauges', schemas.Stats), () => stats())

  app.get('/logLevel', about('getLogLevel', 'The log level', schemas.LogLevelView), () => ({
    level: logLevel.level,
  }))

  const input = { querystring: schemas.LogLevelView }
  app.put(
    '/logLevel',
    does('setLogLevel', 'Changes the log level, until the configuration is reloaded', input),
    async ({ query }, reply) => {
      logLevel.level = query.level
      return reply.code(204).send(null)
    },
  )

  app.get(
    '/asterisk',
    about('getAsterisk', 'The SIP bridge to the local Asterisk', schemas.Asterisk),
    () => {
      if (asterisk !== undefined) return { ...asterisk() }
      throw notFound(
        'this node has no bridge to an Asterisk: run "lampfield asterisk setup" on its server',
      )
    },
  )
}
