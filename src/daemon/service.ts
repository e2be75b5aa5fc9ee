/**
 * The daemon's node together with its hooks, Asterisk bridge and HTTP server. These components
 * start in a fixed order. A stop first lets all of them finish their work concurrently, and then
 * closes them in reverse order.
 */
import type { Logger } from 'pino'
import type { Bridge } from '../asterisk/bridge.ts'
import { findRemoteAsteriskProblems } from '../asterisk/problems.ts'
import { pinoLog, type Log, type LogLevel } from '../cluster/environment.ts'
import type { Node } from '../cluster/node.ts'
import { createConnectionsMetadata } from '../api/inspection/connections.ts'
import type { ApiServer } from '../api/server.ts'
import type { Symptom } from '../model/condition.ts'
import { messageOf } from '../model/error.ts'
import {
  findChangedSettings,
  configurationError,
  allSettings,
  settingsAfterReload,
  type Configuration,
  type SettingView,
} from './configuration/configuration.ts'
import { httpOptionsOf, type Settings } from './configuration/settings.ts'
import { formatValue } from '../user-io/terminal.ts'
import { AlarmHook } from './alarm-hook.ts'
import { ChangeHook } from './change-hook.ts'
import { HookRunner } from './hook-runner.ts'
import { RestartTimer } from './restart-timer.ts'
import { createBridge, createDaemonNode, externalWebUiUrl, describePorts } from './wiring.ts'

/** After a planned restart, how long to wait for a peer to reconnect before starting HTTP. */
const reconnectTimeoutMs = 1000

/**
 * How long a stop waits for running hooks and HTTP requests. The whole stop must fit into the 10 s
 * after which Docker kills a container.
 */
const stopGracePeriodMs = 5000

/**
 * How long a stop (but not a restart) may spend clearing the device states that the node sent to
 * Asterisk. This runs concurrently with the grace period for hooks.
 */
const withdrawTimeoutMs = 6000

/**
 * How long a stop (but not a restart) waits for peers to confirm that they have this node's lasting
 * values. Those are values that must remain in the cluster after their writer has left.
 */
const handoffTimeoutMs = 3000

interface StopContext {
  /** Whether this is a planned restart, which leaves BLF lamps unchanged on all servers. */
  readonly isRestart: boolean
  readonly deadline: AbortSignal
}

/**
 * One part of the daemon with a lifecycle. `finish` and `close` must tolerate being called before
 * or during `start`.
 */
interface ServiceComponent {
  start(signal: AbortSignal): Promise<void>
  /** Applies new settings, or rejects without changing anything. */
  reload?(settings: Settings): Promise<void>
  finish?(stopContext: StopContext): Promise<void>
  close(stopContext: StopContext): Promise<void>
}

export class Service {
  readonly #log: Log
  readonly #node: Node
  readonly #bridge: Bridge | undefined
  readonly #hookRunner: HookRunner
  readonly #changeHook: ChangeHook
  readonly #restartTimer: RestartTimer
  readonly #components: readonly ServiceComponent[]
  #apiServer: ApiServer | undefined
  /** The settings in effect. A reload replaces only the settings that do not require a restart. */
  #settings: Settings
  #settingViews: readonly SettingView[]
  #reloadSymptoms: readonly Symptom[] = []
  #pendingRestartSymptoms: readonly Symptom[] = []

