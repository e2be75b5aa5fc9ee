/** How long a planned restart of this node takes. The other servers keep its lamps until then. */
import { join } from 'node:path'
import { RestartFile } from '../../asterisk/storage/restart-file.ts'
import type { Log } from '../../cluster/environment.ts'

/** A loaded server can need 10 s to start Node.js and open its store. */
const leastMs = 15_000
/** A node does not promise more than this. */
const mostMs = 60_000
/** The machine can be busier than at the last restart. */
const spare = 2

export class Restart {
  /** It has the time at which the restart began. */
  readonly #file: RestartFile<number>
  #lastMs = 0

  constructor(dataDirectory: string, log: Log) {
    this.#file = new RestartFile({
      path: join(dataDirectory, 'restart'),
      failure: () => 'the restart cannot be timed',
      // The start itself reports a data directory that cannot be used.
      log: { ...log, warn: log.debug },
    })
  }

  /** The node stops to start again. Resolves with how long the others must expect it. */
  async begin(): Promise<number> {
    await this.#file.save(Date.now())
    return Math.min(mostMs, Math.max(leastMs, spare * this.#lastMs))
  }

  /** Whether this process is the second half of a planned restart. It is false after `end`. */
  async isPlanned(): Promise<boolean> {
    return (await this.#file.read(passedSince)) !== undefined
  }

  /** The node runs. Resolves with whether this was a planned restart, which others wait for. */
  async end(): Promise<boolean> {
    const passedMs = await this.#file.consume(passedSince)
    this.#lastMs = passedMs ?? performance.now()
    return passedMs !== undefined
  }
}

/** Undefined if no server can still be waiting for a restart that began then. */
function passedSince(beganAt: number): number | undefined {
  const passedMs = Date.now() - beganAt
  return passedMs >= 0 && passedMs < mostMs ? passedMs : undefined
}
