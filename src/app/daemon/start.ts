/**
 * Implements `lampfield start`: reads the configuration, runs the daemon until a signal stops it,
 * and notifies systemd once the daemon is ready. See `api/server.ts` for the control socket.
 */
import { once } from 'node:events'
import { connect } from 'node:net'
import { join } from 'node:path'
import { pinoLog, type Log } from '../../engine/basics/log.ts'
import { storeInUseError } from '../../engine/storage/errors.ts'
import { controlSocketPath } from '../api/client/control-socket.ts'
import { messageOf } from '../../engine/model/error.ts'
import {
  configurationError,
  readConfiguration,
  type Configuration,
  type Flags,
} from './configuration/configuration.ts'
import { defaultDataDirectoryAtStart } from './configuration/data-directory.ts'
import type { Terminal } from '../user-io/terminal.ts'
import { suggestNextSteps, addUserDirectoryRemedy } from './first-steps.ts'
import { keepHeapSmall } from './heap.ts'
import { createLogger } from './log.ts'
import { addOwnershipRemedy } from './ownership.ts'
import { Service } from './service.ts'
import { setStoreAsideIfRequested } from './set-aside.ts'
import { handleSignals } from './signals.ts'
import { addSandboxRemedy, notifySystemd, useHomeWithKey, watchdogIntervalMs } from './systemd.ts'

/** Runs a node until the process receives a signal to stop. */
export async function runDaemon(flags: Flags, terminal: Terminal, version: string): Promise<void> {
  useHomeWithKey(process.env)
  const autoDataDirectory = defaultDataDirectoryAtStart(terminal.env)
  const loadConfiguration = (): Configuration =>
    readConfiguration(flags, terminal.env, autoDataDirectory)
  const configuration = loadConfiguration()
  const withRemedy = (error: unknown): unknown =>
    addUserDirectoryRemedy(error, configuration, flags, terminal.env)
  if (configuration.errors.length > 0) throw withRemedy(configurationError(configuration))

  // Refuse to start if another daemon is listening on the control socket. The lock on the node's
  // store is not enough to detect one, because a node on a full disk runs without opening its
  // store.
  const { general } = configuration.settings
  if (await isDaemonRunning(general.dataDir)) {
    throw withRemedy(storeInUseError(join(general.dataDir, 'store')))
  }

  const logger = createLogger(general, terminal)
  for (const { source, sentence } of configuration.warnings) logger.warn(`${source}: ${sentence}`)
  const oldData = setStoreAsideIfRequested(general.dataDir)
  if (oldData !== undefined) logger.info(`the values from before the join are now in ${oldData}`)
  const service = new Service(configuration, logger, version)
  const stopSignal = handleSignals(process, terminal, () => service.reload(loadConfiguration()))

  try {
    await service.start(stopSignal)
    reportReady(pinoLog(logger))
    keepHeapSmall()
    if (terminal.stdout.isTTY === true) {
      // Only a terminal shows the token. Any other output is a log, which others may read.
      const loginUrl = service.readLoginUrl()
      if (loginUrl !== undefined) logger.info(`to log in to the web UI, open ${loginUrl}`)
      for (const step of suggestNextSteps(configuration, flags, terminal.env)) logger.info(step)
    }
    if (!stopSignal.aborted) await once(stopSignal, 'abort')
  } catch (error) {
    if (!stopSignal.aborted) {
      const { dataDir } = general
      throw withRemedy(addSandboxRemedy(addOwnershipRemedy(error, dataDir), dataDir, terminal.env))
    }
    logger.debug(`the start was interrupted: ${messageOf(error)}`)
  } finally {
    // The systemd unit sends SIGUSR2 instead of SIGTERM when the service is being restarted.
    await service.stop({ isRestart: stopSignal.reason === 'SIGUSR2' })
  }
}

/**
 * Resolves to true if a daemon accepts connections on the control socket. Checking that the socket
 * file exists is not enough, because a killed daemon leaves the file behind.
 */
function isDaemonRunning(dataDirectory: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(controlSocketPath(dataDirectory), () => {
      socket.destroy()
      resolve(true)
    })
    socket.on('error', () => resolve(false))
  })
}

function reportReady(log: Log): void {
  notifySystemd('READY=1', log)
  const intervalMs = watchdogIntervalMs()
  if (intervalMs !== undefined) {
    setInterval(() => notifySystemd('WATCHDOG=1', log), intervalMs).unref()
  }
}
