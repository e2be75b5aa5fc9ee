/**
 * Estimates how long a planned restart of this node will take. The other servers retain this node's
 * device states for up to that long, so that lamps do not go off during the restart.
 */
import { join } from 'node:path'
import { RestartFile } from '../../pbx/bridge/storage/restart-file.ts'
import type { Log } from '../../engine/basics/log.ts'

/**
 * Minimum time that the other servers are asked to wait for this node to restart. A busy server can
 * need 10 s to start Node.js and open the store.
 */
const minRestartMs = 15_000
/** Maximum time that the other servers are asked to wait for this node to restart. */
const maxRestartMs = 60_000
/**
 * The next restart is assumed to take up to this many times as long as the last one, because the
 * machine may be busier then.
 */
const safetyFactor = 2

export class RestartTimer {
  /** The file that holds the wall-clock time at which the restart began. */
  readonly #file: RestartFile<number>
  #lastRestartMs = 0

  constructor(dataDirectory: string, log: Log) {
    this.#file = new RestartFile({
      path: join(dataDirectory, 'restart'),
      describeFailure: () => 'the duration of the restart cannot be measured',
      // Log failures to access the restart time file at debug level only, because the node already
      // reports an unusable data directory when it starts.
      log: { ...log, warn: log.debug },
    })
  }

  /**
   * Records that a planned restart is beginning. Resolves with the number of milliseconds for which
   * the other servers should wait for this node to return.
   */
  async beginRestart(): Promise<number> {
    await this.#file.save(Date.now())
    return Math.min(maxRestartMs, Math.max(minRestartMs, safetyFactor * this.#lastRestartMs))
  }

  /**
   * Resolves to true if a planned restart began less than `maxRestartMs` ago. Call this before
   * `finishRestart`, which deletes the file that records the restart.
   */
  async isPlanned(): Promise<boolean> {
    return (await this.#file.read(elapsedMsIfRecent)) !== undefined
  }

  /**
   * Call this once the node is running, to record how long the start or restart took. Resolves to
   * true after a planned restart, in which case the other servers may be waiting for this node.
   */
  async finishRestart(): Promise<boolean> {
    const elapsedMs = await this.#file.consume(elapsedMsIfRecent)
    this.#lastRestartMs = elapsedMs ?? performance.now()
    return elapsedMs !== undefined
  }
}

/**
 * Returns the time since a restart began. Returns undefined if `startedAt` is in the future, or at
 * least `maxRestartMs` ago, when no other server can still be waiting for this node.
 */
function elapsedMsIfRecent(startedAt: number): number | undefined {
  const elapsedMs = Date.now() - startedAt
  return elapsedMs >= 0 && elapsedMs < maxRestartMs ? elapsedMs : undefined
}
