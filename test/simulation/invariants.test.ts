import { defineChannel } from 'lampfield'
import type { VirtualCluster, VirtualServer } from 'lampfield/testing'
import { describe, expect, test, vi } from 'vitest'
import { SyncRequest } from '../../src/engine/feed/messages.ts'
import {
  forgeUpdate,
  corruptRelayedUpdates,
  withoutCompression,
} from '../support/hostile-member.ts'
import { addServers, FaithfulCluster, startVirtualCluster } from '../support/virtual-cluster.ts'
import { waitUntil, waitUntilAllNear } from '../support/virtual-wait.ts'

const defaultDevice = 'PJSIP/alice'
const stateOf = ({ node }: VirtualServer, device = defaultDevice): string | undefined =>
  node.get('device_state', device)

/** Returns a live list of every state that the server shows for the device from now on. */
function recordStates({ node }: VirtualServer, device = defaultDevice): (string | undefined)[] {
  const observedStates: (string | undefined)[] = []
  node.addEventListener(
    'change',
    ({ detail }) =>
      void (detail.key === device && observedStates.push(detail.after as string | undefined)),
  )
  return observedStates
}

function delayRequests({ clock }: VirtualCluster, { network }: VirtualServer, ms: number): void {
  const request = network.request.bind(network)
  network.request = async function* (peer, data) {
    await new Promise<void>((resolve) => void clock.after(ms, resolve))
    yield* request(peer, data)
  }
}

/** Turns off the compression of a server's sync responses, which would hide repetitive garbage. */
function respondUncompressed({ network }: VirtualServer): void {
  const handlers = network.handlers!
  network.handlers = {
    ...handlers,
    onRequest: (peer, request) => handlers.onRequest(peer, withoutCompression(request)),
  }
}

const nodeOptions = { latestDevices: ['Custom:night'] }

describe('invariant 1: convergence', () => {
  test('both sides of a partition agree soon after it heals', async () => {
    const [cluster, a, b, c] = await startVirtualCluster(3, nodeOptions)
    cluster.hub.partition(['server1'])
    await cluster.pass(15_000)
    void a.node.set('device_state', defaultDevice, 'RINGING')
    void b.node.set('device_state', defaultDevice, 'INUSE')
    await cluster.pass(1000)
    expect([a, b, c].map((server) => stateOf(server))).toEqual(['RINGING', 'INUSE', 'INUSE'])
    cluster.hub.heal()
    await waitUntil(
      cluster,
      () => [a, b, c].every((server) => stateOf(server) === 'RINGINUSE'),
      2000,
    )
  })
})

describe('invariant 2: independence of order', () => {
  test('the same writes give the same state in either order', async () => {
    const reports = [
      [0, 'INUSE', 1000],
      [1, 'NOT_INUSE', 3000],
      [2, 'BUSY', 2000],
    ] as const
    const results = []
    for (const order of [reports, reports.toReversed()]) {
      const [cluster, ...servers] = await startVirtualCluster(3, nodeOptions)
      for (const [index, state, time] of order) {
        for (const device of [defaultDevice, 'Custom:night']) {
          void servers[index].node.set('device_state', device, state, { time })
        }
        await cluster.pass(100)
      }
      results.push(servers.map((server) => [stateOf(server), stateOf(server, 'Custom:night')]))
    }
    expect(results).toEqual([0, 1].map(() => [0, 1, 2].map(() => ['BUSY', 'NOT_INUSE'])))
  })
})

describe('invariant 3: the last write wins', () => {
  test('after a lost disk, with a clock that is a day behind', async () => {
    const [cluster, a, b] = await startVirtualCluster(2, nodeOptions)
    void a.node.set('device_state', defaultDevice, 'INUSE')
    await cluster.pass(100)
    a.kill()
    a.disk.clear()
    a.clockOffsetMs = -86_400_000
    await a.start()
    void a.node.set('device_state', defaultDevice, 'NOT_INUSE')
    await waitUntil(cluster, () => stateOf(b) === 'NOT_INUSE', 2000)
  })

  test('when servers with different clocks toggle one switch', async () => {
    const [cluster, ...servers] = await startVirtualCluster(3, nodeOptions)
    for (const [index, server] of servers.entries()) server.clockOffsetMs = index * -3_600_000
    for (const server of [...servers, ...servers]) {
      for (const state of ['INUSE', 'NOT_INUSE'] as const) {
        void server.node.set('device_state', 'Custom:night', state)
        await cluster.pass(100)
        expect(servers.map((viewer) => stateOf(viewer, 'Custom:night'))).toEqual([
          state,
          state,
          state,
        ])
      }
    }
  })
})

