/** Tests, in virtual time, how a node notices that Asterisk has stopped refreshing a publication. */
import { describe, expect, test } from 'vitest'
import type { VirtualCluster } from '../../../src/testing/virtual-cluster.ts'
import { startSitePair } from '../../support/bridge/site-pair.ts'
import type { VirtualSite } from '../../support/bridge/virtual-site.ts'

async function passWithCalls(
  cluster: VirtualCluster,
  site: VirtualSite,
  ms: number,
): Promise<void> {
  for (let passedMs = 0; passedMs < ms; passedMs += 20_000) {
    for (const state of ['INUSE', 'NOT_INUSE'] as const) site.asterisk.set('PJSIP/100', state)
    await cluster.pass(20_000)
  }
}

describe('a link of mailboxes beside a busy link of devices', () => {
  test.each([
    { outage: 'one refresh', outageMs: 60_000 },
    { outage: 'the first catch-up too', outageMs: 160_000 },
  ])('recovers a voicemail if Asterisk cannot send $outage', async ({ outageMs }) => {
    const [cluster, a, b] = await startSitePair()
    b.asterisk.setMailbox('100@default', 0, 1)
    await cluster.pass(1000)

    a.asterisk.failsToSend = ({ type }) => type !== 'devicestate'
    a.asterisk.setMailbox('100@default', 1)
    await passWithCalls(cluster, a, outageMs)
    a.asterisk.failsToSend = () => false
    expect(b.asterisk.hasMessageWaiting('100@default')).toBe(false)
    await passWithCalls(cluster, a, 160_000)

    expect(b.asterisk.hasMessageWaiting('100@default')).toBe(true)
    expect(a.asterisk.refreshes['asterisk-devicestate']).toBe(0)
  })

  test('causes no catch-up while it is idle', async () => {
    const [cluster, a] = await startSitePair()

    await passWithCalls(cluster, a, 400_000)

    expect(a.asterisk.refreshes).toEqual({ 'asterisk-devicestate': 0, 'asterisk-mwi': 0 })
  })
})
