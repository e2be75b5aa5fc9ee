/**
 * Estimates how long a planned restart of this node will take. The other servers retain the node's
 * states for that long, so that its BLF lamps do not go off in between.
 */
import { join } from 'node:path'
import { RestartFile } from '../asterisk/storage/restart-file.ts'
import type { Log } from '../cluster/environment.ts'

/**
 * Minimum time that the other servers are asked to wait for this node to restart. A busy server can
 * need 10 s to start Node.js and open the store.
 */
const minRestartMs = 15_000
/** Maximum time that the other servers are asked to wait for this node to restart. */
const maxRestartMs = 60_000
/** Multiplier for the last measured restart time, because the machine may be busier next time. */
const safetyFactor = 2

export class RestartTimer {
  /** The file that holds the wall-clock time at which the restart began. */
  readonly #file: RestartFile<number>
  #lastRestartMs = 0

  constructor(dataDirectory: string, log: Log) {
    this.#file = new RestartFile({
      path: join(dataDirectory, 'restart'),
      describeFailure: () => 'the duration of the restart cannot be measured',
      // Log failures to access this file at debug level only, because the node already reports an
      // unusable data directory when it starts.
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
   * Resolves to true if this process was started by a planned restart. Call it before
   * `finishRestart`, which deletes the record of the restart.
   */
  async isPlanned(): Promise<boolean> {
    return (await this.#file.read(elapsedMsIfRecent)) !== undefined
  }

  /**
   * Records how long the restart or start took. Call it once the node is running. Resolves to true
   * if this was a planned restart, for which the other servers are waiting.
   */
  async finishRestart(): Promise<boolean> {
    const elapsedMs = await this.#file.consume(elapsedMsIfRecent)
    this.#lastRestartMs = elapsedMs ?? performance.now()
    return elapsedMs !== undefined
  }
}

/**
 * Returns the time since a restart began, or undefined if no server can still be waiting for it.
 */
function elapsedMsIfRecent(startedAt: number): number | undefined {
  const elapsedMs = Date.now() - startedAt
  return elapsedMs >= 0 && elapsedMs < maxRestartMs ? elapsedMs : undefined
}