describe('invariant 4: old values never return', () => {
  test('when a partition heals', async () => {
    const [cluster, a, b] = await startVirtualCluster(2, nodeOptions)
    void a.node.set('device_state', defaultDevice, 'RINGING')
    await cluster.pass(100)
    cluster.hub.partition(['server1'])
    await cluster.pass(10_000)
    const observedStates = recordStates(b)
    void a.node.set('device_state', defaultDevice, 'INUSE')
    cluster.hub.heal()
    await cluster.pass(5000)
    expect(observedStates).toEqual(['INUSE'])
  })

  test('when a server stops soon after a restart', async () => {
    const [cluster, a, b] = await startVirtualCluster(2, nodeOptions)
    void a.node.set('device_state', defaultDevice, 'RINGING')
    await cluster.pass(1000)
    // Cut the power, so that the other node gets no notice that the old incarnation is gone.
    a.kill({ power: true })
    await a.start()
    void a.node.set('device_state', defaultDevice, 'INUSE')
    await waitUntil(cluster, () => stateOf(b) === 'INUSE', 1000)
    const observedStates = recordStates(b)
    await a.stop()
    await cluster.pass(5000)
    expect(observedStates).toEqual([undefined])
  })

  test('when a far relay still waits for a dead clone that its site has removed', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    cluster.hub.line(['server3'])
    const [original, viewer] = await addServers(cluster, 2)
    await addServers(cluster, 1, { peers: ['server1'] })
    await cluster.pass(5000)
    const [clone] = await addServers(cluster, 1, { entityId: original.node.entity })
    void original.node.set('device_state', defaultDevice, 'INUSE')
    void clone.node.set('device_state', defaultDevice, 'RINGING')
    await cluster.pass(10_000)
    for (const { name } of [original, viewer]) cluster.hub.cut(clone.name, name)
    await cluster.pass(8000)
    expect(stateOf(viewer)).toBe('RINGING')

    const observedStates = recordStates(viewer)
    clone.kill({ power: true })
    await cluster.pass(20_000)
    expect(observedStates).toEqual(['INUSE'])
  })

  test('for longer than its timeout, if a silent server replaces its stopped clone', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    cluster.hub.line(['server2'])
    const [viewer] = await addServers(cluster, 1)
    const [original] = await addServers(cluster, 1, { peers: ['server1'] })
    void original.node.set('device_state', defaultDevice, 'RINGING')
    await cluster.pass(5000)
    const [clone] = await addServers(cluster, 1, { entityId: original.node.entity })
    void clone.node.set('device_state', defaultDevice, 'INUSE')
    await cluster.pass(5000)

    const observedStates = recordStates(viewer)
    cluster.hub.partition([original.name])
    const timeoutAt = cluster.clock.now() + 15_000
    await cluster.pass(10_000)
    await clone.stop()
    await waitUntil(cluster, () => stateOf(viewer) === undefined, timeoutAt - cluster.clock.now())
    await cluster.pass(10_000)
    expect(observedStates).toEqual(['RINGING', undefined])

    cluster.hub.heal()
    await cluster.pass(10_000)
    expect(observedStates).toEqual(['RINGING', undefined, 'RINGING'])
  })

  test('when the feed of a restarted server arrives while that server counts as dead', async () => {
    const [cluster, a, b] = await startVirtualCluster(2, nodeOptions)
    void a.node.set('device_state', defaultDevice, 'RINGING')
    await cluster.pass(1000)
    const observedStates = recordStates(b)
    await a.stop({ returnMs: 60_000 })

    // Hold up the responses that carry the new feed, until the partition has led to a verdict.
    const delay = new Promise<void>((resolve) => void cluster.clock.after(8000, resolve))
    const request = b.network.request.bind(b.network)
    b.network.request = async function* (peer, data) {
      const parts: Uint8Array[] = []
      for await (const part of request(peer, data)) parts.push(part)
      await delay
      yield* parts
    }
    await a.start()
    await cluster.pass(2000)
    cluster.hub.partition(['server1'])
    await waitUntil(cluster, () => stateOf(b) === undefined, 10_000)

    void a.node.set('device_state', defaultDevice, 'INUSE')
    await cluster.pass(100)
    cluster.hub.heal()
    await cluster.pass(5000)
    expect(observedStates).toEqual([undefined, 'INUSE'])
  })

  test('when a relay still has the feed from before a snapshot restore', async () => {
    const [cluster, a, b, relay] = await startVirtualCluster(3, nodeOptions)
    cluster.hub.partition([b.name])
    await cluster.pass(5000)
    for (let change = 1; change <= 100; change += 1) {
      void a.node.set('device_state', defaultDevice, change % 2 === 0 ? 'RINGING' : 'BUSY')
      await cluster.pass(50)
    }

    a.kill()
    cluster.hub.heal()
    cluster.hub.partition([relay.name])
    a.isSetBack = true
    await a.start()
    void a.node.set('device_state', defaultDevice, 'INUSE')
    await cluster.pass(5000)
    expect(stateOf(b)).toBe('INUSE')

    // The relay hears the restored server again, but is slow to fetch its feed.
    delayRequests(cluster, relay, 2000)
    const observedStates = recordStates(b)
    cluster.hub.heal()
    cluster.hub.cut(a.name, b.name)
    await cluster.pass(10_000)
    expect(observedStates).not.toContain('RINGING')
    expect(stateOf(b)).toBe('INUSE')
  })
})

