/**
 * Gives a topology the past of a cluster that has been in use: temporary nodes that have crashed,
 * and a server whose hardware was replaced. Both leave addresses behind that the nodes remember.
 */
import { entityIdOf } from 'lampfield/testing'
import { VirtualServer } from '../../../../src/testing/virtual-cluster.ts'
import type { FarRelayLimit } from '../../oracle/far-relays.ts'
import type { RandomHistory } from '../random-history.ts'
import type { Host } from './host.ts'
import { maxScripts, podsBeside, type Topology } from './topology.ts'

/** How many temporary nodes run at a time. Each one connects to all others. */
const batchSize = 3

/** A temporary node, which runs beside a server or on a machine of its own in that server's site. */
export interface Script {
  readonly host: Host
  readonly machine: string
  crash(): void
}

export class Past {
  /** The entity IDs of the replaced servers that nobody has forgotten yet. */
  readonly replacedEntities: string[] = []
  /** The server beside which temporary nodes run, if there are any in this history. */
  scriptHost: Host | undefined
  readonly #history: RandomHistory
  readonly #topology: Topology
  readonly #farRelayLimit: FarRelayLimit
  #scriptCount = 0

  constructor(history: RandomHistory, topology: Topology, farRelayLimit: FarRelayLimit) {
    this.#history = history
    this.#topology = topology
    this.#farRelayLimit = farRelayLimit
  }

  async generate(): Promise<void> {
    const history = this.#history
    if (history.chance(0.4)) {
      await this.#crashScripts(1 + Math.floor((maxScripts - 1) * history.random()))
    }
    if (history.chance(0.25)) await this.#replaceServer()
  }

  /** Starts a temporary node. It names only the server beside which it runs. */
  async startScript(host: Host): Promise<Script> {
    const history = this.#history
    const { name, server } = host
    this.#scriptCount += 1

    // A machine that disappears with its node, as a pod does, leaves a silent address behind.
    const hasOwnMachine = history.chance(0.5)
    const scriptName = `script${this.#scriptCount}`
    const machine = hasOwnMachine ? podsBeside(name)[this.#scriptCount - 1]! : name
    const script = new VirtualServer(history, machine, {
      name: scriptName,
      peers: [name],
      storage: undefined,
      heartbeatMs: server.options.heartbeatMs,
      log: history.createNodeLog(scriptName),
    })
    await script.start()

    const crash = (): void => {
      this.#farRelayLimit.recordConnections(script, history.servers)
      script.kill({ power: hasOwnMachine })
    }
    return { host, machine, crash }
  }

  async #crashScripts(count: number): Promise<void> {
    const history = this.#history
    const host = history.pick(this.#topology.hosts)
    this.scriptHost = host
    history.log('==', count, 'temporary nodes crash beside', host.name)

    for (let remaining = count; remaining > 0; remaining -= batchSize) {
      const scripts: Script[] = []
      while (scripts.length < Math.min(batchSize, remaining)) {
        scripts.push(await this.startScript(host))
      }
      await history.pass(2500)
      for (const script of scripts) script.crash()
    }
  }

  async #replaceServer(): Promise<void> {
    const history = this.#history
    const { hosts } = this.#topology
    const host = history.chance(0.5) ? hosts[0]! : history.pick(hosts)
    if (host.partner !== undefined) return

    history.log('== new hardware for', host.name)
    host.kill({ power: true })
    await history.pass(30_000 * history.random())
    this.replacedEntities.push(host.entity)
    host.replaceHardware(entityIdOf(100))
    await host.start()
  }
}
