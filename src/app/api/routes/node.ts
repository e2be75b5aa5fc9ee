/**
 * HTTP routes for the local daemon itself: its status (`/node`), `/settings`, `/stats`,
 * `/logLevel`, and the status of its bridge (`/asterisk`).
 */
import { latestPatternsOf } from '../../../pbx/states/device-rule.ts'
import { notFoundError, type Handlers, type RouteDependencies } from './route.ts'

export function nodeHandlers({
  node,
  daemon,
  startedAt,
  stats,
  url,
  generatedTokenFile,
}: RouteDependencies) {
  const { dataDirectory, version, settings, logLevel, asterisk } = daemon

  return {
    getNode() {
      const { entity, peer, name, cluster, status } = node
      const departedServers = status === 'running' ? node.internals.departedServers() : []
      return {
        entity,
        peer,
        name,
        cluster,
        status,
        addresses: node.addresses(),
        dataDirectory,
        version,
        pid: process.pid,
        startedAt,
        joined: status === 'running' && node.hasJoined(),
        waitingFor: node.internals.readiness.waitingFor,
        conditions: node.internals.monitor.conditions(),
        latestDevices: latestPatternsOf(node.internals.ruleOf('device_state') ?? ''),
        missing: status === 'running' ? node.internals.missingServers() : [],
        departed: departedServers.map((server) => server.entity),
        departedServers,
        page: url() ?? null,
        generatedTokenFile: generatedTokenFile() ?? null,
        problems: asterisk?.().problems ?? [],
      }
    },

    listSettings: () => settings(),
    getStats: () => stats(),
    getLogLevel: () => ({ level: logLevel.level }),

    setLogLevel({ query }) {
      logLevel.level = query.level
    },

    getAsterisk() {
      if (asterisk !== undefined) return { ...asterisk() }
      throw notFoundError(
        'this node has no bridge to an Asterisk: run "lampfield asterisk setup" on its server',
      )
    },
  } satisfies Partial<Handlers>
}
