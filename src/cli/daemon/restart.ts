/** How long a planned restart of this node takes. The other servers keep its lamps until then. */
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Log } from '../../cluster/environment.ts'

/** A loaded server can need 10 s to start Node.js and open its store. */
const leastMs = 15_000
/** A node does not promise more than this. */
const mostMs = 60_000
/** The machine can be busier than at the last restart. */
const spare = 2

export class Restart {
  readonly #file: string
  readonly #log: Log
  #lastMs = 0

  constructor(dataDirectory: string, log: Log) {
    this.#log = log
    this.#file = join(dataDirectory, 'restart')
  }

  /** The node stops to start again. Returns for how long the others must expect it. */
  begin(): number {
    try {
      writeFileSync(this.#file, String(Date.now()))
    } catch (error) {
      // The next restart is measured from the start of its process.
      this.#logFailure(error)
    }
    return Math.min(mostMs, Math.max(leastMs, spare * this.#lastMs))
  }

  /** Whether this process is the second half of a planned restart. It is false after `end`. */
  isPlanned(): boolean {
    return this.#passedMs() !== undefined
  }

  /** The node runs. Returns whether this was a planned restart, which others wait for. */
  end(): boolean {
    const passedMs = this.#passedMs()
    this.#lastMs = passedMs ?? performance.now()
    try {
      rmSync(this.#file)
    } catch (error) {
      this.#logFailure(error)
    }
    return passedMs !== undefined
  }

  /** Returns the time since `begin`, or undefined if no restart is under way. */
  #passedMs(): number | undefined {
    try {
      const passedMs = Date.now() - Number(readFileSync(this.#file, 'utf8'))
      return passedMs >= 0 && passedMs < mostMs ? passedMs : undefined
    } catch (error) {
      this.#logFailure(error)
      return undefined
    }
  }

  /** A missing file only means that no restart has begun. */
  #logFailure(error: unknown): void {
    const { code, message } = error as NodeJS.ErrnoException
    if (code !== 'ENOENT') this.#log.debug(`the restart cannot be timed: ${message}`)
  }
}
