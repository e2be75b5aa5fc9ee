/**
 * A node with everything that the daemon runs beside it. Its parts start in the order of one list.
 * A stop first lets all of them finish their work side by side, and then closes them in reverse.
 */
import type { Logger } from 'pino'
import type { Bridge } from '../../asterisk/bridge.ts'
import { remoteProblems } from '../../asterisk/problems.ts'
import { pinoLog, type Log, type LogLevel } from '../../cluster/environment.ts'
import type { Node } from '../../cluster/node.ts'
import { connectionsFact } from '../../control/inspection/connections.ts'
import type { ControlServer } from '../../control/server.ts'
import type { Symptom } from '../../model/condition.ts'
import { messageOf } from '../../model/error.ts'
import {
  changedRows,
  faultsError,
  rows,
  settingsAfterReload,
  type Configuration,
  type SettingView,
} from '../configuration/configuration.ts'
import { httpOptions, type Settings } from '../configuration/settings.ts'
import { valueText } from '../terminal.ts'
import { AlarmHook } from './alarm-hook.ts'
import { ChangeHook } from './change-hook.ts'
import { HookRunner } from './hook-runner.ts'
import { Restart } from './restart.ts'
import { bridgeOf, nodeOf, pageAddress, portsOf } from './wiring.ts'

/** After a planned restart, the node reconnects within this time. */
const reconnectMaxMs = 1000

/** Running hooks and HTTP requests get this long. Docker kills a container after 10 s. */
const graceMs = 5000

/** During the same time, a node that stops for good withdraws its states from Asterisk. */
const withdrawMs = 6000

/** After that, it waits at most this long until others have its lasting values. */
const handOverMs = 3000

interface Stop {
  /** In a planned restart, the lamps stay as they are, here and on the other servers. */
  readonly returns: boolean
  readonly grace: AbortSignal
}

/** A stop can come before or during the start. */
interface Part {
  start(signal: AbortSignal): Promise<void>
  /** Applies new settings, or rejects and changes nothing. */
  reload?(settings: Settings): Promise<void>
  finish?(stop: Stop): Promise<void>
  close(stop: Stop): Promise<void>
}

export class Service {
  readonly #log: Log
  readonly #node: Node
  readonly #bridge: Bridge | undefined
  readonly #hookRunner: HookRunner
  readonly #changeHook: ChangeHook
  readonly #restart: Restart
  readonly #parts: readonly Part[]
  #control: ControlServer | undefined
  /** The settings in effect. A reload replaces only those that need no restart. */
  #settings: Settings
  #views: readonly SettingView[]
  #reloadFaults: readonly Symptom[] = []
  #pendingRestart: readonly Symptom[] = []

  constructor(
    configuration: Configuration,
    private readonly logger: Logger,
    private readonly version: string,
  ) {
    const { settings, views } = configuration
    const { dataDir } = settings.general
    const log = pinoLog(logger)
    const node = nodeOf(configuration, log)
    this.#settings = settings
    this.#views = views
    this.#log = log
    this.#node = node

    this.#bridge = bridgeOf(settings, node, log)
    this.#hookRunner = new HookRunner(log, dataDir)
    this.#changeHook = new ChangeHook(node, this.#hookRunner, dataDir, log)
    this.#restart = new Restart(dataDir, log)
    node.monitorPlugins.rules.add(() => [
      ...remoteProblems(node),
      ...this.#reloadFaults,
      ...this.#pendingRestart,
    ])

    this.#parts = [this.#hookPart(), this.#nodePart(), this.#bridgePart(), this.#httpPart()]
  }

