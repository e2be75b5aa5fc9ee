/** The daemon's `/metrics` route for Prometheus, and the help texts of its counters and gauges. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { FastifyInstance } from 'fastify'
import { collectDefaultMetrics, Counter, Gauge, Registry } from 'prom-client'
import type { MemberView } from '../../../engine/model/views.ts'
import { DelayHistogram } from './delay-histogram.ts'
import type { RouteDependencies } from '../routes/route.ts'

/**
 * Sampling interval for event loop lag, in milliseconds. A shorter interval would wake an idle
 * process more often.
 */
const eventLoopMonitoringPrecision = 500
const memberStatuses: readonly MemberView['status'][] = ['self', 'alive', 'suspect', 'dead', 'left']

/**
 * Help texts for the values in `/api/v1/stats` that only increase, and are exported as counters.
 */
const counterHelp: Readonly<Record<string, string>> = {
  messages_in: 'Gossip messages received.',
  messages_out: 'Gossip messages published.',
  bytes_in: 'Bytes received in gossip messages and sync responses, without encryption and framing.',
  bytes_out: 'Bytes published in gossip messages, times the number of neighbours.',
  questions: 'Requests sent to other servers, for missing updates and for comparisons.',
  syncs_completed: 'Completed syncs with other servers.',
  syncs_failed: 'Failed syncs with other servers. The debug log has the causes.',
  dials_connected: 'Successful attempts to connect to other servers.',
  dials_failed: 'Failed attempts to connect to other servers.',
  dropped_undecodable: 'Messages from other servers that could not be decoded.',
  dropped_signature: 'Messages from other servers with an invalid signature.',
  dropped_hash: 'Messages from other servers whose updates had the wrong hash.',
  dropped_limit: 'Messages dropped because their server has too many entries or waiting messages.',
  internal_errors: 'Internal errors. The log has their stack traces.',
  hook_runs: 'Hook executions.',
  hook_failures: 'Hook executions that failed or exceeded their time limit.',
  hook_changes_dropped: 'Changes for which the hook did not run, because too many were waiting.',
  asterisk_received: 'States received from Asterisk.',
  asterisk_published: 'States published to Asterisk.',
  asterisk_malformed: 'SIP datagrams that could not be read.',
  asterisk_refused: 'SIP datagrams that did not come from the address of Asterisk.',
  http_refused: 'HTTP requests refused for their token or origin.',
}

/**
 * Help texts for the values in `/api/v1/stats` that can go up and down, and are exported as gauges.
 */
const gaugeHelp: Readonly<Record<string, string>> = {
  members_alive: 'Servers that are alive, including this one.',
  connections: 'Servers with a direct connection to this one.',
  entries: 'Total number of states reported by all live servers.',
  own_entries: 'States that this server reports.',
  alarms: 'Current alarms of this node. "lampfield status" prints them.',
  asterisk_problems: 'Current problems with Asterisk. "lampfield asterisk status" prints them.',
  event_streams: 'Open streams of server-sent events.',
}

type Sample = readonly [labels: Readonly<Record<string, string>>, value: number]

/**
 * Starts sampling the process, which wakes it, and so begins only with the first request. Resolves
 * after two intervals, because until then prom-client reports a minimum lag of 292 years.
 */
async function startProcessMetrics(): Promise<Registry> {
  const registry = new Registry()
  collectDefaultMetrics({ register: registry, eventLoopMonitoringPrecision })
  await sleep(2.2 * eventLoopMonitoringPrecision)
  return registry
}

/**
 * Adds the `/metrics` route for Prometheus. The route exports each value of `/api/v1/stats` as
 * `lampfield_NAME`, or as `lampfield_NAME_total` if it is a counter. It also exports the status of
 * the cluster's members, replication delays and process metrics. `grafana-dashboard.json` is a
 * dashboard for these metrics.
 */
export function addMetricsRoute(
  app: FastifyInstance,
  { node, history, daemon, stats }: RouteDependencies,
): void {
  let sampling: Promise<Registry> | undefined
  const delayHistogram = new DelayHistogram(node, history)
  app.get(
    '/metrics',
    { schema: { operationId: 'getMetrics', summary: 'Metrics for Prometheus' } },
    async (_request, reply) => {
      sampling ??= startProcessMetrics()
      const processRegistry = await sampling

      const registry = new Registry()
      registry.registerMetric(delayHistogram.metric)
      const addGauge = (name: string, help: string, samples: readonly Sample[]): void => {
        const gauge = new Gauge({
          name: `lampfield_${name}`,
          help,
          labelNames: Object.keys(samples[0]?.[0] ?? {}),
          registers: [registry],
        })
        // Without samples there are no label names, and prom-client then creates a series of its own.
        if (samples.length === 0) gauge.remove({})
        for (const [labels, value] of samples) gauge.set(labels, value)
      }
      const { name, entity, cluster } = node
      addGauge('info', 'Information about this node, in the labels.', [
        [{ name, entity, cluster, version: daemon.version }, 1],
      ])
      for (const [stat, value] of Object.entries(stats())) {
        const helpOfCounter = counterHelp[stat]
        if (helpOfCounter !== undefined) {
          new Counter({
            name: `lampfield_${stat}_total`,
            help: helpOfCounter,
            registers: [registry],
          }).inc(value)
        } else {
          addGauge(stat, gaugeHelp[stat] ?? `The same as ${stat} in /api/v1/stats.`, [[{}, value]])
        }
      }

      addGauge(
        'condition',
        '1 for each current condition, by its kind, severity and server.',
        node.internals.monitor
          .conditions()
          .map(({ kind, severity, server }) => [{ kind, severity, server }, 1]),
      )

      const members = node.members()
      const serverStatuses = [
        ...members.map(({ status }) => status),
        ...node.internals.missingServers().map(() => 'dead'),
      ]
      const countWithStatus = (status: string): number =>
        serverStatuses.filter((serverStatus) => serverStatus === status).length
      addGauge(
        'members',
        'Servers by status. A server stays dead until it returns or is forgotten.',
        memberStatuses.map((status) => [{ status }, countWithStatus(status)]),
      )
      const liveMembers = members.filter(({ status }) => status === 'alive' || status === 'suspect')
      const addMemberGauge = (
        name: string,
        help: string,
        valueOf: (member: MemberView) => number,
      ): void =>
        addGauge(
          name,
          help,
          liveMembers.map((member) => [
            { member: member.name, entity: member.entity },
            valueOf(member),
          ]),
        )
      addMemberGauge(
        'member_complete',
        '1 if this node has all states of the server.',
        ({ complete }) => Number(complete),
      )
      addMemberGauge('member_entries', 'States that the server reports.', ({ entries }) => entries)
      addMemberGauge('member_far', '1 if the server is across a WAN link.', ({ distance }) =>
        Number(distance === 'far'),
      )
      addMemberGauge(
        'member_silence_max_seconds',
        'How long the server can be silent before its states are dropped.',
        ({ silenceMaxMs }) => silenceMaxMs / 1000,
      )
      addMemberGauge(
        'member_round_trip_seconds',
        'The round-trip time of a sync request.',
        ({ roundTripMs = Number.NaN }) => roundTripMs / 1000,
      )
      // prom-client gives some of its process gauges a `_total` suffix, which Prometheus reserves
      // for counters. Change their type to `untyped`, which may have that suffix.
      const processMetrics = (await processRegistry.metrics()).replaceAll(
        /^(# TYPE \w+_total) gauge$/gm,
        '$1 untyped',
      )
      return reply.type(registry.contentType).send(`${await registry.metrics()}\n${processMetrics}`)
    },
  )
}