  constructor(
    configuration: Configuration,
    private readonly logger: Logger,
    private readonly version: string,
  ) {
    const { settings, settingViews } = configuration
    const { dataDir } = settings.general
    const log = pinoLog(logger)
    const node = createDaemonNode(configuration, log)
    this.#settings = settings
    this.#settingViews = settingViews
    this.#log = log
    this.#node = node

    this.#bridge = createBridge(settings, node, log)
    this.#hookRunner = new HookRunner(log, dataDir)
    this.#changeHook = new ChangeHook(node, this.#hookRunner, dataDir, log)
    this.#restartTimer = new RestartTimer(dataDir, log)
    node.monitorPlugins.rules.add(() => [
      ...findRemoteAsteriskProblems(node),
      ...this.#reloadSymptoms,
      ...this.#pendingRestartSymptoms,
    ])

    this.#components = [
      this.#createHookComponent(),
      this.#createNodeComponent(),
      this.#createBridgeComponent(),
      this.#createHttpComponent(),
    ]
  }

  async start(signal: AbortSignal): Promise<void> {
    for (const component of this.#components) await component.start(signal)
    this.#node.introduce(() => this.#createMemberMetadata())
    this.#logStart()
  }

  async stop({ isRestart }: Pick<StopContext, 'isRestart'>): Promise<void> {
    const stopContext = { isRestart, deadline: AbortSignal.timeout(stopGracePeriodMs) }
    await Promise.all(this.#components.map(async (component) => component.finish?.(stopContext)))
    for (const component of this.#components.toReversed()) await component.close(stopContext)
  }

  /**
   * Applies the settings that can change while the node is running. If the new configuration has
   * errors, nothing is changed.
   */
  async reload({ settings, settingViews, errors }: Configuration): Promise<void> {
    try {
      if (errors.length > 0) throw configurationError({ errors })
      // Go in reverse order, so that the HTTP server is first. It is the only component that can
      // reject its settings, and nothing else has changed by then.
      for (const component of this.#components.toReversed()) await component.reload?.(settings)
    } catch (error) {
      const message = `The configuration was not reloaded: ${messageOf(error).replaceAll('\n', '; ')}.`
      this.#reloadSymptoms = [{ kind: 'reload-failed', message }]
      return this.#log.error(`the configuration was not reloaded: ${messageOf(error)}`)
    }

    const changed = findChangedSettings(this.#settings, settings)
    this.#reloadSymptoms = []
    this.#settings = settingsAfterReload(this.#settings, settings)
    this.#settingViews = allSettings.map(
      ({ isReloadable }, index) => (isReloadable ? settingViews : this.#settingViews)[index]!,
    )
    this.logger.level = settings.general.logLevel

    const formatNames = (definitions: typeof allSettings): string =>
      definitions.map(({ id }) => id).join(', ')
    const needingRestart = changed.filter(({ isReloadable }) => !isReloadable)
    this.#log.info(`the configuration was reloaded. Changed: ${formatNames(changed) || 'nothing'}`)
    if (needingRestart.length > 0) {
      this.#log.warn(`the node must be restarted for ${formatNames(needingRestart)}`)
    }

    const message = `A restart is pending, because a reload cannot apply ${formatNames(needingRestart)}.`
    this.#pendingRestartSymptoms =
      needingRestart.length > 0 ? [{ kind: 'restart-pending', message }] : []
  }

  #createHookComponent(): ServiceComponent {
    const alarmHook = new AlarmHook(this.#node, this.#hookRunner)
    const configureHooks = (settings: Settings['hooks'] | undefined): void => {
      this.#changeHook.configure(settings)
      alarmHook.configure(settings)
    }
    return {
      start: async () => {
        configureHooks(this.#settings.hooks)
        if (await this.#restartTimer.isPlanned()) await this.#changeHook.resume()
      },
      reload: async ({ hooks }) => configureHooks(hooks),
      // Unless this is a restart, wait for running hooks only in `close`, after the node has left
      // the cluster. Otherwise a slow hook would keep this server's BLF lamps on.
      finish: async ({ isRestart, deadline }) => {
        if (!isRestart) return configureHooks(undefined)
        alarmHook.configure(undefined)
        await this.#changeHook.suspend(deadline)
        await this.#hookRunner.stop(deadline)
      },
      close: ({ deadline }) => this.#hookRunner.stop(deadline),
    }
  }

  #createNodeComponent(): ServiceComponent {
    const node = this.#node
    return {
      start: async (signal) => {
        // If a stop was requested during startup, abort only after `bridge.prepare` has finished.
        // That call uses the node, so the node must not be stopped while it runs.
        const prepare = async (): Promise<void> => {
          await this.#bridge?.prepare()
          signal.throwIfAborted()
        }
        await node.start({ prepare })
        void this.#changeHook.catchUp()
      },
      reload: async ({ general }) => node.usePeers(general.peer),
      close: async ({ isRestart }) => {
        await node.stop(
          isRestart
            ? { returnMs: await this.#restartTimer.beginRestart() }
            : { handOverMs: handoffTimeoutMs },
        )
      },
    }
  }

  #createBridgeComponent(): ServiceComponent {
    return {
      start: async () => this.#bridge?.start(),
      finish: async ({ isRestart }) => {
        if (!isRestart) await this.#bridge?.stop({ withdrawMs: withdrawTimeoutMs })
      },
      // In a planned restart, stop the bridge late so that it replicates for as long as possible.
      close: async ({ isRestart }) => {
        if (isRestart) await this.#bridge?.stop({ returns: isRestart })
      },
    }
  }

  #createHttpComponent(): ServiceComponent {
    return {
      start: async () => {
        // Loading the HTTP libraries occupies the CPU for a while. After a planned restart,
        // reconnect first, so that the waiting peers get this node's states without delay.
        if (await this.#restartTimer.finishRestart()) await this.#waitUntilReconnected()
        this.#apiServer = await this.#createApiServer()
        await this.#apiServer.start(httpOptionsOf(this.#settings))
      },
      reload: async (settings) => this.#apiServer?.configureHttp(httpOptionsOf(settings)),
      close: async ({ deadline }) => this.#apiServer?.stop(deadline),
    }
  }

  async #waitUntilReconnected(): Promise<void> {
    const isConnected = (node: Node): boolean =>
      node.members().some(({ status, connected }) => status === 'alive' && connected)
    try {
      await this.#node.until(isConnected, { signal: AbortSignal.timeout(reconnectTimeoutMs) })
    } catch (error) {
      this.#log.debug(`no server has reconnected yet: ${messageOf(error)}`)
    }
  }

  async #createApiServer(): Promise<ApiServer> {
    const node = this.#node
    const bridge = this.#bridge
    const { ApiServer } = await import('../api/server.ts')
    return new ApiServer(node, {
      dataDirectory: this.#settings.general.dataDir,
      version: this.version,
      entriesMax: this.#settings.general.entriesMax,
      log: this.#log,
      settings: () =>
        this.#settingViews.map((view) =>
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
        `${key}: ${formatValue(channel, before)} -> ${formatValue(channel, after)}. ${node.explain(channel, key).rule}`,
      )
    })
    log.info(`this node listens on ${describePorts(this.#settings, node).join(', ')}`)
    if (this.#apiServer?.url !== undefined) log.info(`the web UI is at ${this.#apiServer.url}`)
    if (!node.keyed) {
      log.warn(
        `cluster "${node.cluster}" is open: everyone on the network can join and write. Generate a key with "lampfield invite"`,
      )
    }
  }

  /** Returns the metadata that other servers display about this one, such as its version. */
  #createMemberMetadata(): Readonly<Record<string, string>> {
    const page =
      this.#settings.general.pageUrl ??
      externalWebUiUrl(this.#apiServer?.url, this.#node.addresses())
    const follow = this.#settings.asterisk.follow.join()
    return {
      version: this.version,
      ...createConnectionsMetadata(this.#node.members()),
      ...(page && { page }),
      ...(follow && { follow }),
      ...this.#bridge?.memberMetadata(),
    }
  }
}
