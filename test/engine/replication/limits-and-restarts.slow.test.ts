import { entityIdOf, type VirtualServer } from 'lampfield/testing'
import { describe, expect, test, vi } from 'vitest'
import { sleep } from '../../../src/engine/basics/clock.ts'
import { VirtualNetwork } from '../../../src/testing/virtual-network.ts'
import type { Storage } from '../../../src/engine/storage/storage.ts'
import { FaithfulCluster } from '../../support/virtual-cluster.ts'
import { waitUntilAllAlive, waitUntilAllNear, waitUntil } from '../../support/virtual-wait.ts'

describe('a restart', () => {
  test('of the head office keeps the states that it relays between branches', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [office, ...sites] = await cluster.add(6)
    for (const { name } of sites) {
      for (const other of sites) if (other.name !== name) cluster.hub.cut(name, other.name)
    }
    await waitUntilAllAlive(cluster, 30_000)
    for (const { node, name } of sites) void node.set('device_state', `PJSIP/${name}`, 'INUSE')
    await cluster.pass(10_000)
    const changes: unknown[] = []
    for (const { node } of sites) {
      node.addEventListener('change', ({ detail }) => changes.push(detail))
    }
    await cluster.letRun(office.stop({ returnMs: 10_000 }))
    await cluster.pass(1000)
    await office.start()
    await cluster.pass(10_000)
    expect(changes).toEqual([])
    for (const { node } of sites) expect(node.list('device_state')).toHaveLength(sites.length)
  })

  test('does not bring old states back when the next incarnation stops after a lost message', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [a, b] = await cluster.add(2)
    await waitUntilAllAlive(cluster)
    const observedStates: unknown[] = []
    b.node.addEventListener('change', ({ detail }) => observedStates.push(detail.after))
    void a.node.set('device_state', 'PJSIP/alice', 'INUSE')
    await cluster.pass(100)
    const oldPeer = a.node.peer
    a.kill({ power: true })
    await a.start({ prepare: () => a.node.set('device_state', 'PJSIP/alice', 'NOT_INUSE') })
    await waitUntil(cluster, () => observedStates.length === 2, 2000)
    // Let the first syncs end. Then lose the message, and delay the sync that would fetch it while
    // the node says goodbye.
    await cluster.pass(200)
    const publish = vi.spyOn(a.network, 'publish').mockImplementation(() => {})
    const request = b.network.request.bind(b.network)
    b.network.request = async function* (peer, data) {
      await sleep(cluster.clock, 1000)
      yield* request(peer, data)
    }
    void a.node.set('device_state', 'PJSIP/alice', 'RINGING')
    await cluster.pass(50)
    publish.mockRestore()
    expect(b.node.internals.idleComponents?.memberlist.find(oldPeer)?.status).toBe('suspect')
    await a.stop()
    await cluster.pass(10_000)
    expect(observedStates).toEqual(['INUSE', 'NOT_INUSE', undefined])
  })
})

describe('an entity ID', () => {
  test('that two servers use is reported everywhere within 5 s, without flicker', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [a, , c] = await cluster.add(3)
    await waitUntilAllAlive(cluster)
    void a.node.set('device_state', 'PJSIP/alice', 'INUSE')
    await cluster.pass(100)
    const observedStates: unknown[] = []
    c.node.addEventListener('change', ({ detail }) => observedStates.push(detail.after))
    const [clone] = await cluster.add(1, { entityId: entityIdOf(1) })
    void clone.node.set('device_state', 'PJSIP/alice', 'RINGING')
    await cluster.pass(5000)
    for (const { node } of cluster.servers) {
      const report = await cluster.letRun(node.check())
      expect(report.alarms.join()).toMatch(/server4.* and server1.* Only the states of server4/)
      expect(
        node
          .members()
          .filter(({ alarms }) => alarms.length > 0)
          .map(({ name }) => name)
          .sort(),
      ).toEqual(['server1', 'server4'])
    }
    await cluster.pass(60_000)
    expect(observedStates).toEqual(['RINGING'])
  })

  test("that changes moves the server's entries to the new ID", async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [a, b] = await cluster.add(2)
    await waitUntilAllAlive(cluster)
    void a.node.set('device_state', 'PJSIP/alice', 'INUSE')
    await cluster.pass(100)
    const entries: unknown[] = []
    b.node.addEventListener('entry', ({ detail }) => entries.push([detail.entity, detail.value]))
    await a.node.useEntity('02:00:00:00:99:99')
    await cluster.pass(1000)
    expect(entries).toEqual([
      [entityIdOf(1), undefined],
      ['02:00:00:00:99:99', 'INUSE'],
    ])
  })

  test('that changes on a full disk is persisted once there is space', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const disk = new Map<string, unknown>()
    let isFull = false
    const refused = new Map<string, unknown>()
    const write = async (name: string, value: unknown): Promise<void> => {
      refused.set(name, value)
      if (isFull) throw new Error('no space left on device')
      for (const pendingWrite of refused) disk.set(...pendingWrite)
      refused.clear()
    }
    const storage = async (): Promise<Storage> => ({
      read: async () => new Map(),
      write,
      close: async () => {},
    })
    const [a] = await cluster.add(1, { entityId: undefined, storage, mdns: false })
    isFull = true
    await a.node.useEntity('02:00:00:00:99:99')
    await cluster.pass(2000)
    expect(a.node.entity).toBe('02:00:00:00:99:99')
    expect((await cluster.letRun(a.node.check())).alarms.join()).toContain('no space left')
    isFull = false
    await cluster.pass(3000)
    expect((await cluster.letRun(a.node.check())).alarms).toEqual([])
    expect(disk.get('entity')).toBe('02:00:00:00:99:99')
  })
})

