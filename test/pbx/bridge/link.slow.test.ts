/**
 * Tests, in virtual time, the states of the link between a node and its Asterisk, and how a node
 * recovers changes that it missed.
 */
import { describe, expect, test } from 'vitest'
import type { AsteriskSettings } from '../../../src/pbx/bridge/settings.ts'
import { formatSip } from '../../../src/pbx/bridge/sip/message.ts'
import type { VirtualCluster } from '../../../src/testing/virtual-cluster.ts'
import { VirtualSite } from '../../support/bridge/virtual-site.ts'
import { FaithfulCluster } from '../../support/virtual-cluster.ts'

const dayNightDevice = 'Custom:DAYNIGHT0'

/** Creates two servers without starting their Asterisks or their nodes. */
async function createStoppedSites(
  settings: Partial<AsteriskSettings> = {},
): Promise<[VirtualCluster, VirtualSite, VirtualSite]> {
  const cluster = new FaithfulCluster({ seed: 1 })
  const servers = await cluster.add(2, {
    latestDevices: ['Custom:DAYNIGHT*'],
    channels: ['device_state', 'mwi', 'shared_db'],
  })
  for (const server of servers) await server.stop()
  return [cluster, new VirtualSite(servers[0], settings), new VirtualSite(servers[1], settings)]
}

async function startSites(
  settings?: Partial<AsteriskSettings>,
): Promise<[VirtualCluster, VirtualSite, VirtualSite]> {
  const [cluster, ...sites] = await createStoppedSites(settings)
  for (const site of sites) {
    await site.asterisk.start()
    await site.startNode()
  }
  await cluster.pass(10_000)
  return [cluster, ...sites]
}

describe('the link with Asterisk', () => {
  test('shows each of its states in the status', async () => {
    const [cluster, a] = await createStoppedSites()
    const states: string[] = []
    const recordLinkStates = (ms: number): Promise<unknown> =>
      cluster.until(() => {
        const { link } = a.bridge!.status()
        if (link !== states.at(-1)) states.push(link)
        return false
      }, ms)
    await a.startNode()
    await recordLinkStates(4000)
    await a.asterisk.start(500)
    await recordLinkStates(2000)
    expect(a.bridge!.status().roundTrip).toBe(true)
    a.asterisk.isOverloaded = true
    await recordLinkStates(32_000)
    a.asterisk.isOverloaded = false
    await recordLinkStates(5000)
    a.asterisk.status = 403
    await recordLinkStates(3000)
    expect(
      states.filter((state, index) => state !== 'catching up' || states[index + 1] !== 'refused'),
    ).toEqual(['absent', 'starting', 'in step', 'absent', 'catching up', 'in step', 'refused'])
  })

  test('reaches "in step" even if a filter in pjsip.conf drops the marker device', async () => {
    const [cluster, a, b] = await createStoppedSites()
    a.asterisk.filter = /^PJSIP/
    a.asterisk.ownStates.set('PJSIP/100', 'INUSE')
    for (const site of [a, b]) {
      await site.asterisk.start()
      await site.startNode()
    }
    await cluster.pass(10_000)
    expect(b.asterisk.device('PJSIP/100')).toBe('INUSE')
    expect(a.bridge!.status()).toMatchObject({ link: 'in step', roundTrip: false, problems: [] })
  })

  test('drops requests from other hosts', async () => {
    const [cluster, a] = await startSites()
    const headers = ['via', 'from', 'to', 'call-id', 'cseq', 'sip-if-match'].map(
      (name) => [name, 'x'] as const,
    )
    for (const host of ['192.0.2.9', '127.0.0.1']) {
      const state = { type: 'devicestate', device: `Custom:${host}`, state: 'INUSE', cachable: 1 }
      const request = formatSip(
        'PUBLISH sip:lampfield@127.0.0.1 SIP/2.0',
        [...headers, ['event', 'asterisk-devicestate']],
        JSON.stringify({ ...state, eid: a.asterisk.eid }),
      )
      a.receive(request, { host, port: a.asterisk.port })
    }
    await cluster.pass(1000)

    expect(a.node.list('device_state').map(({ key }) => key)).toEqual(['Custom:127.0.0.1'])
    expect(a.bridge!.counts()['asterisk_refused']).toBe(1)
  })

  test('detects a crash with few authenticated probes', async () => {
    const [cluster, a, b] = await startSites({
      credentials: { username: 'node', password: 'secret' },
    })
    a.asterisk.set('PJSIP/100', 'INUSE')
    await cluster.pass(1000)
    a.asterisk.requests.length = 0
    await cluster.pass(120_000)
    expect(a.asterisk.requests.filter((method) => method !== 'CANCEL').length).toBeLessThanOrEqual(
      2,
    )

    a.asterisk.kill()
    await cluster.pass(5000)
    expect(b.asterisk.hint('PJSIP/100')).toBe('UNAVAILABLE')
  })

  test('withdraws the phones of a dead server as INVALID, and other devices as UNKNOWN', async () => {
    const [cluster, a, b] = await startSites()
    for (const device of ['PJSIP/101', 'Custom:agent']) a.asterisk.set(device, 'INUSE')
    await cluster.pass(1000)
    expect(b.asterisk.hint('PJSIP/101')).toBe('INUSE')
    a.killNode()
    await cluster.pass(10_000)
    expect([b.asterisk.hint('PJSIP/101'), b.asterisk.device('Custom:agent')]).toEqual([
      'UNAVAILABLE',
      'UNKNOWN',
    ])
  })

  test('does not overwrite a new message with a count that an overload has delayed', async () => {
    const [cluster, a, b] = await startSites({ mailboxStorage: 'separate' })
    a.asterisk.isOverloaded = true
    a.asterisk.setMailbox('102@default', 1)
    b.asterisk.setMailbox('101@default', 1)
    await cluster.pass(7400)
    a.asterisk.setMailbox('101@default', 2)
    a.asterisk.isOverloaded = false
    await cluster.pass(10_000)
    expect([a, b].map(({ asterisk }) => asterisk.mailboxes.get('101@default')?.new)).toEqual([2, 2])
  })
})

