/**
 * The accepted cases in which the current engine is worse than the last release, each with its
 * reason. Empty this list after every release.
 */
import type { Measurements } from './scenario-run.ts'

interface TradeOff {
  /** Matches the names of the cases to which the trade-off applies. */
  readonly cases: RegExp
  readonly measure: Exclude<keyof Measurements, 'lost'>
  readonly maxValue: number
  readonly reason: string
}

export const tradeOffs: readonly TradeOff[] = []
