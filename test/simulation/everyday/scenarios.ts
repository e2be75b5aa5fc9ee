/**
 * The routine operations that the everyday comparison measures, such as restarts, joins and
 * imports.
 */
import { entityIdOf } from 'lampfield/testing'
import type { ScenarioRun } from './scenario-run.ts'

export const scenarios = {
  async 'start-new'(run) {
    await run.establishCluster([])
    run.startMeasuring()
    await run.start(run.servers)
  },

  async 'restart-all'(run) {
    await run.establishCluster()
    for (const server of run.servers) await run.stop(server)
    await run.cluster.pass(2000)
    run.startMeasuring()
    await run.start(run.servers)
  },

  async 'one-joins'(run) {
    await run.establishCluster(run.servers.slice(0, -1))
    run.startMeasuring()
    await run.start(run.servers.slice(-1))
  },

  async 'rolling-restart'(run) {
    await run.establishCluster()
    run.startMeasuring()
    for (const server of run.servers) {
      await run.stop(server, { returnMs: 10_000 })
      await run.cluster.pass(1000)
      await run.start([server])
    }
  },

  /**
   * A server misses a write while it is down. When it restarts, its switch port or VPN needs 3
   * to 4 seconds before it passes packets.
   */
  async 'late-network'(run) {
    await run.establishCluster()
    const { servers, cluster } = run
    const lateServer = servers.at(-1)!
    await run.stop(lateServer)
    await run.writeValues(servers[0]!, 1)
    await cluster.pass(10_000)

    run.startMeasuring()
    cluster.hub.partition([lateServer.name])
    cluster.clock.after(3000 + 1000 * cluster.random(), () => cluster.hub.heal())
    await run.start([lateServer])
  },

  /**
   * A short-lived script without a data directory joins on the head office LAN, writes and stops.
   */
  job: (run) => runJob(run),

  /** The same, but the script works for a second first, and so has also met the far servers. */
  'longer-job': (run) => runJob(run, 1000),

  /**
   * A bulk import in batches, like `db import`. Releases before 0.7 have no `drain` for
   * back-pressure.
   */
  async import(run) {
    await run.establishCluster()
    run.startMeasuring()
    const server = run.servers[0]!
    for (let step = 0; step < 6; step += 1) {
      await run.writeValues(server, 500)
      await run.timeCall(server.node.drain?.() ?? Promise.resolve())
    }
  },

  async 'partition-heals'(run) {
    await run.establishCluster()
    const { servers, cluster } = run
    cluster.hub.partition(servers.slice(Math.ceil(servers.length / 2)).map(({ name }) => name))
    for (const server of servers) await run.writeValues(server, 20)
    await cluster.pass(40_000 + 5000 * cluster.random())
    run.startMeasuring()
    cluster.hub.heal()
  },

  /** A server crashes. Its node returns as a standby, and its Asterisk with another entity ID. */
  async 'new-entity'(run) {
    await run.establishCluster()
    const server = run.servers.at(-1)!
    run.crash(server)
    await run.cluster.pass(20_000)
    await run.start([server], { isStandby: true })
    await run.cluster.pass(5000)

    await server.node.useEntity(entityIdOf(77))
    run.startMeasuring()
    server.node.standBy(false)
  },

  async 'leader-cut-off'(run) {
    await run.establishCluster()
    await run.startTasks()
    await run.cluster.pass(2000 * run.cluster.random())
    run.startMeasuring()
    await run.cutOffLeader()
  },

  /** The router of the last server restarts or gets a new address. */
  async 'router-forgets'(run) {
    await run.establishCluster()
    const { servers, cluster } = run
    await cluster.pass(2000 * cluster.random())
    run.startMeasuring()

    const resets = cluster.random() < 0.5 ? 'up' : undefined
    for (const [line] of cluster.hub.route(servers.at(-1)!.name, servers[0]!.name)) {
      line.forgotten = { at: cluster.clock.now(), resets }
    }
    for (const server of servers) await run.writeValues(server, 20)
  },
} satisfies Record<string, (run: ScenarioRun) => Promise<void>>

async function runJob(run: ScenarioRun, workMs?: number): Promise<void> {
  await run.establishCluster()
  run.startMeasuring()
  const job = run.createServer('job', { storage: undefined })
  await run.start([job])
  await run.timeCall(job.node.settled())
  if (workMs !== undefined) await run.cluster.pass(workMs)
  await run.writeValues(job, 1000)
  await run.stop(job)
}