describe('a promoted standby', () => {
  test('keeps the lamps on if its partner stops while its own link is out', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    cluster.hub.line(['server2'])
    const [viewer] = await addServers(cluster, 1)
    const [standby] = await addServers(cluster, 1, { peers: ['server1'] })
    standby.node.standBy(true)
    await cluster.pass(5000)
    const [partner] = await addServers(cluster, 1, { entityId: standby.node.entity })
    for (const { node } of [standby, partner]) void node.set('device_state', defaultDevice, 'INUSE')
    await cluster.pass(15_000)

    standby.node.standBy(false)
    await cluster.pass(500)
    cluster.hub.partition([standby.name])
    await cluster.pass(10_000)
    await partner.stop()
    await cluster.pass(1000)
    expect(stateOf(viewer)).toBe('INUSE')
  })
})

describe('a server that is restored from a snapshot', () => {
  test.for([1, 3])(
    'is seen again through a chain of %i relays that never knew it',
    async (count) => {
      const [cluster, author, viewer, ...relays] = await startVirtualCluster(2 + count, nodeOptions)
      for (let change = 1; change <= 400; change += 1) {
        void author!.node.set('device_state', defaultDevice, change % 2 === 0 ? 'RINGING' : 'BUSY')
        await cluster.pass(50)
      }
      for (const server of [author!, ...relays]) server.kill()
      await waitUntil(cluster, () => stateOf(viewer!) === undefined, 10_000)

      const chain = [author!, ...relays, viewer!]
      for (const [index, server] of chain.entries()) {
        for (const other of chain.slice(index + 2)) cluster.hub.cut(server.name, other.name)
      }
      const observedStates = recordStates(viewer!)
      author!.isSetBack = true
      for (const server of [author!, ...relays]) await server.start()
      void author!.node.set('device_state', defaultDevice, 'INUSE')
      await cluster.pass(12_000 * count)
      expect(observedStates).toEqual(['INUSE'])
    },
  )

  test('has its own heartbeat number reported while another server is overdue', async () => {
    const [cluster, busy, idle, viewer] = await startVirtualCluster(4, nodeOptions)
    for (let change = 1; change <= 100; change += 1) {
      void busy.node.set('device_state', defaultDevice, change % 2 === 0 ? 'RINGING' : 'BUSY')
      await cluster.pass(50)
    }
    const request = vi.spyOn(viewer.network, 'request')
    const peers = { missed: [busy.node.peer], overdue: [idle.node.peer] }
    await idle.stop({ returnMs: 60_000 })
    busy.kill()
    await cluster.pass(10_000)

    const { missed, overdue, heartbeats } = request.mock.calls
      .map(([, data]) => SyncRequest.decode(data))
      .find((sent) => sent.missed.length === 1)!
    expect({ missed, overdue }).toEqual(peers)
    expect(heartbeats[0]).toBeGreaterThan(100)
    expect(heartbeats[1]).toBeLessThan(100)
  })
})

