/** What people do with a cluster every day. */
import type { Trial } from './trial.ts'

export const scenarios = {
  async 'start-new'(trial) {
    await trial.establish([])
    trial.begin()
    await trial.start(trial.servers)
  },

  async 'restart-all'(trial) {
    await trial.establish()
    for (const server of trial.servers) await trial.stop(server)
    await trial.cluster.pass(2000)
    trial.begin()
    await trial.start(trial.servers)
  },

  async 'one-joins'(trial) {
    await trial.establish(trial.servers.slice(0, -1))
    trial.begin()
    await trial.start(trial.servers.slice(-1))
  },

  async 'rolling-restart'(trial) {
    await trial.establish()
    trial.begin()
    for (const server of trial.servers) {
      await trial.stop(server, { returnMs: 10_000 })
      await trial.cluster.pass(1000)
      await trial.start([server])
    }
  },

  /**
   * A server misses a write while it is down. After its restart, its switch port or VPN takes 4
   * seconds to pass packets.
   */
  async 'late-network'(trial) {
    await trial.establish()
    const { servers, cluster } = trial
    const late = servers.at(-1)!
    await trial.stop(late)
    await trial.write(servers[0]!, 1)
    await cluster.pass(10_000)

    trial.begin()
    cluster.hub.partition([late.name])
    cluster.clock.after(4000, () => cluster.hub.heal())
    await trial.start([late])
  },

  /** It runs on the LAN of the head office, without a data directory. */
  async job(trial) {
    await trial.establish()
    trial.begin()
    const job = trial.create('job', { storage: undefined })
    await trial.start([job])
    await trial.time(job.node.settled())
    await trial.write(job, 1000)
    await trial.stop(job)
  },

  /** In the steps of `db import`. Releases before 0.7 have no back-pressure. */
  async import(trial) {
    await trial.establish()
    trial.begin()
    const server = trial.servers[0]!
    for (let step = 0; step < 6; step += 1) {
      await trial.write(server, 500)
      await trial.time(server.node.drain?.() ?? Promise.resolve())
    }
  },

  async 'partition-heals'(trial) {
    await trial.establish()
    const { servers, cluster } = trial
    cluster.hub.partition(servers.slice(Math.ceil(servers.length / 2)).map(({ name }) => name))
    for (const server of servers) await trial.write(server, 20)
    await cluster.pass(40_000)
    trial.begin()
    cluster.hub.heal()
  },
} satisfies Record<string, (trial: Trial) => Promise<void>>