describe('a day/night switch', () => {
  test('adopts a change made while the node was down, unless another server changed it too', async () => {
    const [cluster, a, b] = await startSites()
    const readSwitchState = (): unknown[] =>
      [a, b].map(({ asterisk }) => asterisk.database.get('DAYNIGHT/C0'))
    b.asterisk.set(dayNightDevice, 'NOT_INUSE')
    await cluster.pass(1000)
    a.killNode()
    a.asterisk.set(dayNightDevice, 'INUSE')
    await cluster.pass(60_000)
    await a.startNode()
    await cluster.pass(10_000)
    expect(readSwitchState()).toEqual(['NIGHT', 'NIGHT'])

    a.killNode()
    a.asterisk.set(dayNightDevice, 'NOT_INUSE')
    for (const state of ['NOT_INUSE', 'INUSE'] as const) {
      await cluster.pass(60_000)
      b.asterisk.set(dayNightDevice, state)
    }
    await a.startNode()
    await cluster.pass(10_000)
    expect(readSwitchState()).toEqual(['NIGHT', 'NIGHT'])
  })

  test('is rewritten until AstDB has its mode', async () => {
    const [cluster, a, b] = await startSites({ devicesLocal: /^Custom:DAYNIGHT/ })
    const readSwitchState = (): unknown[] => [
      b.asterisk.database.get('DAYNIGHT/C10'),
      b.bridge!.status().problems,
    ]
    b.asterisk.hasOldDialplan = true
    a.asterisk.set('Custom:DAYNIGHT10', 'INUSE')
    await cluster.pass(30_000)
    expect(readSwitchState()).toEqual([
      undefined,
      [expect.stringMatching(/DAYNIGHT\/C10.*lampfield asterisk setup/)],
    ])
    b.asterisk.hasOldDialplan = false
    await cluster.pass(10_000)
    expect(readSwitchState()).toEqual(['NIGHT', []])
    b.asterisk.database.set('DAYNIGHT/C10', 'DAY')
    await cluster.pass(11_000)
    expect(readSwitchState()).toEqual(['NIGHT', []])
  })

  test('is not delayed when the dialplan for the "follow" setting is missing', async () => {
    const [cluster, a, b] = await startSites({ follow: ['dnd'] })
    b.asterisk.hasFollowDialplan = false
    for (let user = 100; user < 120; user++) a.asterisk.setSwitch('dnd', String(user), 'YES')
    await cluster.pass(1000)
    a.asterisk.set(dayNightDevice, 'INUSE')
    await cluster.pass(6000)
    expect(b.asterisk.database.get('DAYNIGHT/C0')).toBe('NIGHT')
    expect(b.bridge!.status().problems).toEqual([
      expect.stringMatching(/"follow" setting does not answer.*lampfield asterisk setup/),
    ])
    b.asterisk.hasFollowDialplan = true
    await cluster.pass(6000)
    expect([b.asterisk.database.size, b.bridge!.status().problems]).toEqual([21, []])
  })
})

