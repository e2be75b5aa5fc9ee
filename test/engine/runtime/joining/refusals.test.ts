import { describe, expect, test } from 'vitest'
import { createSeed, type Seed } from '../../../../src/engine/membership/connectivity/seed.ts'
import { Refusals } from '../../../../src/engine/runtime/joining/refusals.ts'
import { FaithfulCluster } from '../../../support/virtual-cluster.ts'

const host = '10.0.0.1'

function failHandshake(seed: Seed): void {
  seed.onDialStarted(0)
  seed.onResponse(0)
  seed.onDialFailed('unusable', 0)
}

function configurePeer() {
  const cluster = new FaithfulCluster({ seed: 1 })
  const seed = createSeed(`/ip4/${host}/tcp/4001`, 0)
  const refusals = new Refusals({
    seeds: { configured: [seed] },
    clock: cluster.clock,
  })
  return { cluster, seed, refusals }
}

describe('a configured peer whose handshake fails', () => {
  test('delays a new cluster only until its port turns out to have no node', () => {
    const { seed, refusals } = configurePeer()
    failHandshake(seed)
    expect(refusals.isDiagnosing).toBe(true)

    refusals.onConnectFailure({ kind: 'no-node', host })
    expect(refusals.isDiagnosing).toBe(false)
    expect(refusals.current).toBeUndefined()
  })

  test('is awaited for five handshakes, even if its port was closed at first', () => {
    const { seed, refusals } = configurePeer()
    seed.onDialFailed('unanswered', 0)
    seed.onProbeFailed('refused', seed.responseTimeoutMs, { isTemporary: false }, 0)
    expect(refusals.isDiagnosing).toBe(false)

    const isAwaited = Array.from({ length: 5 }, () => {
      failHandshake(seed)
      return refusals.isDiagnosing
    })
    expect(isAwaited).toEqual([true, true, true, true, false])
  })

  test('counts as refusing for a minute after its last refusal', async () => {
    const { cluster, seed, refusals } = configurePeer()
    failHandshake(seed)
    refusals.onConnectFailure({ kind: 'cluster-key', host })

    await cluster.pass(59_000)
    expect(refusals.current).toEqual({ cause: 'cluster-key', server: `${host}:4001` })
    await cluster.pass(2000)
    expect(refusals.current).toBeUndefined()
  })
})
