/**
 * The ports of a node in a worker of `node:cluster`. Such workers normally share every port that
 * they listen on. A connection would then reach any of them, `worker.disconnect()` would wait for
 * it, and pm2 would stop an old worker as soon as the new node listens, before it has any values.
 *
 * So a node shares no socket. Each worker has a random port. A _fixed port_, which firewalls and the
 * `peers` of other nodes can name, belongs to one worker until it stops and another takes it over.
 */
import cluster from 'node:cluster'
import { onAbort } from '../basics/abort.ts'
import { sleep, systemClock } from '../basics/clock.ts'
import type { Log } from '../basics/log.ts'
import type { Telemetry } from '../basics/telemetry.ts'
import { portOf, withoutPort } from '../network/address.ts'

const retryIntervalMs = 1000
/** A shorter wait for a configured port is part of each reload, and needs no warning. */
const warnAfterMs = 5000
/**
 * How long a worker waits for a port that the user has not configured, such as the default one. That
 * covers a reload. Later, the worker would only take the port from another program that restarts.
 */
const maxOptionalWaitMs = 60_000
/** How long a worker that has disconnected may take to stop its node. */
const disconnectGraceMs = 10_000

export interface FixedPortOptions {
  /** Whether the port is in the user's `listen` option. */
  readonly isConfigured: boolean
  /** Rejects with libp2p's error, whose message includes the system's error code. */
  readonly listen: (address: string) => Promise<void>
  readonly log: Log
  readonly telemetry: Telemetry
  readonly stopping: AbortSignal
}

export const isWorker = (): boolean => cluster.isWorker

/** In a worker, replaces each port with port 0. */
export function withWorkerPort(listen: readonly string[]): readonly string[] {
  if (!isWorker()) return listen
  return [...new Set(listen.map((address) => `${withoutPort(address)}/tcp/0`))]
}

/** Returns the addresses that `withWorkerPort` has replaced. */
export const fixedPortsOf = (listen: readonly string[]): string[] =>
  isWorker() ? listen.filter((address) => portOf(address) !== 0) : []

/**
 * Listens on a fixed port, or waits for it in the background if it is in use. Rejects if a configured
 * port can never be used.
 */
export async function takeFixedPort(address: string, options: FixedPortOptions): Promise<void> {
  const { isConfigured, listen, telemetry } = options
  try {
    await listen(address)
  } catch (error) {
    const { message } = error as Error
    if (message.includes('EADDRINUSE')) {
      return telemetry.runInBackground('the wait for a port', waitForPort(address, options))
    }

    // Like libp2p, do without IPv6 on a host that lacks it.
    const lacksIpv6 = address.startsWith('/ip6/') && /EAFNOSUPPORT|EADDRNOTAVAIL/.test(message)
    if (isConfigured && !lacksIpv6) throw error
    telemetry.onFailure(`listening on ${address}`, error)
  }
}

async function waitForPort(address: string, options: FixedPortOptions): Promise<void> {
  const { isConfigured, listen, log, stopping } = options
  const message =
    `this worker is waiting for ${address}, which another worker or program is using. ` +
    'Meanwhile its node listens only on a random port.'
  log.info(message)

  const maxWaitMs = isConfigured ? Number.POSITIVE_INFINITY : maxOptionalWaitMs
  for (let waitedMs = 0; waitedMs < maxWaitMs; waitedMs += retryIntervalMs) {
    if (isConfigured && waitedMs === warnAfterMs) log.warn(message, { isProcessWarning: true })
    await sleep(systemClock, retryIntervalMs, stopping)
    if (stopping.aborted) return

    const [attempt] = await Promise.allSettled([listen(address)])
    if (attempt.status === 'fulfilled') return log.info(`this worker now listens on ${address}`)
  }
}

/** Warns if the node keeps a worker alive, and in the cluster, after the primary has retired it. */
export function warnIfWorkerIsRetired(log: Log, stopping: AbortSignal): void {
  const warn = (): void =>
    log.warn('this worker has disconnected, but cannot exit until it calls node.stop()', {
      isProcessWarning: true,
    })
  const onDisconnect = (): void => {
    onAbort(stopping, systemClock.after(disconnectGraceMs, warn))
  }

  cluster.worker?.once('disconnect', onDisconnect)
  onAbort(stopping, () => cluster.worker?.off('disconnect', onDisconnect))
}
