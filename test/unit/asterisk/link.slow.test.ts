/**
 * The states of the link with Asterisk, and what becomes of changes that a node has missed. All in
 * virtual time.
 */
import { expect, test } from 'vitest'
import type { AsteriskSettings } from '../../../src/asterisk/settings.ts'
import { VirtualCluster } from '../../../src/testing/virtual-cluster.ts'
import { VirtualSite } from '../../support/bridge/virtual-site.ts'

const night = 'Custom:DAYNIGHT0'

/** Two servers whose Asterisks and nodes do not run yet. */
async function install(
  settings: Partial<AsteriskSettings> = {},
): Promise<[VirtualCluster, VirtualSite, VirtualSite]> {
  const cluster = new VirtualCluster({ seed: 1 })
  const servers = await cluster.add(2, {
    latestDevices: ['Custom:DAYNIGHT*'],
    channels: ['device_state', 'mwi', 'shared_db'],
  })
  for (const server of servers) await server.stop()
  return [cluster, new VirtualSite(servers[0]!, settings), new VirtualSite(servers[1]!, settings)]
}

async function start(
  settings?: Partial<AsteriskSettings>,
): Promise<[VirtualCluster, VirtualSite, VirtualSite]> {
  const [cluster, ...sites] = await install(settings)
  for (const site of sites) {
    await site.asterisk.start()
    await site.startNode()
  }
  await cluster.pass(10_000)
  return [cluster, ...sites]
}

test('the status names each state of the link', async () => {
  const [cluster, a] = await install()
  const states: string[] = []
  const watch = (ms: number): Promise<unknown> =>
    cluster.until(() => {
      const { link } = a.bridge!.status()
      if (link !== states.at(-1)) states.push(link)
      return false
    }, ms)
  await a.startNode()
  await watch(4000)
  await a.asterisk.start(500)
  await watch(2000)
  expect(a.bridge!.status().roundTrip).toBe(true)
  a.asterisk.isOverloaded = true
  await watch(32_000)
  a.asterisk.isOverloaded = false
  await watch(5000)
  a.asterisk.status = 403
  await watch(3000)
  expect(
    states.filter((state, index) => state !== 'catching up' || states[index + 1] !== 'refused'),
  ).toEqual(['absent', 'starting', 'in step', 'absent', 'catching up', 'in step', 'refused'])
})

test('a filter in pjsip.conf that swallows the mark only delays the lamps', async () => {
  const [cluster, a, b] = await install()
  a.asterisk.filter = /^PJSIP/
  a.asterisk.own.set('PJSIP/100', 'INUSE')
  for (const site of [a, b]) {
    await site.asterisk.start()
    await site.startNode()
  }
  await cluster.pass(10_000)
  expect(b.asterisk.device('PJSIP/100')).toBe('INUSE')
  expect(a.bridge!.status()).toMatchObject({ link: 'in step', roundTrip: false, problems: [] })
})

test('a change that a node has missed counts, unless another server has changed the switch meanwhile', async () => {
  const [cluster, a, b] = await start()
  const routes = (): unknown[] => [a, b].map(({ asterisk }) => asterisk.database.get('DAYNIGHT/C0'))
  b.asterisk.set(night, 'NOT_INUSE')
  await cluster.pass(1000)
  a.killNode()
  a.asterisk.set(night, 'INUSE')
  await cluster.pass(60_000)
  await a.startNode()
  await cluster.pass(10_000)
  expect(routes()).toEqual(['NIGHT', 'NIGHT'])

  a.killNode()
  a.asterisk.set(night, 'NOT_INUSE')
  for (const state of ['NOT_INUSE', 'INUSE'] as const) {
    await cluster.pass(60_000)
    b.asterisk.set(night, state)
  }
  await a.startNode()
  await cluster.pass(10_000)
  expect(routes()).toEqual(['NIGHT', 'NIGHT'])
})

test('a missing dialplan for follow is a problem with a remedy, and holds up no night switch', async () => {
  const [cluster, a, b] = await start({ follow: ['dnd'] })
  b.asterisk.follows = false
  for (let user = 100; user < 120; user++) a.asterisk.setSwitch('dnd', String(user), 'YES')
  await cluster.pass(1000)
  a.asterisk.set(night, 'INUSE')
  await cluster.pass(6000)
  expect(b.asterisk.database.get('DAYNIGHT/C0')).toBe('NIGHT')
  expect(b.bridge!.status().problems).toEqual([
    expect.stringMatching(/follow does not answer.*lampfield asterisk setup/),
  ])
  b.asterisk.follows = true
  await cluster.pass(6000)
  expect([b.asterisk.database.size, b.bridge!.status().problems]).toEqual([21, []])
})