describe('the entry limit', () => {
  test('refuses only new keys of the server with the most entries', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [a, b] = await cluster.add(2, { entriesMax: 50 })
    await waitUntilAllAlive(cluster)
    let refused = 0
    for (let call = 0; call < 80; call += 1) {
      await a.node.set('device_state', `AudioSocket/${call}`, 'INUSE').catch(() => (refused += 1))
    }
    await cluster.pass(2000)
    expect(refused).toBe(35)
    // The limit blocks only new keys on server1: its existing devices can still change, and other
    // servers can still add devices.
    await a.node.set('device_state', 'AudioSocket/0', 'RINGING')
    await b.node.set('device_state', 'PJSIP/alice', 'INUSE')
    await cluster.pass(2000)
    for (const { node } of [a, b]) {
      expect(node.list('device_state')).toHaveLength(46)
      expect(node.get('device_state', 'AudioSocket/0')).toBe('RINGING')
      expect((await cluster.letRun(node.check())).alarms.join()).toMatch(
        /^server1 .*cannot add keys/,
      )
    }
    expect((await cluster.letRun(a.node.check())).alarms.join()).toContain('such as AudioSocket/45')
  })

  test('ignores a server that exceeds it, with an alarm, until it has fewer entries', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [a] = await cluster.add(1)
    const [b] = await cluster.add(1, { entriesMax: 50 })
    await waitUntilAllAlive(cluster)
    const publishDevices = (count: number): void => {
      for (let device = 0; device < 80; device += 1) {
        if (device < count) void a.node.set('device_state', `PJSIP/${device}`, 'INUSE')
        else void a.node.unset('device_state', `PJSIP/${device}`)
      }
    }
    for (const [count, shown] of [
      [40, 40],
      [80, 0],
      [20, 20],
    ] as const) {
      publishDevices(count)
      await cluster.pass(3000)
      expect(b.node.list('device_state')).toHaveLength(shown)
      expect(b.node.stats()['alarms']).toBe(shown === 0 ? 1 : 0)
    }
  })

  test('keeps the states of a server that fills its share or returns from a partition with more', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [a, b, c] = await cluster.add(3, { entriesMax: 100, latestDevices: ['Custom:night'] })
    await waitUntilAllAlive(cluster)
    const fillEntryLimit = async ({ name, node }: VirtualServer): Promise<void> => {
      for (let device = 0; device < 200; device += 1) {
        await node.set('device_state', `PJSIP/${name}-${device}`, 'INUSE').catch(() => {})
      }
      await cluster.pass(2000)
    }
    const shown = (): number[] =>
      [a, b].map(({ name }) => c.node.list('device_state', `PJSIP/${name}-*`).length)
    await fillEntryLimit(a)
    await fillEntryLimit(b)
    expect(shown()).toEqual([90, 30])
    cluster.hub.partition(['server2'])
    await cluster.pass(10_000)
    await fillEntryLimit(b)
    cluster.hub.heal()
    await cluster.pass(5000)
    expect(shown()).toEqual([90, 90])
    // Overwriting a lasting key that the cluster already has adds no key, so even a server at its
    // limit may do it.
    await c.node.set('device_state', 'Custom:night', 'INUSE')
    await cluster.pass(100)
    await a.node.set('device_state', 'Custom:night', 'NOT_INUSE')
    await cluster.pass(100)
    expect(c.node.get('device_state', 'Custom:night')).toBe('NOT_INUSE')
  })

  test('holds against several servers with a higher limit, and spares a small one', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [small, ...large] = await cluster.add(6)
    const [reader] = await cluster.add(1, { entriesMax: 50 })
    await waitUntilAllAlive(cluster)
    for (const { name, node } of large) {
      for (let device = 0; device < 50; device += 1) {
        void node.set('device_state', `${name}/${device}`, 'INUSE')
      }
    }
    await cluster.pass(3000)
    void small.node.set('device_state', 'PJSIP/alice', 'INUSE')
    await cluster.pass(3000)
    expect(reader.node.get('device_state', 'PJSIP/alice')).toBe('INUSE')
    expect(reader.node.list('device_state')).toHaveLength(51)
  })
})