describe('a relay whose copy of a feed is obsolete', () => {
  test('still makes a newcomer wait for the author', async () => {
    const [cluster, author, relay] = await startVirtualCluster(2, nodeOptions)
    cluster.hub.partition([author.name])
    await cluster.pass(10_000)
    // Write enough for the author to compact away everything that the relay has.
    for (let round = 1; round <= 60; round += 1) {
      for (let phone = 0; phone < 100; phone += 1) {
        void author.node.set('device_state', `PJSIP/${phone}`, round % 2 === 0 ? 'INUSE' : 'BUSY')
      }
      await cluster.pass(100)
    }
    delayRequests(cluster, relay, 700)
    cluster.hub.heal()
    cluster.hub.cut(author.name, 'server3')
    await waitUntil(cluster, () => relay.node.stats()['members_alive'] === 2, 5000)

    const [newcomer] = await addServers(cluster, 1, nodeOptions)
    await waitUntil(cluster, () => newcomer.node.hasJoined(), 10_000)
    expect(stateOf(newcomer, 'PJSIP/0')).toBe('INUSE')
  })
})

describe('invariant 5: the entries of a dead server disappear', () => {
  test('after a crash or a power loss', async () => {
    const [cluster, a, b, c] = await startVirtualCluster(3, nodeOptions)
    for (const server of [a, b]) void server.node.set('device_state', server.name, 'INUSE')
    await cluster.pass(100)
    a.kill()
    await waitUntil(cluster, () => stateOf(c, 'server1') === undefined, 2000)
    b.kill({ power: true })
    await waitUntil(cluster, () => stateOf(c, 'server2') === undefined, 5000)
  })

  test('on a slow server that is still catching up', async () => {
    for (let stopAfterMs = 0; stopAfterMs < 1000; stopAfterMs += 100) {
      const [cluster, a, b] = await startVirtualCluster(2, nodeOptions)
      const devices = Array.from({ length: 300 }, (_, device) => `PJSIP/${device}`)
      for (const device of devices) void a.node.set('device_state', device, 'INUSE')
      await cluster.pass(100)
      b.workMs = 1
      cluster.hub.loss = 1
      for (const device of devices) void a.node.unset('device_state', device)
      await cluster.pass(20)
      cluster.hub.loss = 0
      void a.node.set('device_state', defaultDevice, 'INUSE')
      await cluster.pass(stopAfterMs)
      await a.stop()
      await cluster.pass(5000)
      expect(b.node.list('device_state').length, `after ${stopAfterMs} ms`).toBe(0)
    }
  })
})

describe('invariant 6: only the author changes its entries', () => {
  test('a forged message is ignored', async () => {
    const [cluster, victim, attacker, c] = await startVirtualCluster(3, nodeOptions)
    void victim.node.set('device_state', defaultDevice, 'RINGING')
    await cluster.pass(100)
    const observedStates = recordStates(c)
    await cluster.letRun(forgeUpdate(attacker, victim, defaultDevice))
    await cluster.pass(2000)
    expect(observedStates).toEqual([])
  })

  test('values that a relay has altered are ignored', async () => {
    const [cluster, a, b] = await startVirtualCluster(2, nodeOptions)
    for (const server of [a, b]) void server.node.set('device_state', server.name, 'RINGING')
    await cluster.pass(100)
    corruptRelayedUpdates(b)
    cluster.hub.cut('server1', 'server3')
    const [c] = await cluster.add(1)
    await cluster.pass(5000)
    expect([stateOf(c, 'server1'), stateOf(c, 'server2')]).toEqual([undefined, 'RINGING'])
    cluster.hub.heal()
    await waitUntil(cluster, () => stateOf(c, 'server1') === 'RINGING', 12_000)
  })
})

