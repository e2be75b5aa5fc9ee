/** Where today's engine may be worse than the last release, and why. A new release empties it. */
import type { Measurements } from './scenario-run.ts'

interface TradeOff {
  /** Matches the names of cases. */
  readonly cases: RegExp
  readonly measure: Exclude<keyof Measurements, 'lost'>
  readonly maxValue: number
  readonly reason: string
}

export const tradeOffs: readonly TradeOff[] = [
  {
    cases: /^late-network (lan|subnets) /,
    measure: 'readyMs',
    maxValue: 6000,
    reason: 'A restarted server waits for its network, and is no longer ready with stale values.',
  },
]
