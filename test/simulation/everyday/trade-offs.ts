/** Where today's engine may be worse than the last release, and why. A new release empties it. */
import type { Result } from './trial.ts'

interface TradeOff {
  /** Matches the names of cases. */
  readonly cases: RegExp
  readonly measure: Exclude<keyof Result, 'lost'>
  readonly upTo: number
  readonly reason: string
}

export const tradeOffs: readonly TradeOff[] = [
  {
    cases: /^start-new mesh-80ms idle/,
    measure: 'bytes',
    upTo: 700_000,
    reason: 'New sites ask each other side by side, and so more often. They are ready sooner.',
  },
  {
    cases: /^rolling-restart mesh-300ms busy/,
    measure: 'readyMs',
    upTo: 20_000,
    reason:
      'Most servers are ready sooner, and some of those that restart right after them later. The average is lower.',
  },
  {
    cases: /^import mesh-300ms busy peer-/,
    measure: 'convergedMs',
    upTo: 18_000,
    reason:
      'Here a step takes about as long as drain() waits. An import ends sooner if all sites time out, and are then no longer awaited.',
  },
]