describe('a wrong clock', () => {
  test('is reported by check', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [a, b] = await cluster.add(2)
    a.clockOffsetMs = 600_000
    await waitUntilAllAlive(cluster)
    await cluster.pass(10_000)
    const { alarms } = await cluster.letRun(b.node.check())
    expect(alarms.join()).toMatch(
      /^The clock of server1 .*is 10 minutes ahead of that of this server/,
    )
    a.clockOffsetMs = 1000
    expect((await cluster.letRun(b.node.check())).alarms).toEqual([])
  })

  test('raises its alarm while states change continuously', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [a, b] = await cluster.add(2)
    await waitUntilAllAlive(cluster)
    await cluster.pass(1000)
    const alarms: string[] = []
    a.node.addEventListener('alarm', ({ detail }) => alarms.push(detail.kind))
    b.clockOffsetMs = 600_000
    for (let change = 0; change < 40; change += 1) {
      void a.node.set('device_state', 'PJSIP/alice', change % 2 === 0 ? 'INUSE' : 'RINGING')
      await cluster.pass(250)
    }
    expect(alarms).toEqual(['clock-differs'])
  })
})

describe('a machine restored from a memory snapshot', () => {
  test('replicates again at once', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [a, b, c] = await cluster.add(3)
    await waitUntilAllAlive(cluster)
    for (let change = 0; change < 200; change += 1) {
      void a.node.set('device_state', `PJSIP/${change % 7}`, change % 2 === 0 ? 'INUSE' : 'RINGING')
      await cluster.pass(100)
    }
    // Simulate the restore: the node comes back with the same private key (peer ID), but has no
    // record of what it has published with that key.
    a.kill()
    await cluster.pass(1000)
    a.isSetBack = true
    await a.start()
    void a.node.set('device_state', 'PJSIP/alice', 'INUSE')
    const hasRestoredState = ({ node }: VirtualServer): boolean =>
      node.list('device_state').length === 1 && node.get('device_state', 'PJSIP/alice') === 'INUSE'
    await waitUntil(cluster, () => [b, c].every(hasRestoredState), 3000)
    void a.node.set('device_state', 'PJSIP/alice', 'RINGING')
    await cluster.pass(100)
    expect([b, c].map(({ node }) => node.get('device_state', 'PJSIP/alice'))).toEqual([
      'RINGING',
      'RINGING',
    ])
    expect(b.node.members().map(({ status }) => status)).toEqual(['self', 'alive', 'alive'])
  })

  test.each(['before', 'after'])(
    'shows no old value on a new server that gets a stale copy %s meeting it',
    async (when) => {
      const cluster = new FaithfulCluster({ seed: 1 })
      const [a, b] = await cluster.add(2)
      await waitUntilAllAlive(cluster)
      for (let change = 0; change < 200; change += 1) {
        void a.node.set('device_state', 'PJSIP/alice', change % 2 === 0 ? 'INUSE' : 'RINGING')
        await cluster.pass(100)
      }
      await cluster.pass(2000)
      // Pause server2, so that it still treats its copy of the old feed as current when it resumes.
      cluster.hub.pause(b.name)
      cluster.hub.cut(a.name, b.name)
      a.kill({ power: true })
      a.isSetBack = true
      const restoreSnapshot = (): Promise<void> =>
        a.start({ prepare: () => a.node.set('device_state', 'PJSIP/alice', 'NOT_INUSE') })
      const [c] = await cluster.add(1)
      const shown: unknown[] = []
      c.node.addEventListener('change', ({ detail }) => shown.push(detail.after))
      if (when === 'after') await restoreSnapshot()
      // Outlast the timeout of a server that still looks far, within which the copy is not stale.
      await cluster.pass(15_000)
      cluster.hub.resume(b.name)
      await cluster.pass(10_000)
      if (when === 'before') {
        const copy = c.node.internals.idleComponents?.memberlist.find(a.node.peer)?.feed
        expect(copy?.isComplete).toBe(true)
        await restoreSnapshot()
      }
      await cluster.pass(10_000)
      expect(shown).toEqual(['NOT_INUSE'])
      expect(b.node.get('device_state', 'PJSIP/alice')).toBe('NOT_INUSE')
    },
  )

  test.each([0, 1, 2, 3])(
    'leaves no state on a server that had %i more changes than the others',
    async (count) => {
      const cluster = new FaithfulCluster({ seed: 1 })
      const [a, , c] = await cluster.add(3)
      await waitUntilAllAlive(cluster)
      const change = async (from: number, to: number): Promise<void> => {
        for (let device = from; device < to; device += 1) {
          void a.node.set('device_state', `PJSIP/${device}`, 'INUSE')
          await cluster.pass(20)
        }
      }
      await change(0, 5)
      cluster.hub.partition(['server2'])
      await change(5, 5 + count)
      a.kill()
      cluster.hub.pause('server3')
      await cluster.pass(5000)
      cluster.hub.heal()
      a.isSetBack = true
      await a.start()
      await cluster.pass(5000)
      cluster.hub.resume('server3')
      await cluster.pass(10_000)
      expect(c.node.list('device_state')).toEqual([])
    },
  )
})