describe('an AstDB key of a user', () => {
  test.each([5, 20, 1000, 30_000])(
    'replicates if it is written %i ms after its lamp',
    async (delayMs) => {
      const [cluster, a, b] = await startSites({ follow: ['dnd'] })
      for (const value of ['YES', '']) {
        a.asterisk.setLamp('dnd', '104', value !== '')
        await cluster.pass(delayMs)
        a.asterisk.setKey('dnd', '104', value)
        await cluster.pass(20_000)
        for (const { asterisk, bridge } of [a, b]) {
          const actual = [
            asterisk.database.get('DND/104') ?? '',
            asterisk.device('Custom:DND104'),
            bridge!.status().problems,
          ]
          expect(actual).toEqual([value, value === '' ? 'UNAVAILABLE' : 'BUSY', []])
        }
      }
    },
  )

  test.each([
    ['today', false],
    ['an earlier release', true],
  ])('is found without a lamp change, with the dialplan of %s', async (_, hasOldDialplan) => {
    const [cluster, a, b] = await startSites({ follow: ['dnd'] })
    a.asterisk.hasOldDialplan = hasOldDialplan
    for (let user = 100; user < 140; user++) a.asterisk.setLamp('dnd', String(user), false)
    await cluster.pass(30_000)
    a.asterisk.setKey('dnd', '139', 'YES')
    await cluster.pass(21_000)
    expect(b.asterisk.database.get('DND/139')).toBe('YES')
  })

  test('is reported as a problem while its BLF lamp disagrees with it', async () => {
    const [cluster, a, b] = await startSites({ follow: ['dnd'] })
    a.asterisk.hasOldDialplan = true
    a.asterisk.setLamp('dnd', '103', true)
    await cluster.pass(20_000)
    expect(a.bridge!.status().problems).toEqual([
      expect.stringMatching(/DND\/103 is off.*"devstate change Custom:DND103 UNAVAILABLE"/),
    ])
    a.asterisk.hasOldDialplan = false
    await cluster.pass(60_000)
    expect([b.asterisk.device('Custom:DND103'), a.bridge!.status().problems]).toEqual([
      'UNAVAILABLE',
      [],
    ])
  })

  test('is reported as a problem while Asterisk fails to write it', async () => {
    const [cluster, a, b] = await startSites({ follow: ['dnd'] })
    b.asterisk.isLocked = true
    a.asterisk.setSwitch('dnd', '104', 'YES')
    await cluster.pass(20_000)
    expect(b.bridge!.status().problems).toContainEqual(
      expect.stringContaining('Asterisk failed to write DND/104'),
    )
    b.asterisk.isLocked = false
    await cluster.pass(10_000)
    expect([b.asterisk.database.get('DND/104'), b.bridge!.status().problems]).toEqual(['YES', []])
  })

  test('does not replicate call forwarding without a SIP password', async () => {
    const [cluster, a, b] = await startSites({ follow: ['dnd', 'forwarding'] })
    a.asterisk.setSwitch('forwarding', '104', '0301')
    a.asterisk.setSwitch('dnd', '104', 'YES')
    await a.node.set('shared_db', 'CF/105', '0900')
    await cluster.pass(20_000)
    expect([...b.asterisk.database]).toEqual([['DND/104', 'YES']])
    expect(a.bridge!.status().problems).toEqual([expect.stringContaining('needs a SIP password')])
  })
})

describe('the log of the bridge', () => {
  test('names the rule that classified each report, at debug level', async () => {
    const [cluster, a, b] = await startSites()
    const lines: string[] = []
    a.onDebug = (line) => lines.push(line)

    a.asterisk.set('PJSIP/100', 'INUSE')
    a.asterisk.set('MWI:100@default', 'INUSE')
    a.asterisk.publishUncached('Local/100@default', 'INUSE')
    await cluster.pass(1000)
    b.asterisk.set(dayNightDevice, 'INUSE')
    await cluster.pass(1000)

    expect(lines).toEqual([
      'asterisk: report PJSIP/100 = "INUSE": change (differs)',
      'asterisk: report MWI:100@default = "INUSE": ignored (filtered)',
      'asterisk: report Local/100@default = "INUSE": ignored (not-cachable)',
      'asterisk: report Custom:DAYNIGHT0 = "INUSE": echo (unacknowledged)',
    ])
  })

  test('has one line when the disk fills, and one when it recovers', async () => {
    const [cluster, a, b] = await startSites()
    b.asterisk.setMailbox('100@default', 1)
    await cluster.pass(1000)
    b.isDiskFull = true
    for (let change = 0; change < 100; change++) {
      a.asterisk.set(`PJSIP/${change}`, 'INUSE')
      b.asterisk.setMailbox('100@default', change)
      await cluster.pass(100)
    }
    b.isDiskFull = false
    await cluster.pass(10_000)

    expect(b.warnings).toEqual([
      expect.stringContaining('After a crash of this node, lamps may stay on'),
    ])
    expect(b.infos.filter((line) => line.includes('Resolved: After a crash'))).toHaveLength(1)
  })
})