describe('invariant 7: memory is proportional to the live entries', () => {
  test('overwritten values are not sent to a new server', async () => {
    const [cluster, a] = await startVirtualCluster(1, nodeOptions)
    for (let change = 0; change < 20_000; change += 1) {
      void a.node.set(
        'device_state',
        `PJSIP/${change % 100}`,
        change % 3 === 0 ? 'INUSE' : 'NOT_INUSE',
      )
      if (change % 50 === 0) await cluster.pass(5)
    }
    respondUncompressed(a)
    const [b] = await cluster.add(1)
    await cluster.pass(1000)
    expect(b.node.list('device_state')).toHaveLength(100)
    expect(b.node.stats()['bytes_in']).toBeLessThan(50_000)
  })

  test('keys that were published and then removed are not sent to a new server', async () => {
    const [cluster, a] = await startVirtualCluster(1, nodeOptions)
    for (let round = 0; round < 20; round += 1) {
      const calls = Array.from({ length: 100 }, (_, call) => `AudioSocket/${round}-${call}`)
      for (const call of calls) void a.node.set('device_state', call, 'INUSE')
      await cluster.pass(50)
      for (const call of calls) void a.node.unset('device_state', call)
      await cluster.pass(50)
    }
    respondUncompressed(a)
    const [b] = await cluster.add(1)
    await cluster.pass(1000)
    expect(b.node.hasJoined()).toBe(true)
    expect(b.node.stats()['bytes_in']).toBeLessThan(20_000)
  })

  test('removed keys are not sent to a new server', async () => {
    const [cluster, a, b] = await startVirtualCluster(2, nodeOptions)
    for (let call = 0; call < 20_000; call += 1) {
      void a.node.set('device_state', `AudioSocket/${call}`, 'INUSE')
      if (call >= 10) void a.node.unset('device_state', `AudioSocket/${call - 10}`)
      if (call % 50 === 0) await cluster.pass(5)
    }
    respondUncompressed(b)
    cluster.hub.cut('server1', 'server3')
    const [c] = await cluster.add(1)
    await cluster.pass(3000)
    for (const server of [b, c]) expect(server.node.list('device_state')).toHaveLength(10)
    expect(c.node.stats()['bytes_in']).toBeLessThan(50_000)
  })
})