describe('a partition', () => {
  test("heals at once, although two servers that are off share Docker's address", async (t) => {
    const { addresses, dial } = VirtualNetwork.prototype
    t.onTestFinished(() => void vi.restoreAllMocks())
    vi.spyOn(VirtualNetwork.prototype, 'addresses').mockImplementation(function (
      this: VirtualNetwork,
    ) {
      return [...addresses.call(this), '/docker/1']
    })
    // A real host that is powered off does not answer at all, so make failed dials run into a 3 s
    // timeout.
    vi.spyOn(VirtualNetwork.prototype, 'dial').mockImplementation(async function (
      this: VirtualNetwork,
      ...args
    ) {
      return (await dial.apply(this, args)) ?? sleep(this.lan.clock, 3000).then(() => undefined)
    })
    const cluster = new FaithfulCluster({ seed: 1 })
    const poweredOff = await cluster.add(2)
    await waitUntilAllAlive(cluster)
    const others = await cluster.add(2)
    await waitUntilAllNear(cluster)
    for (const server of poweredOff) server.kill({ power: true })
    const areConnected = (): boolean =>
      others.every(({ node }) => node.stats()['connections'] === 1)
    for (let round = 0; round < 5; round += 1) {
      cluster.hub.partition([others[0].name])
      await cluster.pass(7000)
      expect(areConnected()).toBe(false)
      cluster.hub.heal()
      await waitUntil(cluster, areConnected, 4000, 10)
    }
  })

  test('between two relayed branches passes check until one of them dies', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [, site, other] = await cluster.add(3)
    cluster.hub.cut('server2', 'server3')
    await cluster.pass(15_000)
    const relayed = {
      name: 'server3',
      verdict: 'unreachable',
      findings: [expect.stringContaining('arrive through other servers')],
    }
    expect(await cluster.letRun(site.node.check())).toMatchObject({
      agreed: true,
      members: expect.arrayContaining([expect.objectContaining(relayed)]),
    })
    other.kill({ power: true })
    await cluster.pass(3000)
    expect(await cluster.letRun(site.node.check())).toMatchObject({ agreed: false })
  })

  test.for([600, 610, 620])(
    'of %i s heals as soon as the servers discover each other',
    async (seconds) => {
      const cluster = new FaithfulCluster({ seed: 1 })
      await cluster.add(2)
      await waitUntilAllAlive(cluster)
      cluster.hub.partition(['server1'])
      await cluster.pass(1000 * seconds)
      cluster.hub.heal()
      await waitUntilAllAlive(cluster, 1500)
    },
  )
})
