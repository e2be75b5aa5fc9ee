/**
 * Tests how the bridge handles bad SIP input, damaged files, a full disk and a misbehaving
 * Asterisk.
 */
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { describe, expect, test } from 'vitest'
import type { AsteriskSettings } from '../../../src/pbx/bridge/settings.ts'
import { formatSip } from '../../../src/pbx/bridge/sip/message.ts'
import { startServers } from '../../support/bridge/bridged-server.ts'
import { VirtualSite } from '../../support/bridge/virtual-site.ts'
import { FaithfulCluster } from '../../support/virtual-cluster.ts'

const dayNightDevice = 'Custom:DAYNIGHT10'

/**
 * Starts a server with an Asterisk whose phone 100 is in use, and a second node without Asterisk.
 */
async function startSite(settings: Partial<AsteriskSettings> = {}) {
  const cluster = new FaithfulCluster({ seed: 1 })
  const [server, other] = await cluster.add(2, {
    channels: ['device_state', 'mwi', 'shared_db'],
    latestDevices: [dayNightDevice],
    clusterKey: new Uint8Array(32),
  })
  await server.stop()

  const site = new VirtualSite(server, settings)
  await site.asterisk.start()
  await site.startNode()
  site.asterisk.set('PJSIP/100', 'INUSE')
  await cluster.pass(5000)
  return { cluster, site, other: other.node }
}

describe('the responses to first PUBLISH requests', () => {
  async function startRepeating(requestCount: number) {
    const { cluster, site } = await startSite()
    site.asterisk.kill()
    await cluster.pass(100)
    for (let number = 0; number < requestCount; number += 1) {
      const lines = [
        'PUBLISH sip:lampfield@127.0.0.1 SIP/2.0',
        `Via: SIP/2.0/UDP 127.0.0.1:5060;branch=z9hG4bK${number}`,
        'From: <sip:tool@127.0.0.1>;tag=1',
        'To: <sip:lampfield@127.0.0.1>',
        `Call-ID: call${number}`,
        'CSeq: 1 PUBLISH',
        'Event: presence',
        'Content-Length: 0',
      ]
      site.receive(`${lines.join('\r\n')}\r\n\r\n`, { host: '127.0.0.1', port: site.asterisk.port })
    }
    return { cluster, site }
  }

  test('are repeated only for the last few requests', async () => {
    const { cluster, site } = await startRepeating(100)
    const sent: string[] = []
    site.onEffect = (effect) => sent.push(effect)

    await cluster.pass(60)
    expect(sent.filter((effect) => effect.startsWith('send SIP/2.0'))).toHaveLength(8)
  })

  test('report a bug in their timer as an internal error', async () => {
    const { cluster, site } = await startRepeating(1)
    site.onEffect = () => {
      site.onEffect = () => {}
      throw new RangeError('a bug')
    }

    await expect(cluster.pass(60)).rejects.toThrow('a bug')
    expect(cluster.servers[0]!.node.stats()['internal_errors']).toBe(1)
  })
})

describe('a SIP request that carries no state', () => {
  function responseStatusesFor(site: VirtualSite, datagram: string): number[] {
    const sent: string[] = []
    site.onEffect = (effect) => sent.push(effect)
    site.receive(datagram, { host: '127.0.0.1', port: site.asterisk.port })
    return sent.flatMap((effect) => /^send SIP\/2.0 (\d+)/.exec(effect)?.[1] ?? []).map(Number)
  }

  test.for([
    ['OPTIONS', 200, 'presence'],
    ['INVITE', 405, 'presence'],
    ['PUBLISH', 489, 'presence'],
    ['PUBLISH', 400, 'asterisk-devicestate'],
  ] as const)('%s gets the status %i', async ([method, status, event]) => {
    const { site } = await startSite()
    const headers = Object.entries({
      via: 'SIP/2.0/UDP 127.0.0.1:5060;branch=z9hG4bKtest',
      from: '<sip:a@127.0.0.1>;tag=a',
      to: '<sip:lampfield@127.0.0.1>',
      'call-id': 'test',
      cseq: `1 ${method}`,
      'sip-if-match': 'lampfield',
      event,
    })
    const request = formatSip(`${method} sip:lampfield@127.0.0.1 SIP/2.0`, headers, 'no JSON')
    expect(responseStatusesFor(site, request)).toEqual([status])
  })

  test('is counted and not answered if it is malformed', async () => {
    const { site } = await startSite()
    expect(responseStatusesFor(site, 'hello')).toEqual([])
    expect(site.bridge!.counts()['asterisk_malformed']).toBe(1)
  })
})

