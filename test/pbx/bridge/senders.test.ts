/** Tests, in virtual time, which PUBLISH requests a node takes for reports of its Asterisk. */
import { describe, expect, test } from 'vitest'
import type { Address } from '../../../src/pbx/bridge/settings.ts'
import { startSitePair } from '../../support/bridge/site-pair.ts'
import type { VirtualSite } from '../../support/bridge/virtual-site.ts'

/** Makes a change, and returns the requests that the site's Asterisk publishes within a second. */
async function recordPublishes(site: VirtualSite, change: () => unknown): Promise<string[]> {
  const datagrams: string[] = []
  site.onDatagram = (text) => datagrams.push(text)
  await change()
  await site.server.cluster.pass(1000)
  site.onDatagram = undefined
  return datagrams.filter((text) => text.startsWith('PUBLISH'))
}

/** Delivers datagrams to the site's node, and returns the statuses of its immediate responses. */
function deliver(site: VirtualSite, datagrams: readonly string[], from: Address): string[] {
  const effects: string[] = []
  site.onEffect = (effect) => effects.push(effect)
  for (const text of datagrams) site.receive(text, from)
  site.onEffect = undefined
  return effects.flatMap((effect) => /^send SIP\/2.0 (\d+)/.exec(effect)?.[1] ?? [])
}

const asteriskAddressOf = ({ asterisk }: VirtualSite): Address => ({
  host: '127.0.0.1',
  port: asterisk.port,
})

describe('a late copy of a PUBLISH', () => {
  test('is answered, and does not leave a lamp ringing', async () => {
    const [cluster, a, b] = await startSitePair()
    const ringing = await recordPublishes(a, () => a.asterisk.set('PJSIP/100', 'RINGING'))
    await recordPublishes(a, () => a.asterisk.set('PJSIP/100', 'NOT_INUSE'))

    expect(deliver(a, ringing, asteriskAddressOf(a))).toEqual(['200'])
    await cluster.pass(1000)
    expect(b.asterisk.device('PJSIP/100')).toBe('NOT_INUSE')
  })

  test('is not applied after Asterisk has restarted', async () => {
    const [cluster, a, b] = await startSitePair()
    const ringing = await recordPublishes(a, () => a.asterisk.set('PJSIP/100', 'RINGING'))
    await recordPublishes(a, () => a.asterisk.set('PJSIP/100', 'NOT_INUSE'))
    a.asterisk.kill()
    await recordPublishes(a, () => a.asterisk.start())

    deliver(a, ringing, asteriskAddressOf(a))
    await cluster.pass(1000)
    expect(b.asterisk.device('PJSIP/100')).not.toBe('RINGING')
  })

  test('is not taken for another restart, if it began the publication', async () => {
    const [, a] = await startSitePair()
    a.asterisk.kill()
    const publishes = await recordPublishes(a, () => a.asterisk.start())
    await recordPublishes(a, () => a.asterisk.set('PJSIP/100', 'INUSE'))

    expect(deliver(a, publishes.slice(0, 1), asteriskAddressOf(a))).toEqual(['200'])
    expect(a.bridge!.status().link).toBe('in step')
  })
})

describe('a PUBLISH from another port', () => {
  /** Returns a new report, with which another Asterisk would light a lamp. */
  async function createReport(): Promise<string[]> {
    const [, other] = await startSitePair()
    const publishes = await recordPublishes(other, () => other.asterisk.set('PJSIP/666', 'INUSE'))
    return publishes.map((text) => text.replace('Call-ID: ', 'Call-ID: other-'))
  }

  test('of this machine is ignored, and does not divert the states', async () => {
    const [cluster, a, b] = await startSitePair()

    expect(deliver(a, await createReport(), { host: '127.0.0.1', port: 5062 })).toEqual([])
    b.asterisk.set('PJSIP/200', 'RINGING')
    await cluster.pass(1000)
    expect(b.asterisk.device('PJSIP/666')).toBe('INVALID')
    expect(a.asterisk.device('PJSIP/200')).toBe('RINGING')
  })

  test('of a remote Asterisk is accepted, because NAT can change the port', async () => {
    const [, a] = await startSitePair({}, { asterisk: { host: '192.0.2.1', port: 5060 } })
    const report = await createReport()

    expect(deliver(a, report, { host: '127.0.0.1', port: 5060 })).toEqual([])
    expect(deliver(a, report, { host: '192.0.2.1', port: 61_000 })).toEqual(['200'])
    expect(a.bridge!.status().asterisk).toBe('192.0.2.1:61000')
  })
})
