/** `lampfield start`: runs a node with its bridge, its HTTP server and its hooks. */
import { once } from 'node:events'
import { join } from 'node:path'
import type { Logger } from 'pino'
import { Bridge } from '../../asterisk/bridge.ts'
import { remoteProblems } from '../../asterisk/problems.ts'
import { followUsers } from '../../asterisk/state/users.ts'
import { systemUdp } from '../../asterisk/sip/udp.ts'
import { withNames } from '../../asterisk/sip/named-hosts.ts'
import { addressText } from '../../asterisk/settings.ts'
import { hostOf, portOf } from '../../cluster/network/address.ts'
import { pinoLog, systemClock, type Log, type LogLevel } from '../../cluster/environment.ts'
import { interfaceEntityId } from '../../cluster/network/identity.ts'
import { createNode, type Node } from '../../cluster/node.ts'
import { isStoreOf01 } from '../../cluster/storage/compat-0.1.ts'
import { connectionsFact } from '../../control/inspection/connections.ts'
import type { ControlServer } from '../../control/server.ts'
import { builtInChannels, builtInNames } from '../../model/built-in-channels.ts'
import type { ChannelRole } from '../../model/channel.ts'
import type { Symptom } from '../../model/condition.ts'
import { messageOf } from '../../model/error.ts'
import {
  faultsError,
  readConfiguration,
  rows,
  type Configuration,
  type Flags,
  type SettingView,
} from '../configuration/configuration.ts'
import { AlarmHook } from './alarm-hook.ts'
import { ChangeHook } from './change-hook.ts'
import { nextSteps, withOwnNodeCommand } from './first-steps.ts'
import { keepHeapSmall } from './heap.ts'
import { HookRunner } from './hook-runner.ts'
import { createLogger } from './log.ts'
import { explainOwnership } from './ownership.ts'
import { Restart } from './restart.ts'
import { bridgeSettings, httpOptions, type Settings } from '../configuration/settings.ts'
import { notifySystemd, watchdogMs } from './systemd.ts'
import { valueText, type Terminal } from '../terminal.ts'

/** After a planned restart, the node reconnects within this time. */
const reconnectMaxMs = 1000

/** The process exits this long after the signal at the latest. Docker would kill it after 10 s. */
const stopMaxMs = 9500

/** Running hooks and HTTP requests get this much of that time, and leaving gets the rest. */
const graceMs = 5000

/** During the same time, a node that stops for good withdraws its states from Asterisk. */
const withdrawMs = 6000

/** A node that stops for good waits at most this long until others have its lasting values. */
const handOverMs = 3000

/** What the stop of the node itself waits for, in the words of the log. */
const lastStep = 'the last messages to other servers, or the last write to the disk'

const isReloadable = (name: string): boolean =>
  rows.some((row) => row.id === name && row.isReloadable)

/** Runs a node until the process is told to stop. */
export async function runNode(flags: Flags, terminal: Terminal, version: string): Promise<void> {
  const read = (): Configuration => readConfiguration(flags, terminal.env)
  const configuration = read()
  const explained = (error: unknown): unknown =>
    withOwnNodeCommand(error, configuration, flags, terminal.env)
  if (configuration.faults.length > 0) throw explained(faultsError(configuration))

  const logger = createLogger(configuration.settings.general, terminal)
  const service = new Service(configuration, logger, version)
  const stopping = new AbortController()
  let deadline: NodeJS.Timeout | undefined
  const exitAtDeadline = (): void => {
    logger.error(`the stop took ${stopMaxMs / 1000} s, and cut off ${service.step}`)
    process.exit(1)
  }
  const stop = (signal: NodeJS.Signals): void => {
    // The second Ctrl-C does not wait.
    if (stopping.signal.aborted) process.exit(1)
    stopping.abort(signal)
    deadline = setTimeout(exitAtDeadline, stopMaxMs).unref()
  }
  process.on('SIGINT', stop).on('SIGTERM', stop).on('SIGUSR2', stop)
  // In a terminal it means that the window was closed.
  process.on(
    'SIGHUP',
    () => void (terminal.stdin.isTTY === true ? stop('SIGHUP') : service.reload(read())),
  )
  try {
    await service.start(stopping.signal)
    keepHeapSmall()
    if (terminal.stdout.isTTY === true) {
      for (const step of nextSteps(configuration, flags, terminal.env)) logger.info(step)
    }
    if (!stopping.signal.aborted) await once(stopping.signal, 'abort')
  } catch (error) {
    if (!stopping.signal.aborted) {
      throw explained(explainOwnership(error, configuration.settings.general.dataDir))
    }
    logger.debug(`the start was interrupted: ${messageOf(error)}`)
  } finally {
    // systemd sends SIGUSR2 for a restart.
    if (stopping.signal.reason === 'SIGUSR2') await service.stopForRestart()
    else await service.stop()
    clearTimeout(deadline)
  }
}

