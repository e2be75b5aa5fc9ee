/**
 * Tests when health conditions (alarms and notes) are raised and cleared, including across
 * restarts.
 */
import type { MemberEvent, Node } from 'lampfield'
import { entityIdOf } from 'lampfield/testing'
import { describe, expect, test, vi } from 'vitest'
import { findRemoteAsteriskProblems } from '../../../src/pbx/bridge/problems.ts'
import { sleep } from '../../../src/engine/basics/clock.ts'
import { silentLog } from '../../../src/engine/basics/log.ts'
import { isWarning } from '../../../src/engine/model/condition.ts'
import { VirtualNetwork } from '../../../src/testing/virtual-network.ts'
import { VirtualSite } from '../../support/bridge/virtual-site.ts'
import { addServers, FaithfulCluster } from '../../support/virtual-cluster.ts'
import { pbxConditionKinds } from '../../../src/pbx/states/conditions.ts'

const conditionsOn = ({ node }: { readonly node: Node }): string[] =>
  node.conditions().map(({ severity, kind, server }) => `${severity} ${kind} ${server}`)

/**
 * Records in `calls` the notifications that the `on_alarm` hook would receive, from every node
 * passed to `watch`.
 */
function createAlarmRecorder() {
  const calls: string[] = []
  const watch = (node: Node): void => {
    node.addEventListener('condition', ({ detail }) => {
      if (isWarning(detail)) calls.push(`${detail.kind} ${detail.phase} ${detail.server}`)
    })
  }
  return { calls, watch }
}

async function startWithDeadServer() {
  const cluster = new FaithfulCluster({ seed: 1 })
  const [a, b, dead] = await cluster.add(3)
  const { calls, watch } = createAlarmRecorder()
  watch(a.node)
  await cluster.pass(3000)
  dead.kill({ power: true })
  await cluster.pass(5000)
  return { cluster, a, b, dead, calls, watch }
}

describe('the health of a node, as an application reads it', () => {
  test('names a dead server and the remedy', async () => {
    const { a } = await startWithDeadServer()
    expect(a.node.conditions()).toEqual([
      {
        kind: 'server-dead',
        subject: expect.any(String),
        severity: 'alarm',
        entity: entityIdOf(3),
        server: 'server3',
        message: expect.stringContaining('server3 has crashed'),
        remedy: expect.stringContaining('Start its node'),
      },
    ])
  })

  test('counts no alarm for a single node, which still emits the event "unheard"', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [{ node }] = await cluster.add(1)
    const kinds: string[] = []
    node.addEventListener('alarm', ({ detail }) => kinds.push(detail.kind))
    await cluster.pass(60_000)

    expect(kinds).toEqual(['unheard'])
    expect(node.stats()['alarms']).toBe(0)
    expect(conditionsOn({ node })).toEqual(['note unheard server1'])
  })
})

describe('invariant 21: the alarm for a dead server', () => {
  test('lasts for more than a day, and clears when the server returns', async () => {
    const { cluster, a, b, dead, calls } = await startWithDeadServer()
    for (const { name } of [a, b]) cluster.hub.pause(name)
    await cluster.pass(25 * 3_600_000)
    for (const { name } of [a, b]) cluster.hub.resume(name)
    await cluster.pass(5000)
    expect(a.node.members()).toHaveLength(2)
    expect(conditionsOn(a)).toEqual(['alarm server-dead server3'])

    await dead.start()
    await cluster.pass(3000)
    expect(calls).toEqual(['server-dead begun server3', 'server-dead over server3'])
  })

  test('clears if the server returned while this node was down', async () => {
    const { cluster, a, dead, calls, watch } = await startWithDeadServer()
    await a.stop()
    await dead.start()
    await a.start({}, watch)
    await cluster.pass(15_000)
    expect(calls).toEqual(['server-dead begun server3', 'server-dead over server3'])
  })

  test.for([false, true])(
    'clears with a member event when the server is forgotten (restarts: %s)',
    async (restarts) => {
      const { cluster, a, b, calls, watch } = await startWithDeadServer()
      for (const server of restarts ? [a, b] : []) {
        await server.stop({ returnMs: 5000 })
        await server.start({}, server === a ? watch : undefined)
        await cluster.pass(2000)
      }
      expect(conditionsOn(a)).toEqual(['alarm server-dead server3'])

      const events: MemberEvent[] = []
      for (const { node } of [a, b]) {
        node.addEventListener('member', ({ detail }) => events.push(detail))
      }
      await b.node.forget('server3')
      await cluster.pass(3000)
      const event = { name: 'server3', from: 'dead', to: 'left' }
      expect(events).toMatchObject([event, event])
      expect(calls.at(-1)).toBe('server-dead over server3')
    },
  )
})