  async start(signal: AbortSignal): Promise<void> {
    for (const part of this.#parts) await part.start(signal)
    this.#node.introduce(() => this.#facts())
    this.#logStart()
  }

  async stop({ returns }: Pick<Stop, 'returns'>): Promise<void> {
    const stop = { returns, grace: AbortSignal.timeout(graceMs) }
    await Promise.all(this.#parts.map(async (part) => part.finish?.(stop)))
    for (const part of this.#parts.toReversed()) await part.close(stop)
  }

  /** Applies what can change while the node runs. Nothing changes if there are faults. */
  async reload({ settings, views, faults }: Configuration): Promise<void> {
    try {
      if (faults.length > 0) throw faultsError({ faults })
      // Only HTTP can refuse its settings, so it comes first.
      for (const part of this.#parts.toReversed()) await part.reload?.(settings)
    } catch (error) {
      const message = `The configuration was not reloaded: ${messageOf(error).replaceAll('\n', '; ')}.`
      this.#reloadFaults = [{ kind: 'reload-failed', message }]
      return this.#log.error(`the configuration was not reloaded: ${messageOf(error)}`)
    }

    const changed = changedRows(this.#settings, settings)
    this.#reloadFaults = []
    this.#settings = settingsAfterReload(this.#settings, settings)
    this.#views = rows.map(({ isReloadable }, at) => (isReloadable ? views : this.#views)[at]!)
    this.logger.level = settings.general.logLevel

    const namesOf = (some: typeof rows): string => some.map(({ id }) => id).join(', ')
    const waiting = changed.filter(({ isReloadable }) => !isReloadable)
    this.#log.info(`the configuration was reloaded. Changed: ${namesOf(changed) || 'nothing'}`)
    if (waiting.length > 0) this.#log.warn(`the node must be restarted for ${namesOf(waiting)}`)

    const message = `A restart is pending, because a reload cannot apply ${namesOf(waiting)}.`
    this.#pendingRestart = waiting.length > 0 ? [{ kind: 'restart-pending', message }] : []
  }

  #hookPart(): Part {
    const alarmHook = new AlarmHook(this.#node, this.#hookRunner)
    const use = (settings: Settings['hooks'] | undefined): void => {
      this.#changeHook.use(settings)
      alarmHook.use(settings)
    }
    return {
      start: async () => {
        use(this.#settings.hooks)
        if (await this.#restart.isPlanned()) await this.#changeHook.resume()
      },
      reload: async ({ hooks }) => use(hooks),
      // A node that stops for good leaves meanwhile, because a slow hook must not keep lamps on.
      finish: async ({ returns, grace }) => {
        if (!returns) return use(undefined)
        alarmHook.use(undefined)
        await this.#changeHook.suspend(grace)
        await this.#hookRunner.stop(grace)
      },
      close: ({ grace }) => this.#hookRunner.stop(grace),
    }
  }

  #nodePart(): Part {
    const node = this.#node
    return {
      start: async (signal) => {
        // The bridge uses the node while it prepares, so the signal must not end the node before.
        const prepare = async (): Promise<void> => {
          await this.#bridge?.prepare()
          signal.throwIfAborted()
        }
        await node.start({ prepare })
        void this.#changeHook.catchUp()
      },
      reload: async ({ general }) => node.usePeers(general.peer),
      close: async ({ returns }) => {
        await node.stop(returns ? { returnMs: await this.#restart.begin() } : { handOverMs })
      },
    }
  }

  #bridgePart(): Part {
    return {
      start: async () => this.#bridge?.start(),
      finish: async ({ returns }) => {
        if (!returns) await this.#bridge?.stop({ withdrawMs })
      },
      // Before a restart it replicates until the last moment.
      close: async ({ returns }) => {
        if (returns) await this.#bridge?.stop({ returns })
      },
    }
  }

  #httpPart(): Part {
    return {
      start: async () => {
        // Its libraries take the CPU for a while. So the others get this node's states first.
        if (await this.#restart.end()) await this.#untilReconnected()
        this.#control = await this.#createControl()
        await this.#control.start(httpOptions(this.#settings))
      },
      reload: async (settings) => this.#control?.useHttp(httpOptions(settings)),
      close: async ({ grace }) => this.#control?.stop(grace),
    }
  }

  async #untilReconnected(): Promise<void> {
    const isConnected = (node: Node): boolean =>
      node.members().some(({ status, connected }) => status === 'alive' && connected)
    try {
      await this.#node.until(isConnected, { signal: AbortSignal.timeout(reconnectMaxMs) })
    } catch (error) {
      this.#log.debug(`no server has reconnected yet: ${messageOf(error)}`)
    }
  }

  async #createControl(): Promise<ControlServer> {
    const node = this.#node
    const bridge = this.#bridge
    const { ControlServer } = await import('../../control/server.ts')
    return new ControlServer(node, {
      dataDirectory: this.#settings.general.dataDir,
      version: this.version,
      entriesMax: this.#settings.general.entriesMax,
      log: this.#log,
      settings: () =>
        this.#views.map((view) =>
          view.name === 'entity_id' ? { ...view, value: node.entity } : view,
        ),
      hints: () => new Map(this.#settings.hints.hint),
      logLevel: this.logger as { level: LogLevel },
      counts: () => ({ ...this.#hookRunner.counts, ...bridge?.counts() }),
      asterisk: bridge && (() => bridge.status()),
    })
  }

  #logStart(): void {
    const node = this.#node
    const log = this.#log
    node.addEventListener('change', ({ detail: { channel, key, before, after } }) => {
      if (!this.logger.isLevelEnabled('debug')) return
      log.debug(
        `${key}: ${valueText(channel, before)} -> ${valueText(channel, after)}. ${node.explain(channel, key).rule}`,
      )
    })
    log.info(`this node listens on ${portsOf(this.#settings, node).join(', ')}`)
    if (this.#control?.url !== undefined) log.info(`the page is at ${this.#control.url}`)
    if (!node.keyed) {
      log.warn(
        `cluster "${node.cluster}" is open: everyone on the network can join and write. Generate a key with "lampfield invite"`,
      )
    }
  }

  /** What the other servers show of this one. */
  #facts(): Readonly<Record<string, string>> {
    const page =
      this.#settings.general.pageUrl ?? pageAddress(this.#control?.url, this.#node.addresses())
    const follow = this.#settings.asterisk.follow.join()
    return {
      version: this.version,
      ...connectionsFact(this.#node.members()),
      ...(page && { page }),
      ...(follow && { follow }),
      ...this.#bridge?.facts(),
    }
  }
}
