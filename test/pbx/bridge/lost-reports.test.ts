/** Tests, in virtual time, how a node repairs the loss of reports that Asterisk could not send. */
import { describe, expect, test } from 'vitest'
import { startSitePair } from '../../support/bridge/site-pair.ts'
import type { VirtualSite } from '../../support/bridge/virtual-site.ts'

const deviceRefreshesOf = ({ asterisk }: VirtualSite): number =>
  asterisk.refreshes['asterisk-devicestate']

/** Makes a change that Asterisk fails to report. */
function loseReportOf({ asterisk }: VirtualSite, change: () => void): void {
  const { failsToSend } = asterisk
  asterisk.failsToSend = () => true
  change()
  asterisk.failsToSend = failsToSend
}

describe('a report that Asterisk cannot send', () => {
  test('is repaired after the next report of a device, and no other lamp changes', async () => {
    const [cluster, a, b] = await startSitePair()
    for (const phone of ['PJSIP/100', 'PJSIP/101']) a.asterisk.set(phone, 'INUSE')
    await cluster.pass(1000)
    b.asterisk.receivedStates.length = 0

    loseReportOf(a, () => a.asterisk.set('PJSIP/100', 'NOT_INUSE'))
    a.asterisk.set('PJSIP/102', 'RINGING')
    await cluster.pass(200)

    expect(b.asterisk.receivedStates).toEqual(['PJSIP/102 RINGING', 'PJSIP/100 NOT_INUSE'])
    expect(a.asterisk.refreshes).toEqual({ 'asterisk-devicestate': 1, 'asterisk-mwi': 0 })
  })

  test('is repaired after the next report of a mailbox', async () => {
    const [cluster, a, b] = await startSitePair()
    a.asterisk.setMailbox('100@default', 1)
    await cluster.pass(1000)

    loseReportOf(a, () => a.asterisk.setMailbox('100@default', 0, 1))
    a.asterisk.setMailbox('101@default', 1)
    await cluster.pass(200)

    expect(b.asterisk.mailboxes.get('100@default')).toMatchObject({ new: 0, old: 1 })
  })

  test('does not hide a later toggle of a switch, made while the node is down', async () => {
    const [cluster, a, b] = await startSitePair({ latestDevices: ['Custom:night'] })
    a.asterisk.set('Custom:night', 'INUSE')
    await cluster.pass(1000)
    a.asterisk.failsToSend = () => true
    await cluster.pass(170_000)

    a.killNode()
    a.asterisk.failsToSend = () => false
    a.asterisk.set('Custom:night', 'NOT_INUSE')
    await a.startNode()
    await cluster.pass(10_000)

    expect(a.asterisk.device('Custom:night')).toBe('NOT_INUSE')
    expect(b.asterisk.device('Custom:night')).toBe('NOT_INUSE')
  })

  test('is repaired if the node has received no report before it', async () => {
    const [cluster, a, b] = await startSitePair({ latestDevices: ['Custom:night'] })
    a.asterisk.set('Custom:night', 'INUSE')
    await cluster.pass(1000)

    await a.stopNode({ returns: true })
    a.asterisk.failsToSend = () => true
    a.asterisk.set('Custom:night', 'NOT_INUSE')
    await a.startNode()
    await cluster.pass(10_000)
    a.asterisk.failsToSend = () => false
    for (const state of ['INUSE', 'NOT_INUSE'] as const) a.asterisk.set('PJSIP/100', state)
    await cluster.pass(20_000)

    expect(a.asterisk.device('Custom:night')).toBe('NOT_INUSE')
    expect(b.asterisk.device('Custom:night')).toBe('NOT_INUSE')
  })

  test('does not undo a later change of a switch, if it was an echo', async () => {
    const [cluster, a, b] = await startSitePair({ latestDevices: ['Custom:night'] })
    b.asterisk.set('Custom:night', 'NOT_INUSE')
    await cluster.pass(1000)

    a.asterisk.failsToSend = () => true
    for (const state of ['INUSE', 'NOT_INUSE'] as const) {
      b.asterisk.set('Custom:night', state)
      await cluster.pass(8000)
    }
    a.asterisk.failsToSend = () => false
    a.asterisk.set('PJSIP/100', 'INUSE')
    await cluster.pass(1000)

    expect(a.asterisk.device('Custom:night')).toBe('NOT_INUSE')
    expect(b.asterisk.device('Custom:night')).toBe('NOT_INUSE')
  })

  test('is repaired if the repair loses a report too, whose lamp stays on', async () => {
    const [cluster, a, b] = await startSitePair()
    for (const phone of ['PJSIP/100', 'PJSIP/101']) a.asterisk.set(phone, 'INUSE')
    await cluster.pass(1000)
    b.asterisk.receivedStates.length = 0

    loseReportOf(a, () => a.asterisk.set('PJSIP/100', 'NOT_INUSE'))
    let failures = 0
    a.asterisk.failsToSend = ({ device }) => device === 'PJSIP/101' && failures++ === 0
    a.asterisk.set('PJSIP/102', 'RINGING')
    await cluster.pass(200)

    expect(failures).toBe(2)
    expect(b.asterisk.receivedStates).toEqual(['PJSIP/102 RINGING', 'PJSIP/100 NOT_INUSE'])
  })

  test('delays no later change if the repair loses its marker while Asterisk stays busy', async () => {
    const [cluster, a, b] = await startSitePair()

    loseReportOf(a, () => a.asterisk.set('PJSIP/100', 'INUSE'))
    a.asterisk.failsToSend = ({ device }) => device !== 'PJSIP/101'
    a.asterisk.set('PJSIP/101', 'INUSE')
    await cluster.pass(1000)
    a.asterisk.failsToSend = () => false

    for (const phone of ['PJSIP/102', 'PJSIP/103']) {
      a.asterisk.set(phone, 'RINGING')
      await cluster.pass(500)
      expect(b.asterisk.device(phone)).toBe('RINGING')
    }
    expect(b.asterisk.device('PJSIP/100')).toBe('INUSE')
  })

  test('ends the repairs although Asterisk always has a backlog, and loses every 20th report', async () => {
    const [cluster, a] = await startSitePair()
    let changeCount = 0
    const change = (): void => {
      changeCount += 1
      const state = Math.floor(changeCount / 60) % 2 === 0 ? 'INUSE' : 'BUSY'
      a.asterisk.set(`PJSIP/${changeCount % 60}`, state)
    }
    let sentCount = 0
    a.asterisk.failsToSend = () => {
      cluster.clock.after(0, change)
      sentCount += 1
      return sentCount % 20 === 0
    }

    for (let phone = 0; phone < 60; phone += 1) change()

    await cluster.waitFor(() => a.warnings.some((text) => text.includes('keep getting lost')), 8000)
    expect(a.bridge!.status().link).toBe('in step')
  })

  test('ends the repairs although the marker never returns, and reports keep getting lost', async () => {
    const [cluster, a, b] = await startSitePair()
    a.asterisk.failsToSend = ({ device }) => device !== 'PJSIP/101'

    for (let second = 0; second < 40; second += 1) {
      const state = second % 2 === 0 ? 'RINGING' : 'INUSE'
      for (const phone of ['PJSIP/100', 'PJSIP/101']) a.asterisk.set(phone, state)
      await cluster.pass(1000)
    }

    expect(a.warnings).toContainEqual(expect.stringContaining('keep getting lost'))
    expect(b.asterisk.receivedStates).toContain('PJSIP/101 INUSE')
  })

  test('turns no lamp off if the repair loses its last reports', async () => {
    const [cluster, a, b] = await startSitePair()
    a.asterisk.set('PJSIP/100', 'INUSE')
    await cluster.pass(1000)
    b.asterisk.receivedStates.length = 0

    loseReportOf(a, () => a.asterisk.set('PJSIP/101', 'INUSE'))
    a.asterisk.failsToSend = ({ device }) => device !== 'PJSIP/102'
    a.asterisk.set('PJSIP/102', 'RINGING')
    await cluster.pass(30_000)

    expect(a.bridge!.status().link).toBe('in step')
    expect(b.asterisk.receivedStates).toEqual(['PJSIP/102 RINGING'])
  })

  test('causes no endless repairs if every repair loses it again', async () => {
    const [cluster, a, b] = await startSitePair()

    a.asterisk.failsToSend = ({ device }) => device === 'PJSIP/100'
    a.asterisk.set('PJSIP/100', 'INUSE')
    a.asterisk.set('PJSIP/101', 'INUSE')
    await cluster.pass(30_000)
    a.asterisk.set('PJSIP/101', 'NOT_INUSE')
    await cluster.pass(10_000)

    expect(deviceRefreshesOf(a)).toBe(3)
    expect(a.warnings).toEqual([expect.stringContaining('keep getting lost')])
    expect(b.asterisk.device('PJSIP/101')).toBe('NOT_INUSE')
  })

  test.each([5, 9, 13])('causes repairs only while one report in %i is lost', async (period) => {
    const [cluster, a, b] = await startSitePair()
    const phones = Array.from({ length: 40 }, (_, phone) => `PJSIP/${phone}`)
    let sentCount = 0
    a.asterisk.failsToSend = () => ++sentCount % period === 0
    for (const phone of phones) a.asterisk.set(phone, 'INUSE')
    await cluster.pass(20_000)

    a.asterisk.failsToSend = () => false
    await cluster.pass(70_000)
    const refreshes = deviceRefreshesOf(a)
    await cluster.pass(70_000)

    expect(refreshes).toBeGreaterThanOrEqual(3)
    expect(deviceRefreshesOf(a)).toBe(refreshes)
    expect(phones.filter((phone) => b.asterisk.device(phone) !== 'INUSE')).toEqual([])
  })

  test('causes one repair every five seconds at most, and the last loss is repaired too', async () => {
    const [cluster, a, b] = await startSitePair()

    for (let phone = 0; phone < 20; phone += 1) {
      loseReportOf(a, () => a.asterisk.set(`PJSIP/${phone}`, 'INUSE'))
      a.asterisk.set('PJSIP/busy', phone % 2 === 0 ? 'INUSE' : 'NOT_INUSE')
      await cluster.pass(450)
    }
    await cluster.pass(10_000)

    expect(deviceRefreshesOf(a)).toBe(3)
    expect(b.asterisk.device('PJSIP/19')).toBe('INUSE')
  })
})