describe('the alarm of an isolated server', () => {
  test('is not over after a restart while the name of its peer is being looked up', async (t) => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [branch, office] = await addServers(cluster, 2, { mdns: false, peers: ['10.0.0.2:4001'] })
    await cluster.pass(5000)
    await branch.stop()
    office.kill({ power: true })

    // Two silent name servers take this long to time out.
    const lookUp = vi.spyOn(VirtualNetwork.prototype, 'lookUp').mockImplementation(async () => {
      await sleep(cluster.clock, 20_000)
      throw new Error('the name servers are silent')
    })
    t.onTestFinished(() => lookUp.mockRestore())
    Object.assign(branch.options, { peers: ['office.example'] })
    const { calls, watch } = createAlarmRecorder()
    for (let starts = 0; starts < 2; starts += 1) {
      await branch.start({ waitForJoin: false }, watch)
      await cluster.pass(40_000)
      await branch.stop({ returnMs: 5000 })
    }

    expect(calls.filter((call) => call.startsWith('alone'))).toEqual(
      Array(2).fill('alone begun server1'),
    )
  })
})

describe('the alarm for a firewall', () => {
  test('is not delayed after a restart if load had made the other server look far', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [a, b] = await addServers(cluster, 2)
    const handlers = b.network.handlers!
    b.network.handlers = {
      ...handlers,
      onGreeting: (peer, isAck) => handlers.onGreeting(peer, isAck, 600),
    }
    await cluster.waitFor(() => b.node.members().some(({ distance }) => distance === 'far'), 20_000)
    await cluster.pass(2000)

    cluster.hub.firewall(a.name, b.name)
    cluster.hub.firewall(b.name, a.name)
    await cluster.letRun(b.stop({ returnMs: 60_000 }))
    await b.start()
    await cluster.pass(8000)

    expect(b.node.conditions().map(({ message }) => message)).toContain(
      'This server is isolated. 10.0.0.1:4001 was discovered but cannot be reached.',
    )
  })

  /** Returns the successive alarms of a lone node that discovers a server whose handshakes fail. */
  async function watchFailingHandshakes(timing: { handshakeMs: number; diagnosisMs?: number }) {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [{ node, network }] = await addServers(cluster, 1)
    await cluster.pass(10_000)
    const handlers = network.handlers!
    const diagnose = async (delayMs: number): Promise<void> => {
      await sleep(cluster.clock, delayMs)
      handlers.onObstacle({ kind: 'cluster-key', host: '10.0.0.2' })
    }
    network.isListening = async () => true
    network.dial = async (_addresses, _peer, _responseMs, onResponse) => {
      onResponse!()
      await sleep(cluster.clock, timing.handshakeMs)
      if (timing.diagnosisMs !== undefined) void diagnose(timing.diagnosisMs)
      return undefined
    }

    const alarms: (string | undefined)[] = []
    for (let elapsedMs = 0; elapsedMs < 100_000; elapsedMs += 250) {
      handlers.onDiscover('peer-2', ['/ip4/10.0.0.2/tcp/4001'])
      await cluster.pass(250)
      const alarm = node.conditions().find(({ kind }) => kind === 'alone')?.message
      if (alarm !== alarms.at(-1)) alarms.push(alarm)
    }
    return alarms
  }

  test('is not raised while the failure of a slow handshake is being diagnosed', async () => {
    expect(await watchFailingHandshakes({ handshakeMs: 2000, diagnosisMs: 2750 })).toEqual([
      expect.stringContaining('10.0.0.2 has a different cluster key'),
    ])
  })

  test('stays raised if the firewall lets connections open and drops their data', async () => {
    expect(await watchFailingHandshakes({ handshakeMs: 40_000 })).toEqual([
      expect.stringContaining('was discovered but cannot be reached'),
    ])
  })
})

describe('invariant 20: there is no alarm', () => {
  test('for a clone that has been given its own entity ID', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [original, clone] = await cluster.add(2, { entityId: entityIdOf(1) })
    clone.node.standBy(true)
    await cluster.pass(5000)

    await clone.stop({ returnMs: 5000 })
    await clone.start({ entityId: entityIdOf(2) })
    await cluster.pass(10_000)
    expect([original, clone].flatMap(conditionsOn)).toEqual([])
  })

  test('for a pattern that is listed twice in latestDevices', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    await cluster.add(1, { latestDevices: ['Custom:night*'] })
    await cluster.add(1, { latestDevices: ['Custom:night*', 'Custom:night*'] })
    await cluster.pass(3000)
    expect(cluster.servers.flatMap(conditionsOn)).toEqual([])
  })
})

describe('the log', () => {
  test('says "joined the cluster" only when the node has met another one', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const lines: string[] = []
    await cluster.add(1, { log: { ...silentLog, info: (line) => void lines.push(line) } })
    await cluster.pass(10_000)
    expect(lines.join()).not.toContain('joined')

    await cluster.add(1)
    await cluster.pass(1000)
    expect(lines.join()).toContain('server1 joined the cluster')
  })
})