describe('invariant 8: an acknowledged write arrives', () => {
  test('across several compactions', async () => {
    const [cluster, a, b] = await startVirtualCluster(2, nodeOptions)
    for (let device = 0; device < 500; device += 1) {
      void a.node.set('device_state', `PJSIP/${device}`, 'NOT_INUSE')
    }
    const observedStates = recordStates(b)
    // 3,000 changes are enough to trigger several compactions. All writes use the same timestamp,
    // so each entry is identical to an earlier one and must be delivered anyway.
    const states = Array.from({ length: 3000 }, (_, change) =>
      change % 2 === 0 ? 'INUSE' : undefined,
    )
    for (const state of states) {
      void (state === undefined
        ? a.node.unset('device_state', defaultDevice)
        : a.node.set('device_state', defaultDevice, state, { time: 1 }))
      await cluster.pass(20)
    }
    expect(observedStates.length).toBe(states.length)
  })

  test('on slow servers that join during a compaction', async () => {
    const [cluster, a] = await startVirtualCluster(1, nodeOptions)
    let change = 0
    const writeChanges = async (rounds: number): Promise<void> => {
      for (let round = 0; round < rounds; round += 1) {
        for (let count = 0; count < 5; count += 1) {
          void a.node.set('device_state', `PJSIP/${(change += 1) % 5}`, 'INUSE')
        }
        await cluster.pass(20)
      }
    }
    for (let device = 0; device < 1000; device += 1) {
      void a.node.set('device_state', `PJSIP/${device}`, 'NOT_INUSE')
    }
    // Add 30 servers in turn while the writes continue, so that some of them join during a
    // compaction.
    for (let start = 0; start < 30; start += 1) {
      const [b] = await cluster.add(1)
      b.workMs = 0.1
      await writeChanges(53)
      expect(b.node.list('device_state').length).toBe(1000)
      await b.stop()
    }
  })

  test('behind a thousand values of the largest size', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const notes = defineChannel({
      name: 'notes',
      value: (value): value is string => typeof value === 'string',
    })
    const [a, b] = await cluster.add(2, { channels: [notes] })
    for (let number = 0; number < 1000; number += 1) {
      void a.node.set(notes, `${number}`, '語'.repeat(4094))
    }
    void a.node.set(notes, 'last', 'arrived')
    await waitUntil(cluster, () => b.node.get(notes, 'last') === 'arrived', 5000, 100)
    // Record the size of each part of a sync response, because the real libp2p network accepts at
    // most 4 MiB per part.
    const { onRequest } = a.network.handlers!
    const sizes: number[] = []
    a.network.handlers = {
      ...a.network.handlers!,
      *onRequest(peer, request) {
        for (const part of onRequest(peer, withoutCompression(request))) {
          sizes.push(part.length)
          yield part
        }
      },
    }
    cluster.hub.cut('server2', 'server3')
    const [c] = await cluster.add(1, { channels: [notes] })
    await waitUntil(cluster, () => c.node.list(notes).length === 1001, 10_000, 100)
    expect(Math.max(...sizes)).toBeLessThan(1024 * 1024)
  })

  test('again after a crash, for a Custom: device', async () => {
    const [cluster, a, b] = await startVirtualCluster(2, nodeOptions)
    await a.node.set('device_state', 'Custom:door', 'INUSE')
    a.kill()
    await cluster.pass(3000)
    expect(stateOf(b, 'Custom:door')).toBeUndefined()
    await a.start()
    await waitUntil(cluster, () => stateOf(b, 'Custom:door') === 'INUSE', 1000)
  })

  test('in order, without a direct connection', async () => {
    const [cluster, a, , c] = await startVirtualCluster(3, nodeOptions)
    cluster.hub.cut('server1', 'server3')
    await cluster.pass(10_000)
    const observedStates = recordStates(c)
    const states = ['RINGING', 'INUSE', 'ONHOLD', 'NOT_INUSE'] as const
    for (const state of states) void a.node.set('device_state', defaultDevice, state)
    await cluster.pass(500)
    expect(observedStates).toEqual(states)
  })
})

describe('invariant 9: a stall causes no false verdict', () => {
  test('a suspended or overloaded server declares no healthy one dead', async () => {
    const [cluster, a, b, c] = await startVirtualCluster(3, nodeOptions)
    await waitUntilAllNear(cluster)
    const declaredDead: string[] = []
    for (const { node } of [a, b, c]) {
      node.addEventListener(
        'member',
        ({ detail }) => void (detail.to === 'dead' && declaredDead.push(detail.name)),
      )
    }
    // Pause server2 until server1 suspects it, so that server1's own stall begins while it is
    // waiting for server2 to respond.
    cluster.hub.pause('server2')
    await waitUntil(
      cluster,
      () => a.node.members().some(({ status }) => status === 'suspect'),
      5000,
    )
    cluster.hub.pause('server1')
    cluster.hub.resume('server2')
    await cluster.pass(300_000)
    expect(declaredDead.splice(0)).toEqual(['server1', 'server1'])
    cluster.hub.resume('server1')
    a.workMs = 5
    await cluster.pass(10_000)
    expect(declaredDead).toEqual([])
    expect(a.node.members().map(({ status }) => status)).toEqual(['self', 'alive', 'alive'])
  })
})

describe('invariant 10: no flicker', () => {
  test('a planned restart changes no state on other servers', async () => {
    const [cluster, a, b] = await startVirtualCluster(2, nodeOptions)
    const publishStates = async (): Promise<void> => {
      for (let device = 0; device < 3000; device += 1) {
        void a.node.set('device_state', `PJSIP/${device}`, 'INUSE')
      }
    }
    await publishStates()
    await cluster.pass(1000)
    let changes = 0
    b.node.addEventListener('change', () => void (changes += 1))
    await a.stop({ returnMs: 5000 })
    await cluster.pass(3000)
    await a.start({ prepare: publishStates })
    await cluster.pass(10_000)
    expect(changes).toBe(0)
    expect(b.node.list('device_state')).toHaveLength(3000)
  })
})
