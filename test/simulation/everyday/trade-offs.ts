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
    cases: /^late-network (lan|subnets) /,
    measure: 'readyMs',
    upTo: 6000,
    reason: 'A restarted server waits for its network, and is no longer ready with stale values.',
  },
]
