import { expect, test } from 'vitest'
import { ConnectionTiming } from '../../../src/engine/membership/liveness/connection-timing.ts'

// Pings that are sent together delay each other, so the links would look far for good.
test('far links that were pinged at the same moment drift apart', () => {
  const dueTimes = [0, 0.3, 0.6, 0.9].map((spread) => {
    const timing = new ConnectionTiming(spread)
    timing.onOpen(200, 0)
    timing.onPingSent(60_000)
    timing.onAck(20, 60_020)
    return timing.pingDueAt
  })

  expect(dueTimes).toEqual([62_000, 61_985, 61_970, 61_955])
})