test.each([5, 20, 1000, 30_000])(
  'a key that is written %i ms after its lamp reaches the other server',
  async (delayMs) => {
    const [cluster, a, b] = await start({ follow: ['dnd'] })
    for (const value of ['YES', '']) {
      a.asterisk.setLamp('dnd', '104', value !== '')
      await cluster.pass(delayMs)
      a.asterisk.setKey('dnd', '104', value)
      await cluster.pass(20_000)
      for (const { asterisk, bridge } of [a, b]) {
        const shown = [
          asterisk.database.get('DND/104') ?? '',
          asterisk.device('Custom:DND104'),
          bridge!.status().problems,
        ]
        expect(shown).toEqual([value, value === '' ? 'UNAVAILABLE' : 'BUSY', []])
      }
    }
  },
)

test('a lamp that stays different from its key is a problem until the dialplan corrects it', async () => {
  const [cluster, a, b] = await start({ follow: ['dnd'] })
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

test('a key that Asterisk does not write is a problem until it does', async () => {
  const [cluster, a, b] = await start({ follow: ['dnd'] })
  b.asterisk.isLocked = true
  a.asterisk.setSwitch('dnd', '104', 'YES')
  await cluster.pass(20_000)
  expect(b.bridge!.status().problems).toContainEqual(
    expect.stringContaining('Asterisk does not write DND/104'),
  )
  b.asterisk.isLocked = false
  await cluster.pass(10_000)
  expect([b.asterisk.database.get('DND/104'), b.bridge!.status().problems]).toEqual(['YES', []])
})

test('FreePBX routes by night switch 10, also after a lost write, and an earlier dialplan is a problem', async () => {
  const [cluster, a, b] = await start({ devicesLocal: /^Custom:DAYNIGHT/ })
  const routes = (): unknown[] => [
    b.asterisk.database.get('DAYNIGHT/C10'),
    b.bridge!.status().problems,
  ]
  b.asterisk.hasOldDialplan = true
  a.asterisk.set('Custom:DAYNIGHT10', 'INUSE')
  await cluster.pass(30_000)
  expect(routes()).toEqual([
    undefined,
    [expect.stringMatching(/DAYNIGHT\/C10.*lampfield asterisk setup/)],
  ])
  b.asterisk.hasOldDialplan = false
  await cluster.pass(10_000)
  expect(routes()).toEqual(['NIGHT', []])
  b.asterisk.database.set('DAYNIGHT/C10', 'DAY')
  await cluster.pass(11_000)
  expect(routes()).toEqual(['NIGHT', []])
})

test('the phone of a dead server is unavailable in Asterisk 22.11, and a Custom device is left to Asterisk', async () => {
  const [cluster, a, b] = await start()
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

test('a message that is left on an overloaded Asterisk outlasts the older count that waits for it', async () => {
  const [cluster, a, b] = await start({ mailboxStorage: 'separate' })
  a.asterisk.isOverloaded = true
  a.asterisk.setMailbox('102@default', 1)
  b.asterisk.setMailbox('101@default', 1)
  await cluster.pass(7400)
  a.asterisk.setMailbox('101@default', 2)
  a.asterisk.isOverloaded = false
  await cluster.pass(10_000)
  expect([a, b].map(({ asterisk }) => asterisk.mailboxes.get('101@default')?.new)).toEqual([2, 2])
})

test('without a cluster key forwardings are not shared, and the node says so', async () => {
  const [cluster, a, b] = await start({
    follow: ['dnd', 'forwarding'],
    credentials: { username: 'node', password: 'secret' },
  })
  a.asterisk.setSwitch('forwarding', '104', '0301')
  a.asterisk.setSwitch('dnd', '104', 'YES')
  await a.node.set('shared_db', 'CF/105', '0900')
  await cluster.pass(20_000)
  expect([...b.asterisk.database]).toEqual([['DND/104', 'YES']])
  expect(a.bridge!.status().problems).toEqual([expect.stringContaining('need a cluster key')])
})

test('with a password, an idle node sends Asterisk few requests that it must authenticate, and still notices its crash', async () => {
  const [cluster, a, b] = await start({ credentials: { username: 'node', password: 'secret' } })
  a.asterisk.set('PJSIP/100', 'INUSE')
  await cluster.pass(1000)
  a.asterisk.requests.length = 0
  await cluster.pass(120_000)
  expect(a.asterisk.requests.filter((method) => method !== 'CANCEL').length).toBeLessThanOrEqual(2)

  a.asterisk.kill()
  await cluster.pass(5000)
  expect(b.asterisk.hint('PJSIP/100')).toBe('UNAVAILABLE')
})

test.each([
  ['today', false],
  ['an earlier release', true],
])(
  'a key that changes without its lamp is found with the dialplan of %s',
  async (_, hasOldDialplan) => {
    const [cluster, a, b] = await start({ follow: ['dnd'] })
    a.asterisk.hasOldDialplan = hasOldDialplan
    for (let user = 100; user < 140; user++) a.asterisk.setLamp('dnd', String(user), false)
    await cluster.pass(30_000)
    a.asterisk.setKey('dnd', '139', 'YES')
    await cluster.pass(21_000)
    expect(b.asterisk.database.get('DND/139')).toBe('YES')
  },
)

test('a full disk is logged when it begins and when it ends', async () => {
  const [cluster, a, b] = await start()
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
