/** How long a planned restart of this node takes. The other servers keep its lamps until then. */
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'

const leastMs = 5000
/** A node does not promise more than this. */
const mostMs = 60_000
/** The machine can be busier than at the last restart. */
const spare = 2

export class Restart {
  readonly #file: string
  #lastMs = 0

  constructor(dataDirectory: string) {
    this.#file = join(dataDirectory, 'restart')
  }

  /** The node stops to start again. Returns for how long the others must expect it. */
  begin(): number {
    try {
      writeFileSync(this.#file, String(Date.now()))
    } catch {
      // The next restart is measured from the start of its process.
    }
    return Math.min(mostMs, Math.max(leastMs, spare * this.#lastMs))
  }

  /** The node runs. Returns whether this was a planned restart, which others wait for. */
  end(): boolean {
    let passedMs = Number.NaN
    try {
      passedMs = Date.now() - Number(readFileSync(this.#file, 'utf8'))
      rmSync(this.#file)
    } catch {
      // It was not.
    }
    const isPlanned = passedMs >= 0 && passedMs < mostMs
    this.#lastMs = isPlanned ? passedMs : performance.now()
    return isPlanned
  }
}
