/** `lampfield start`: the process around the service, with its signals and its messages to systemd. */
import { once } from 'node:events'
import { connect } from 'node:net'
import { join } from 'node:path'
import { pinoLog, type Log } from '../../cluster/environment.ts'
import { inUse } from '../../cluster/storage/errors.ts'
import { socketPath } from '../../control/client/client.ts'
import { messageOf } from '../../model/error.ts'
import {
  faultsError,
  readConfiguration,
  type Configuration,
  type Flags,
} from '../configuration/configuration.ts'
import type { Terminal } from '../terminal.ts'
import { nextSteps, withOwnNodeCommand } from './first-steps.ts'
import { keepHeapSmall } from './heap.ts'
import { createLogger } from './log.ts'
import { explainOwnership } from './ownership.ts'
import { Service } from './service.ts'
import { notifySystemd, watchdogMs } from './systemd.ts'

/** Runs a node until the process is told to stop. */
export async function runNode(flags: Flags, terminal: Terminal, version: string): Promise<void> {
  const read = (): Configuration => readConfiguration(flags, terminal.env)
  const configuration = read()
  const explained = (error: unknown): unknown =>
    withOwnNodeCommand(error, configuration, flags, terminal.env)
  if (configuration.faults.length > 0) throw explained(faultsError(configuration))

  // On a full disk a node runs without its store, and so without the lock of the store.
  const { general } = configuration.settings
  if (await isServed(general.dataDir)) throw explained(inUse(join(general.dataDir, 'store')))

  const logger = createLogger(general, terminal)
  for (const { source, sentence } of configuration.warnings) logger.warn(`${source}: ${sentence}`)
  const service = new Service(configuration, logger, version)
  const stopping = handleSignals(terminal, () => void service.reload(read()))

  try {
    await service.start(stopping)
    reportReady(pinoLog(logger))
    keepHeapSmall()
    if (terminal.stdout.isTTY === true) {
      for (const step of nextSteps(configuration, flags, terminal.env)) logger.info(step)
    }
    if (!stopping.aborted) await once(stopping, 'abort')
  } catch (error) {
    if (!stopping.aborted) throw explained(explainOwnership(error, general.dataDir))
    logger.debug(`the start was interrupted: ${messageOf(error)}`)
  } finally {
    // systemd sends SIGUSR2 for a restart.
    await service.stop({ returns: stopping.reason === 'SIGUSR2' })
  }
}

/** Whether a daemon accepts connections on the control socket. A killed one leaves only its file. */
function isServed(dataDirectory: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(socketPath(dataDirectory), () => {
      socket.destroy()
      resolve(true)
    })
    socket.on('error', () => resolve(false))
  })
}

/** The result is aborted with the name of the signal that stops the node. */
function handleSignals(terminal: Terminal, reload: () => void): AbortSignal {
  const stopping = new AbortController()
  const stop = (signal: NodeJS.Signals): void => {
    // The second Ctrl-C does not wait.
    if (stopping.signal.aborted) process.exit(1)
    stopping.abort(signal)
  }
  process.on('SIGINT', stop).on('SIGTERM', stop).on('SIGUSR2', stop)
  // In a terminal it means that the window was closed.
  process.on('SIGHUP', () => (terminal.stdin.isTTY === true ? stop('SIGHUP') : reload()))
  return stopping.signal
}

function reportReady(log: Log): void {
  notifySystemd('READY=1', log)
  const beatMs = watchdogMs()
  if (beatMs !== undefined) setInterval(() => notifySystemd('WATCHDOG=1', log), beatMs).unref()
}