test('retransmissions, a reload and a restart of Asterisk cause no repair', async () => {
  const [cluster, a] = await startSitePair()

  a.asterisk.isOverloaded = true
  a.asterisk.set('PJSIP/100', 'INUSE')
  a.asterisk.setMailbox('100@default', 1)
  a.asterisk.set('PJSIP/101', 'INUSE')
  await cluster.pass(2000)
  a.asterisk.isOverloaded = false
  a.asterisk.reload()
  await cluster.pass(5000)
  a.asterisk.kill()
  await a.asterisk.start(500)
  await cluster.pass(5000)

  expect(a.bridge!.status().link).toBe('in step')
  expect(a.asterisk.refreshes).toEqual({ 'asterisk-devicestate': 0, 'asterisk-mwi': 0 })
})

test('the entity tag, of which Asterisk keeps every copy, has one character', async () => {
  const [cluster, a] = await startSitePair()
  const tags: string[] = []
  a.onEffect = (effect) => tags.push(...(effect.match(/(?<=^sip-etag: )[^\r]*/m) ?? []))

  a.asterisk.set('PJSIP/100', 'INUSE')
  await cluster.pass(100)

  expect(tags).toEqual([expect.stringMatching(/^\w$/)])
})

describe('a switch that Asterisk ignores is not taken for a lost echo', () => {
  test.for([/^PJSIP/, /^PJSIP|lampfield-mark/])('with the inbound filter %s', async (filter) => {
    const [cluster, a, b] = await startSitePair({ latestDevices: ['Custom:night'] })
    b.asterisk.set('Custom:night', 'NOT_INUSE')
    await cluster.pass(1000)
    await b.stopNode({ returns: true })
    b.asterisk.inboundFilter = filter
    await b.startNode()
    await cluster.pass(15_000)

    a.asterisk.set('Custom:night', 'INUSE')
    await cluster.pass(10_000)
    await b.stopNode({ returns: true })
    await b.startNode()
    await cluster.pass(15_000)

    expect(b.asterisk.device('Custom:night')).toBe('NOT_INUSE')
    expect(a.asterisk.device('Custom:night')).toBe('INUSE')
  })
})
