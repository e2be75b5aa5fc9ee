/** The states of the link with Asterisk, and what becomes of changes that a node has missed. All in virtual time. */
import { expect, test } from 'vitest'
import type { AsteriskSettings } from '../../src/asterisk/settings.ts'
import { VirtualCluster } from '../../src/testing/virtual-cluster.ts'
import { VirtualSite } from './virtual-site.ts'

const night = 'Custom:DAYNIGHT0'

/** Two servers whose Asterisks and nodes do not run yet. */
async function install(settings: Partial<AsteriskSettings> = {}): Promise<[VirtualCluster, VirtualSite, VirtualSite]> {
  const cluster = new VirtualCluster({ seed: 1 })
  const servers = await cluster.add(2, { latestDevices: [night], channels: ['device_state', 'mwi', 'shared_db'] })
  for (const server of servers) await server.stop()
  return [cluster, new VirtualSite(servers[0]!, settings), new VirtualSite(servers[1]!, settings)]
}

async function start(settings?: Partial<AsteriskSettings>): Promise<[VirtualCluster, VirtualSite, VirtualSite]> {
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
  expect(states.filter((state, index) => state !== 'catching up' || states[index + 1] !== 'refused')).toEqual([
    'absent',
    'starting',
    'in step',
    'absent',
    'catching up',
    'in step',
    'refused',
  ])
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
  expect(b.bridge!.status().problems).toEqual([expect.stringMatching(/follow does not answer.*lampfield asterisk setup/)])
  b.asterisk.follows = true
  await cluster.pass(6000)
  expect([b.asterisk.database.size, b.bridge!.status().problems]).toEqual([21, []])
})

test('without a cluster key forwardings are not shared, and the node says so', async () => {
  const [cluster, a, b] = await start({ follow: ['dnd', 'forwarding'], credentials: { username: 'node', password: 'secret' } })
  a.asterisk.setSwitch('forwarding', '104', '0301')
  a.asterisk.setSwitch('dnd', '104', 'YES')
  await a.node.set('shared_db', 'CF/105', '0900')
  await cluster.pass(20_000)
  expect([...b.asterisk.database]).toEqual([['DND/104', 'YES']])
  expect(a.bridge!.status().problems).toEqual([expect.stringContaining('need a cluster key')])
})