/** A node with everything that the program runs beside it. */
class Service {
  /** What a stop is waiting for, in the words of the log. */
  step = 'the start of the node'
  readonly #node: Node
  readonly #bridge: Bridge | undefined
  readonly #hookRunner: HookRunner
  readonly #changeHook: ChangeHook
  readonly #alarmHook: AlarmHook
  readonly #restart: Restart
  #control: ControlServer | undefined
  readonly #logger: Logger
  readonly #log: Log
  readonly #version: string
  #settings: Settings
  #views: readonly SettingView[]
  #reloadFaults: readonly Symptom[] = []

  constructor({ settings, views, warnings }: Configuration, logger: Logger, version: string) {
    const { general, asterisk, reducers } = settings
    this.#settings = settings
    this.#views = views
    this.#logger = logger
    this.#version = version

    const log = pinoLog(logger)
    this.#log = log
    for (const { source, sentence } of warnings) log.warn(`${source}: ${sentence}`)
    const usesDefaultDirectory = views.some(
      ({ name, source }) => name === 'data_dir' && source === 'default',
    )
    const keepsEntityId = isStoreOf01(join(general.dataDir, 'store'))
    const node = createNode({
      cluster: general.cluster,
      name: general.name,
      // Asterisk takes the same one. Further nodes on this machine have other directories, and need
      // others. Version 0.1 kept its own.
      entityId:
        general.entityId ??
        (usesDefaultDirectory && !keepsEntityId ? interfaceEntityId() : undefined),
      dataDirectory: general.dataDir,
      channels: channelRoles(general),
      latestDevices: reducers.latest,
      listen: general.listen,
      peers: general.peer,
      mdns: general.mdns,
      clusterKey: general.keyFile ?? [],
      admit: general.admit,
      heartbeatMs: general.heartbeatMs,
      entriesMax: general.entriesMax,
      log,
    })
    this.#node = node
    node.monitorPlugins.rules.add(() => [...remoteProblems(node), ...this.#reloadFaults])
    this.#hookRunner = new HookRunner(log, general.dataDir)
    this.#alarmHook = new AlarmHook(node, this.#hookRunner)

    if (asterisk.mode !== 'off') {
      followUsers(node, new Map(asterisk.user), log)
      const journalFile = join(general.dataDir, 'asterisk.journal')
      this.#bridge = new Bridge({
        node,
        settings: bridgeSettings(settings),
        latestDevices: reducers.latest,
        journalFile,
        udp: withNames(systemUdp, asterisk.asterisk.host, systemClock),
        entityFixed: general.entityId !== undefined,
        log,
      })
    }
    this.#changeHook = new ChangeHook(node, this.#hookRunner, general.dataDir, log)
    this.#restart = new Restart(general.dataDir, log)
  }

