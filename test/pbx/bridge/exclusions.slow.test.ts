/** What `lampfield explain` says about a state that the bridge holds back. */
import { describe, expect, test } from 'vitest'
import type { AsteriskSettings } from '../../../src/pbx/bridge/settings.ts'
import { VirtualSite } from '../../support/bridge/virtual-site.ts'
import { startVirtualCluster } from '../../support/virtual-cluster.ts'

const mailbox = '100@default'

/** Only the branch has settings that hold states back. */
async function startSites(settings: Partial<AsteriskSettings>) {
  const [cluster, ...servers] = await startVirtualCluster(2)
  for (const server of servers) await server.stop()

  const office = new VirtualSite(servers[0])
  const branch = new VirtualSite(servers[1], settings)
  for (const site of [office, branch]) {
    await site.asterisk.start()
    await site.startNode((node) => node.introduce(() => site.bridge?.memberMetadata() ?? {}))
  }
  await cluster.pass(10_000)

  async function light({ asterisk }: VirtualSite, key: string): Promise<void> {
    if (key === mailbox) asterisk.setMailbox(key, 1)
    else asterisk.set(key, 'INUSE')
    await cluster.pass(1000)
  }
  return { office, branch, light }
}

const isLit = ({ asterisk }: VirtualSite, key: string): boolean =>
  key === mailbox ? asterisk.hasMessageWaiting(key) : asterisk.device(key) === 'INUSE'

const explain = ({ bridge }: VirtualSite, key: string): string | undefined =>
  bridge!.explainExclusion(key === mailbox ? 'mwi' : 'device_state', key)

const sentenceWith = (line: string) =>
  expect.stringMatching(new RegExp(`^[^"]*"${RegExp.escape(line)}": [^"]*restart the node\\.$`))

type Case = readonly [line: string, key: string, settings: Partial<AsteriskSettings>]

const outboundCases: readonly Case[] = [
  ['devices_out = ^PJSIP/', 'Custom:door', { devicesOut: /^PJSIP\// }],
  ['mailboxes_out = ^2', mailbox, { mailboxesOut: /^2/ }],
  ['mode = observe', 'PJSIP/100', { mode: 'observe' }],
  ['mode = observe', mailbox, { mode: 'observe' }],
  ['trunk = PJSIP/provider', 'PJSIP/provider', { trunk: ['PJSIP/provider'] }],
  ['parking_slots = 7-9@lot', 'park:8@lot', { parkingSlots: ['1-3@lot', '7-9@lot'] }],
]

const inboundCases: readonly Case[] = [
  ['devices_in = ^PJSIP/', 'Custom:door', { devicesIn: /^PJSIP\// }],
  ['mailboxes_in = ^2', mailbox, { mailboxesIn: /^2/ }],
  ['copy_of = server1', mailbox, { copyOf: 'server1' }],
  ['copy_of = server1', 'Custom:DND100', { copyOf: 'server1' }],
]

describe.for(outboundCases)('"%s" for %s', ([line, key, settings]) => {
  test("is named when it holds back another server's state", async () => {
    const { office, branch, light } = await startSites(settings)
    await light(office, key)

    expect(isLit(branch, key)).toBe(false)
    expect(explain(branch, key)).toEqual(sentenceWith(line))
    expect(explain(office, key)).toBeUndefined()
  })

  test('is not named for a state that only this server has', async () => {
    const { office, branch, light } = await startSites(settings)
    await light(branch, key)

    expect(isLit(office, key)).toBe(true)
    expect(explain(branch, key)).toBeUndefined()
  })
})

describe.for(inboundCases)('"%s" for %s', ([line, key, settings]) => {
  test("is named when it holds back this server's state", async () => {
    const { office, branch, light } = await startSites(settings)
    await light(branch, key)

    expect(isLit(office, key)).toBe(false)
    expect(explain(branch, key)).toEqual(sentenceWith(line))
  })

  test('is not named for a state that only another server has', async () => {
    const { office, branch, light } = await startSites(settings)
    await light(office, key)

    expect(isLit(branch, key)).toBe(true)
    expect(explain(branch, key)).toBeUndefined()
  })
})

describe('the explanation', () => {
  test('names devices_local once, although it applies in both directions', async () => {
    const { office, branch, light } = await startSites({ devicesLocal: /^meetme:/ })
    await light(office, 'meetme:1')
    await light(branch, 'meetme:1')

    expect(explain(branch, 'meetme:1')).toEqual(sentenceWith('devices_local = ^meetme:'))
  })

  test('names a filter that holds back one of two states of a device', async () => {
    const { office, branch, light } = await startSites({ devicesIn: /^$/ })
    await light(office, 'PJSIP/100')
    await light(branch, 'PJSIP/100')

    expect(explain(branch, 'PJSIP/100')).toEqual(sentenceWith('devices_in = ^$'))
  })

  test('names a queue that both servers have', async () => {
    const { office, branch, light } = await startSites({})
    branch.asterisk.set('Queue:sales_avail', 'NOT_INUSE')
    await light(office, 'Queue:sales_avail')

    expect(isLit(branch, 'Queue:sales_avail')).toBe(false)
    expect(explain(branch, 'Queue:sales_avail')).toMatch(/own queue sales: .*rename/)
  })

  test("leads from a mailbox's device to the mailbox", async () => {
    const { branch } = await startSites({})
    expect(explain(branch, `MWI:${mailbox}`)).toContain('ask about that mailbox')
  })
})