describe('the SIP port', () => {
  test('fails the start with a remedy if another program is using it', async (t) => {
    const [server] = await startServers(t, 1)
    await server.stopNode()
    await using socket = createSocket('udp4')
    await once(socket.bind(server.settings.sipListen.port, '127.0.0.1'), 'listening')

    await expect(server.startNode()).rejects.toMatchObject({
      code: 'address-unusable',
      message: expect.stringContaining('Choose another address with sip_listen'),
    })
  })
})

describe('a planned restart', () => {
  test('continues with a warning if the disk is full', async () => {
    const { cluster, site, other } = await startSite()
    site.isDiskFull = true
    await site.stopNode({ returns: true })
    await site.startNode()
    await cluster.pass(10_000)

    expect(site.warnings).toContainEqual(expect.stringMatching(/cannot save the device.*ENOSPC/))
    expect(other.get('device_state', 'PJSIP/100')).toBe('INUSE')
  })

  test('continues with a warning if the file of saved states is truncated', async () => {
    const { cluster, site, other } = await startSite()
    await site.stopNode({ returns: true })
    site.disk.set('asterisk.journal.own', site.disk.get('asterisk.journal.own')!.slice(0, -5))
    await site.startNode()
    await cluster.pass(10_000)

    expect(site.warnings).toEqual([expect.stringContaining('cannot restore the device states')])
    expect(other.get('device_state', 'PJSIP/100')).toBe('INUSE')
  })

  test.for(['{"told":', '{}', 'null'])('skips the damaged journal record %s', async (record) => {
    const { cluster, site, other } = await startSite()
    await site.stopNode({ returns: true })
    site.disk.set('asterisk.journal.counted', `+100@default\t${record}\n`)
    await site.startNode()
    site.asterisk.setMailbox('100@default', 2)

    await cluster.waitFor(() => other.get('mwi', '100@default')?.newMessages === 2)
    expect(site.errors).toEqual([])
  })
})

describe('stopping the bridge', () => {
  test('lets the other server of a pair take over without a flicker', async () => {
    const { cluster, site, other } = await startSite()
    const [server] = await cluster.add(1, site.server.options)
    await server.stop()
    const partner = new VirtualSite(server)
    await partner.asterisk.start()
    await partner.startNode()
    partner.asterisk.set('PJSIP/100', 'RINGING')
    await cluster.waitFor(() => other.get('device_state', 'PJSIP/100') === 'RINGING')

    const observedStates: unknown[] = []
    other.addEventListener('change', ({ detail }) => observedStates.push(detail.after))
    await cluster.letRun(partner.bridge!.stop())
    await cluster.pass(100)
    await server.stop()
    await cluster.pass(100)

    expect(observedStates).toEqual(['INUSE'])
  })

  test('does not make the node a standby, which would pair it with an accidental clone', async () => {
    const { cluster, site, other } = await startSite()
    await cluster.letRun(site.bridge!.stop())
    await cluster.pass(5000)

    expect(other.members().filter(({ standby }) => standby)).toEqual([])
  })

  test('keeps a state that was set while it waited for Asterisk', async () => {
    const { cluster, site, other } = await startSite()
    site.asterisk.set('Custom:door', 'INUSE')
    await other.set('device_state', 'PJSIP/200', 'INUSE')
    await cluster.pass(100)
    site.asterisk.isOverloaded = true

    const stopped = site.bridge!.stop()
    await site.node.set('device_state', 'Custom:door', 'BUSY')
    await cluster.letRun(stopped)
    expect(site.node.own('device_state', 'Custom:door')).toBe('BUSY')
  })

  test('warns of states that it could not withdraw from an overloaded Asterisk', async () => {
    const { cluster, site, other } = await startSite()
    await other.set('device_state', 'PJSIP/200', 'INUSE')
    await cluster.pass(100)
    site.asterisk.isOverloaded = true
    await site.stopNode()

    expect(site.warnings).toContainEqual(expect.stringContaining('shutdown timed out before 1 '))
  })
})

