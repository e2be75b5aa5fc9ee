/** Tests, in virtual time, how a node notices that Asterisk has stopped refreshing a publication. */
import { describe, expect, test } from 'vitest'
import type { VirtualCluster } from '../../../src/testing/virtual-cluster.ts'
import { startSitePair } from '../../support/bridge/site-pair.ts'
import type { VirtualSite } from '../../support/bridge/virtual-site.ts'
import { fullTest } from '../../support/full-level.ts'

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
    { outage: 'one refresh', outageMs: 60_000, repairMs: 160_000 },
    { outage: 'the first catch-up too', outageMs: 160_000, repairMs: 300_000 },
  ])('recovers a voicemail if Asterisk cannot send $outage', async ({ outageMs, repairMs }) => {
    const [cluster, a, b] = await startSitePair()
    b.asterisk.setMailbox('100@default', 0, 1)
    await cluster.pass(1000)

    a.asterisk.failsToSend = ({ type }) => type !== 'devicestate'
    a.asterisk.setMailbox('100@default', 1)
    await passWithCalls(cluster, a, outageMs)
    a.asterisk.failsToSend = () => false
    expect(b.asterisk.hasMessageWaiting('100@default')).toBe(false)
    await passWithCalls(cluster, a, repairMs)

    expect(b.asterisk.hasMessageWaiting('100@default')).toBe(true)
    expect(a.asterisk.refreshes['asterisk-devicestate']).toBe(0)
  })

  test('causes no catch-up while it is idle', async () => {
    const [cluster, a] = await startSitePair()

    await passWithCalls(cluster, a, 400_000)

    expect(a.asterisk.refreshes).toEqual({ 'asterisk-devicestate': 0, 'asterisk-mwi': 0 })
  })

  fullTest(
    'is asked half as often each time, down to once an hour, if its publication is removed',
    async () => {
      const [cluster, a] = await startSitePair()
      a.asterisk.kill()
      a.asterisk.publications = ['asterisk-devicestate']
      await a.asterisk.start()
      const requestTimes: number[] = []
      a.onDebug = (line) => {
        if (line.includes('asterisk-mwi is catching up')) requestTimes.push(cluster.clock.now())
      }

      await cluster.pass(200 * 60_000)

      const waits = requestTimes.slice(1).map((time, index) => time - requestTimes[index]!)
      expect(waits.map((ms) => Math.round(ms / 60_000))).toEqual([5, 10, 20, 40, 60, 60])
      expect(a.bridge!.status().problems).toEqual([])
    },
  )
})

describe('after a failure of the firewall, a voicemail arrives within the normal deadline', () => {
  // The mailboxes were last refreshed 50 s earlier, so they are overdue before the devices are.
  test.each([110, 200, 1200])('if the failure has lasted %i s', async (seconds) => {
    const [cluster, a, b] = await startSitePair()
    a.asterisk.setMailbox('100@default', 0, 1)
    await cluster.pass(50_000)
    a.asterisk.set('PJSIP/100', 'INUSE')
    await cluster.pass(1000)

    a.asterisk.failsToSend = () => true
    a.asterisk.setMailbox('100@default', 1)
    await cluster.pass(1000 * seconds)
    a.asterisk.failsToSend = () => false
    await cluster.pass(155_000)

    expect(b.asterisk.hasMessageWaiting('100@default')).toBe(true)
  })
})

describe('an Asterisk that stops reporting', () => {
  const hasAlarm = (site: VirtualSite): boolean =>
    site.bridge!.status().problems.some((problem) => problem.includes('reports none'))

  async function expectAlarmToLast(cluster: VirtualCluster, site: VirtualSite): Promise<void> {
    await cluster.pass(180_000)
    for (let second = 0; second < 400; second += 1) {
      expect(hasAlarm(site), `the alarm after ${180 + second} s`).toBe(true)
      await cluster.pass(1000)
    }
  }

  test('raises an alarm from the withdrawal of its publications until it restarts', async () => {
    const [cluster, a, b] = await startSitePair()

    a.asterisk.withdrawPublications()
    a.asterisk.set('PJSIP/100', 'RINGING')
    await expectAlarmToLast(cluster, a)
    expect(a.bridge!.status().problems.join()).toContain('was unloaded, restart Asterisk')

    a.asterisk.kill()
    await a.asterisk.start()
    await cluster.pass(1000)
    expect(a.bridge!.status().problems).toEqual([])
    expect(b.asterisk.device('PJSIP/100')).toBe('RINGING')
  })

  test('raises an alarm while it answers the node but cannot send its own requests', async () => {
    const [cluster, a, b] = await startSitePair()

    a.asterisk.failsToSend = () => true
    a.asterisk.set('PJSIP/100', 'RINGING')
    await expectAlarmToLast(cluster, a)
    expect(a.bridge!.status().problems.join()).toContain('name server')

    a.asterisk.failsToSend = () => false
    a.asterisk.set('PJSIP/101', 'INUSE')
    await cluster.pass(1000)
    expect(a.bridge!.status().problems).toEqual([])
    expect(b.asterisk.device('PJSIP/100')).toBe('RINGING')
  })
})