describe('a server and a standby pair, with their bridges', () => {
  async function startSites() {
    const cluster = new FaithfulCluster({ seed: 1 })
    await cluster.add(1)
    await cluster.add(2, { entityId: entityIdOf(2) })
    for (const server of cluster.servers) await server.stop()

    const { calls, watch } = createAlarmRecorder()
    const start = async (site: VirtualSite): Promise<void> => {
      await site.startNode(watch)
      const { node, bridge } = site
      Object.assign(node.internals.monitorPlugins.kinds, pbxConditionKinds)
      node.internals.monitorPlugins.rules.add(() => findRemoteAsteriskProblems(node))
      await cluster.pass(500)
      node.introduce(() => bridge!.memberMetadata())
    }
    const [single, active, standby] = cluster.servers.map((server) => new VirtualSite(server))
    for (const site of [single!, active!]) await site.asterisk.start()
    for (const site of [single!, active!, standby!]) await start(site)
    await cluster.pass(100_000)
    return { cluster, single: single!, active: active!, standby: standby!, start, calls }
  }

  test('raise no alarm during planned restarts or a reboot', async () => {
    const { cluster, single, active, standby, start, calls } = await startSites()
    for (const site of [single, active, standby]) {
      await site.stopNode({ returns: true })
      await cluster.pass(2000)
      await start(site)
      await cluster.pass(10_000)
    }

    single.asterisk.kill()
    await single.stopNode()
    await start(single)
    await cluster.pass(60_000)
    expect(conditionsOn(active)).toEqual(['note remote-asterisk server1'])
    await single.asterisk.start()
    await cluster.pass(60_000)
    expect(calls).toEqual([])
  })

  test('keep the alarm of a stopped Asterisk while its node restarts', async () => {
    const { cluster, single, start, calls } = await startSites()
    single.asterisk.kill()
    await cluster.pass(10_000)
    expect(calls.splice(0).join()).toContain('remote-asterisk')

    await single.stopNode({ returns: true })
    await start(single)
    await cluster.pass(20_000)
    expect(calls.join()).not.toContain('remote-asterisk')
  })

  test.each(['returns', 'is forgotten'])(
    'keep the alarm of a stopped Asterisk whose node stops too, until the server %s',
    async (end) => {
      const { cluster, single, active, start, calls } = await startSites()
      single.asterisk.kill()
      await cluster.pass(10_000)
      calls.length = 0
      await single.stopNode()
      await cluster.pass(60_000)
      expect(calls.join()).not.toContain('remote-asterisk')

      if (end === 'returns') {
        await single.asterisk.start()
        await start(single)
      } else {
        await cluster.letRun(active.node.forget(single.server.name))
      }
      await cluster.pass(10_000)
      expect(conditionsOn(active)).toEqual([])
    },
  )

  test.each([
    ['reports nothing', 170_000, ({ asterisk }: VirtualSite) => asterisk.withdrawPublications()],
    ['refuses its node', 10_000, ({ asterisk }: VirtualSite) => (asterisk.status = 489)],
  ])('all report an Asterisk that %s, until it is repaired', async (_name, withinMs, damage) => {
    const { cluster, single, active, standby } = await startSites()
    damage(active)
    await cluster.pass(withinMs)
    for (const site of [single, standby]) {
      expect(conditionsOn(site)).toEqual(['alarm remote-asterisk server2'])
    }

    active.asterisk.kill()
    active.asterisk.status = undefined
    await active.asterisk.start()
    await cluster.pass(10_000)
    expect([single, active, standby].flatMap(conditionsOn)).toEqual([])
  })

  test('report a stopped Asterisk until its partner takes over', async () => {
    const { cluster, single, active, standby } = await startSites()
    active.asterisk.kill()
    await cluster.pass(10_000)
    expect(conditionsOn(single)).toContain('alarm remote-asterisk server2')

    await standby.asterisk.start()
    await cluster.pass(10_000)
    expect([single, active, standby].flatMap(conditionsOn)).toEqual([])
  })
})

describe('the condition many-writers', () => {
  test('names the channel once very many processes have written to it', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [server] = await cluster.add(1, { channels: ['shared_db'] })
    const findCondition = () => server.node.conditions().find(({ kind }) => kind === 'many-writers')
    expect(findCondition()).toBeUndefined()

    await server.stop()
    for (let script = 0; script <= 50_000; script += 1) {
      server.disk.set(`retired/shared_db/script${script}/1`, [`script${script}`, 1, 1])
    }
    await server.start()

    expect(findCondition()).toMatchObject({
      severity: 'maintenance',
      message: expect.stringMatching(/written to shared_db.* A script/),
    })
  })
})