describe('an Asterisk that accepts states and reports none', () => {
  test('is reported as a problem until it sends its first state', async () => {
    const { cluster, site } = await startSite()
    const hasProblem = () => site.bridge!.status().problems.join().includes('reports none')
    await site.stopNode()
    site.asterisk.filter = /^$/
    await site.startNode()
    await cluster.waitFor(hasProblem, 60_000)

    site.asterisk.filter = /./
    site.asterisk.set('PJSIP/100', 'NOT_INUSE')
    await cluster.waitFor(() => !hasProblem())
  })
})

describe('a state report that is lost together with the next refresh', () => {
  test('is fetched when its publication is overdue', async () => {
    const { cluster, site, other } = await startSite()
    site.asterisk.failsToSend = () => true
    site.asterisk.set('PJSIP/100', 'NOT_INUSE')
    await cluster.pass(70_000)
    site.asterisk.failsToSend = () => false
    await cluster.pass(130_000)
    expect(other.get('device_state', 'PJSIP/100')).toBe('NOT_INUSE')
  })
})

describe('a publication that Asterisk has forgotten', () => {
  test('is created again without losing the state', async () => {
    const { cluster, site, other } = await startSite()
    await other.set('device_state', 'PJSIP/200', 'INUSE')
    await cluster.pass(100)
    site.asterisk.expirePublications()

    await other.set('device_state', 'PJSIP/200', 'ONHOLD')
    await cluster.waitFor(() => site.asterisk.device('PJSIP/200') === 'ONHOLD', 100)
    expect(site.warnings).toEqual([])
  })
})

describe('a shared day/night switch', () => {
  test('causes one warning if the dialplan lacks it', async () => {
    const { cluster, site, other } = await startSite()
    site.asterisk.hasOldDialplan = true
    for (const state of ['INUSE', 'NOT_INUSE'] as const) {
      await other.set('device_state', dayNightDevice, state)
      await cluster.pass(2000)
    }
    expect(site.warnings).toEqual([expect.stringContaining('do not follow the shared day/night')])
  })

  test('leaves its AstDB key alone in a state that is neither day nor night', async () => {
    const { cluster, site, other } = await startSite()
    for (const state of ['INUSE', 'RINGING'] as const) {
      await other.set('device_state', dayNightDevice, state)
      await cluster.pass(2000)
    }
    expect(site.asterisk.database.get('DAYNIGHT/C10')).toBe('NIGHT')
  })
})

describe('a forwarding target with dialplan syntax', () => {
  test('is reported as a problem and is not replicated', async () => {
    const credentials = { username: 'node', password: 'secret' }
    const { cluster, site, other } = await startSite({ follow: ['forwarding'], credentials })
    site.asterisk.setSwitch('forwarding', '104', '102&103')
    await cluster.pass(60_000)

    expect(site.bridge!.status().problems).toEqual([
      expect.stringContaining('CF/104 is not replicated'),
    ])
    expect(other.get('shared_db', 'CF/104')).toBeUndefined()
  })
})

describe('an Asterisk that refuses the node', () => {
  test.for([
    [489, 'Load its module res_pjsip_publish_asterisk.so'],
    [401, 'Compare username and password'],
  ] as const)('with %i gets the remedy "%s"', async ([status, remedy]) => {
    const credentials = { username: 'node', password: 'secret' }
    const { cluster, site, other } = await startSite({ credentials })
    site.asterisk.status = status
    await other.set('device_state', 'PJSIP/200', 'INUSE')
    await cluster.pass(5000)

    expect(site.bridge!.status().problems).toContainEqual(expect.stringContaining(remedy))
  })
})
