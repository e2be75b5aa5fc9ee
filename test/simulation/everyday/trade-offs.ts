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

export const tradeOffs: readonly TradeOff[] = [
  {
    cases: /^one-joins mesh-80ms idle peer-/,
    measure: 'bytes',
    maxValue: 280_000,
    reason: 'Each server tells a newcomer once to keep its tombstones for the missing server.',
  },
  {
    cases: /^rolling-restart mesh-300ms busy/,
    measure: 'readyMs',
    maxValue: 17_000,
    reason:
      'A node is ready before it has connected to every site. That shortens most starts, but the next server can restart while those connections are still opening.',
  },
]