  async start(signal: AbortSignal): Promise<void> {
    const node = this.#node
    const log = this.#log
    this.#useHooks(this.#settings.hooks)
    if (this.#restart.isPlanned()) this.#changeHook.resume()

    // The bridge uses the node while it prepares, so the signal must not end the node before.
    const prepare = async (): Promise<void> => {
      await this.#bridge?.prepare()
      signal.throwIfAborted()
    }
    await node.start({ prepare })
    this.#bridge?.start()
    void this.#changeHook.catchUp()

    // The page takes the processor for a while. So the others get the states of this node first.
    if (this.#restart.end()) {
      await node
        .until(isConnected, { signal: AbortSignal.timeout(reconnectMaxMs) })
        .catch((error: unknown) => log.debug(`no server has reconnected yet: ${messageOf(error)}`))
    }
    const { ControlServer } = await import('../../control/server.ts')
    const control = new ControlServer(node, {
      dataDirectory: this.#settings.general.dataDir,
      version: this.#version,
      entriesMax: this.#settings.general.entriesMax,
      log,
      settings: () =>
        this.#views.map((view) =>
          view.name === 'entity_id' ? { ...view, value: node.entity } : view,
        ),
      hints: () => new Map(this.#settings.hints.hint),
      logLevel: this.#logger as { level: LogLevel },
      counts: () => ({ ...this.#hookRunner.counts, ...this.#bridge?.counts() }),
      asterisk: this.#bridge === undefined ? undefined : () => this.#bridge!.status(),
    })
    this.#control = control
    await control.start(httpOptions(this.#settings))
    node.introduce(() => this.#facts())
    node.addEventListener('change', ({ detail: { channel, key, before, after } }) => {
      if (!this.#logger.isLevelEnabled('debug')) return
      log.debug(
        `${key}: ${valueText(channel, before)} -> ${valueText(channel, after)}. ${node.explain(channel, key).rule}`,
      )
    })
    log.info(`this node listens on ${this.#ports().join(', ')}`)
    if (control.url !== undefined) log.info(`the page is at ${control.url}`)
    if (!node.keyed) {
      log.warn(
        `cluster "${node.cluster}" is open: everyone on the network can join and write. Generate a key with "lampfield invite"`,
      )
    }
    notifySystemd('READY=1', log)
    const beatMs = watchdogMs()
    if (beatMs !== undefined) setInterval(() => notifySystemd('WATCHDOG=1', log), beatMs).unref()
  }

  #useHooks(settings: Settings['hooks'] | undefined): void {
    this.#changeHook.use(settings)
    this.#alarmHook.use(settings)
  }

  /** All that a firewall must know, but for the page, which has a line of its own. */
  #ports(): string[] {
    const { general, asterisk } = this.#settings
    const tcpPorts = [...new Set(this.#node.addresses().map(portOf))].sort((a, b) => a - b)
    const ports = [`TCP port ${tcpPorts.join(' and ')} for other nodes`]
    if (general.mdns) ports.push('UDP port 5353 for mDNS')
    if (asterisk.mode !== 'off') ports.push(`UDP ${addressText(asterisk.sipListen)} for Asterisk`)
    return ports
  }

  /** What the other servers show of this one. */
  #facts(): Readonly<Record<string, string>> {
    const page =
      this.#settings.general.pageUrl ?? pageAddress(this.#control?.url, this.#node.addresses())
    const follow = this.#settings.asterisk.follow.join()
    return {
      version: this.#version,
      ...connectionsFact(this.#node.members()),
      ...(page && { page }),
      ...(follow && { follow }),
      ...this.#bridge?.facts(),
    }
  }

  /** Leaves the cluster. Hooks finish meanwhile, because a slow one must not keep lamps on. */
  async stop(): Promise<void> {
    const grace = AbortSignal.timeout(graceMs)
    this.#useHooks(undefined)
    const hooksEnded = this.#hookRunner.stop(grace)

    this.step = 'HTTP requests or the last messages to Asterisk'
    await Promise.all([this.#control?.stop(grace), this.#bridge?.stop({ withdrawMs })])

    this.step = lastStep
    await this.#node.stop({ handOverMs })
    await hooksEnded
  }

  /** The lamps of this node stay as they are for some seconds, here and on other servers. */
  async stopForRestart(): Promise<void> {
    const grace = AbortSignal.timeout(graceMs)
    this.step = 'hooks, HTTP requests or the last messages to Asterisk'

    // Hooks come first, because they can run commands.
    this.#alarmHook.use(undefined)
    await this.#changeHook.suspend(grace)
    await this.#hookRunner.stop(grace)
    await this.#control?.stop(grace)

    // The node has replicated until now, so the time that it asks for begins only here.
    const returnMs = this.#restart.begin()
    await this.#bridge?.stop({ returns: true })

    this.step = lastStep
    await this.#node.stop({ returnMs, handOverMs: 0 })
  }

  /** Applies what can change while the node runs. Nothing changes if there are faults. */
  async reload({ settings, views, faults }: Configuration): Promise<void> {
    try {
      if (faults.length > 0) throw faultsError({ faults })
      await this.#control?.useHttp(httpOptions(settings))
      this.#node.usePeers(settings.general.peer)
      this.#useHooks(settings.hooks)
      this.#logger.level = settings.general.logLevel
      const changed = views
        .filter(({ value }, at) => value !== this.#views[at]?.value)
        .map(({ name }) => name)
      const waiting = changed.filter((name) => !isReloadable(name))
      this.#reloadFaults = []
      this.#settings = settings
      this.#views = views.map((view, at) => (isReloadable(view.name) ? view : this.#views[at]!))
      this.#log.info(`the configuration was reloaded. Changed: ${changed.join(', ') || 'nothing'}`)
      if (waiting.length > 0) this.#log.warn(`the node must be restarted for ${waiting.join(', ')}`)
    } catch (error) {
      const message = `The configuration was not reloaded: ${messageOf(error).replaceAll('\n', '; ')}.`
      this.#reloadFaults = [{ kind: 'reload-failed', message }]
      this.#log.error(`the configuration was not reloaded: ${(error as Error).message}`)
    }
  }
}

/** The settings choose the events of a node. It always takes part in the other channels. */
function channelRoles({ publishEvent, subscribeEvent }: Settings['general']): ChannelRole[] {
  const roles = builtInNames.map((channel) => {
    const { isEvent } = builtInChannels[channel]
    return {
      channel,
      publish: !isEvent || publishEvent.includes(channel),
      subscribe: !isEvent || subscribeEvent.includes(channel),
    }
  })
  return roles.filter(({ publish, subscribe }) => publish || subscribe)
}

/** Where other machines reach the page. Undefined if they do not. */
function pageAddress(url: string | undefined, addresses: readonly string[]): string | undefined {
  if (url === undefined || /\/\/(127\.|\[::1\])/.test(url)) return undefined
  const own = addresses
    .map(hostOf)
    .find((host) => /^[\d.]+$/.test(host) && !host.startsWith('127.'))
  return own === undefined ? undefined : url.replace(/0\.0\.0\.0|\[::\]/, own)
}

const isConnected = (node: Node): boolean =>
  node.members().some(({ status, connected }) => status === 'alive' && connected)
