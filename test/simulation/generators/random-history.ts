/**
 * The base class of random histories: a virtual cluster with seeded random choices, logging, and a
 * way to report a violated invariant.
 */
import { AssertionError } from 'node:assert'
import type { Log } from 'lampfield'
import { FaithfulCluster } from '../../support/virtual-cluster.ts'
import { checkInternalState } from '../oracle/internal-state.ts'
import { settingsOf, type DrawSettings, type HistoryOptions } from './settings.ts'

/**
 * The interval between checks of the nodes' internal state, which are too slow to run after every
 * step because they read all entries.
 */
const internalCheckIntervalMs = 5000

export class RandomHistory extends FaithfulCluster {
  readonly drawSettings: DrawSettings
  #checkedAt = 0

  constructor(
    seed: number,
    readonly options: HistoryOptions = {},
  ) {
    super({ seed })
    this.drawSettings = settingsOf(seed, options)
  }

  get now(): number {
    return this.clock.now()
  }

  override async pass(ms: number): Promise<void> {
    await super.pass(ms)
    if (this.now < this.#checkedAt + internalCheckIntervalMs) return

    this.#checkedAt = this.now
    checkInternalState(this)
  }

  pick<Item>(items: readonly Item[]): Item {
    return items[Math.floor(this.random() * items.length)]!
  }

  chance(probability: number): boolean {
    return this.random() < probability
  }

  log(...details: readonly unknown[]): void {
    if (this.options.isVerbose !== true) return

    const words = details.map((item) => (typeof item === 'object' ? JSON.stringify(item) : item))
    process.stdout.write(`${this.now.toFixed(1)} ${words.join(' ')}\n`)
  }

  /** Creates a logger for a node, which prints only with `--verbose`. */
  createNodeLog(name: string): Log {
    const write = (line: string): void => this.log(name, line)
    return { error: write, warn: write, info: write, debug: write }
  }

  fail(invariant: number, problem: string): never {
    const message = `invariant ${invariant}: at ${this.now.toFixed(1)} ms ${problem}`
    throw new AssertionError({ message })
  }
}

export interface Violation {
  readonly invariant: number
  readonly problem: string
}
