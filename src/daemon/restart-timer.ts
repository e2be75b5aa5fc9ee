/** How long a planned restart of this node takes. The other servers keep its lamps until then. */
import { join } from 'node:path'
import { RestartFile } from '../asterisk/storage/restart-file.ts'
import type { Log } from '../cluster/environment.ts'

/** A loaded server can need 10 s to start Node.js and open its store. */
const minRestartMs = 15_000
/** A node does not promise more than this. */
const maxRestartMs = 60_000
/** The machine can be busier than at the last restart. */
const safetyFactor = 2

export class RestartTimer {
  /** It has the time at which the restart began. */
  readonly #file: RestartFile<number>
  #lastRestartMs = 0

  constructor(dataDirectory: string, log: Log) {
    this.#file = new RestartFile({
      path: join(dataDirectory, 'restart'),
      describeFailure: () => 'the restart cannot be timed',
      // The start itself reports a data directory that cannot be used.
      log: { ...log, warn: log.debug },
    })
  }

  /** The node stops to start again. Resolves with how long the others must expect it. */
  async beginRestart(): Promise<number> {
    await this.#file.save(Date.now())
    return Math.min(maxRestartMs, Math.max(minRestartMs, safetyFactor * this.#lastRestartMs))
  }

  /** Whether this process is the second half of a planned restart. It is false after `end`. */
  async isPlanned(): Promise<boolean> {
    return (await this.#file.read(elapsedMsIfRecent)) !== undefined
  }

  /** The node runs. Resolves with whether this was a planned restart, which others wait for. */
  async finishRestart(): Promise<boolean> {
    const elapsedMs = await this.#file.consume(elapsedMsIfRecent)
    this.#lastRestartMs = elapsedMs ?? performance.now()
    return elapsedMs !== undefined
  }
}

/** Undefined if no server can still be waiting for a restart that began then. */
function elapsedMsIfRecent(startedAt: number): number | undefined {
  const elapsedMs = Date.now() - startedAt
  return elapsedMs >= 0 && elapsedMs < maxRestartMs ? elapsedMs : undefined
}
