/**
 * Short, scripted histories for situations that random histories reach only once in hundreds of
 * seeds. The seed varies the timing. `npm run simulate -- --scenes` runs all of them for each seed.
 */
import assert from 'node:assert/strict'
import { entityIdOf, type VirtualCluster, type VirtualServer } from 'lampfield/testing'
import { takeMemorySnapshot } from '../../support/memory-snapshot.ts'
import { FaithfulCluster } from '../../support/virtual-cluster.ts'

const db = 'shared_db'

const scenarios = [
  copiedDisk,
  silentAfterCheck,
  longStall,
  stallDuringSuspicion,
  repeatedOutages,
  closedSlowLink,
  replacedSlowIncarnation,
  restoredMemory,
  deletionsDuringOutage,
]

/** Runs all scenarios for a seed, and throws if one violates invariant 1, 5, 9, 10, 12 or 13. */
export async function simulateRareScenarios(seed: number): Promise<void> {
  for (const scenario of scenarios) {
    const cluster = new FaithfulCluster({ seed })
    await scenario(cluster)
  }
}

/**
 * Two servers start from copies of one disk, so they have the same entity ID and incarnation
 * number.
 */
async function copiedDisk(cluster: VirtualCluster): Promise<void> {
  const servers = await cluster.add(2, { entityId: entityIdOf(1) })
  for (const server of servers) await server.stop()
  for (const [index, server] of servers.entries()) {
    server.disk.set('incarnation', Date.UTC(2100, 0))
    await server.start()
    await server.node.set('device_state', 'lamp', index === 0 ? 'INUSE' : 'RINGING')
  }

  await cluster.pass(5000)
  const shown = servers.map(({ node }) => node.get('device_state', 'lamp'))
  assert.ok(shown[0] === shown[1], `invariant 1: twins show ${shown.join()}`)
}

/**
 * A server loses power just after its `check()` has left each peer with a different last heartbeat.
 */
async function silentAfterCheck(cluster: VirtualCluster): Promise<void> {
  const [silent, ...viewers] = await publishLamps(cluster.add(8))
  await cluster.pass(3000 + 1000 * cluster.random())
  void silent!.node.check()
  await cluster.pass(50)
  await expectDropped(silent!, viewers, 3000)
}

/** A node is suspended for long enough that its peer closes the connection. */
async function longStall(cluster: VirtualCluster): Promise<void> {
  const [stalling] = await publishLamps(cluster.add(2))
  await cluster.pass(3000 + 1000 * cluster.random())
  await expectNoLoss(9, [stalling!], () => suspend(stalling!, 10_000 * cluster.random()))
}

/**
 * A node is suspended just before it would declare its peer dead, and the partition heals
 * meanwhile.
 */
async function stallDuringSuspicion(cluster: VirtualCluster): Promise<void> {
  const [stalling, other] = await publishLamps(cluster.add(2))
  await cluster.pass(3000)
  // Add packet loss, so that reconnecting can take a while.
  cluster.hub.loss = 0.02
  cluster.hub.partition([stalling!.name])
  stalling!.network.disconnect(other!.node.peer)
  await cluster.pass(1400 + 200 * cluster.random())

  await expectNoLoss(9, [stalling!], async () => {
    cluster.clock.after(1000, () => cluster.hub.heal())
    await suspend(stalling!, 1000 + 3000 * cluster.random())
  })
}

/**
 * A branch has repeated WAN outages, while one of its servers reaches the head office only through
 * the other.
 */
async function repeatedOutages(cluster: VirtualCluster): Promise<void> {
  await publishLamps(cluster.add(1))
  const wanLink = cluster.hub.line(['server2', 'server3'], {
    // On the slower link, a silent connection is left to TCP, and recovers only just in time.
    roundTripMs: cluster.random() < 0.5 ? 100 : 150,
    kbitPerSecond: 1000,
    nat: true,
  })
  cluster.hub.cut('server1', 'server3')
  await publishLamps(cluster.add(2, { peers: ['server1'] }))
  await addBranch(cluster)
  await cluster.pass(12_000)

  await expectNoLoss(10, cluster.servers, async () => {
    for (let round = 0; round < 4; round += 1) {
      wanLink.isOut = true
      await cluster.pass(10_000)
      wanLink.isOut = false
      await cluster.pass(12_000 + 1000 * cluster.random())
    }
  })
}

/**
 * A connection was slow when it closed, and its server has been relayed since. The old round-trip
 * time must not delay the detection of another server's failure.
 */
async function closedSlowLink(cluster: VirtualCluster): Promise<void> {
  const [, office] = await publishLamps(cluster.add(2))
  const { slow, victim, viewer } = await addSlowAndQuickBranches(cluster)

  cluster.hub.cut(office!.name, slow.server.name)
  slow.line.delayMs = 0
  await cluster.pass(90_000)
  await expectDropped(victim, [viewer], 20_000)
}

/**
 * A slow link recovers, but its server loses power before reporting that, and then restarts. The
 * old incarnation's round-trip time must not delay the detection of another server's failure.
 */
async function replacedSlowIncarnation(cluster: VirtualCluster): Promise<void> {
  const [office] = await publishLamps(cluster.add(1))
  const { slow, victim, viewer } = await addSlowAndQuickBranches(cluster)

  slow.line.delayMs = 0
  await cluster.waitFor(() => office!.node.members()[1]!.silenceMaxMs === 15_000, 60_000)
  slow.server.kill({ power: true })
  await slow.server.start()
  await cluster.pass(1000 * cluster.random())
  await expectDropped(victim, [viewer], 45_000)
}

/**
 * A machine writes, is restored from a snapshot with its memory, and writes again before it has
 * reconnected. Its clock is corrected at a random step. Another server then overwrites one key.
 */
async function restoredMemory(cluster: VirtualCluster): Promise<void> {
  const [machine, other] = await cluster.add(3, { channels: [db] })
  const restore = await takeMemorySnapshot(machine)
  const expected = new Map([['snapshot/taken', 'yes']])
  const write = async ({ node }: VirtualServer, family: string): Promise<void> => {
    const key = `${family}/${Math.floor(3 * cluster.random())}`
    const value = String(cluster.random())
    expected.set(key, value)
    await node.set(db, key, value)
  }

  for (let step = 0; step < 5; step += 1) await write(machine, 'before')
  await cluster.pass(20_000)
  await restore()
  for (let step = 0; step < 5; step += 1) {
    if (cluster.random() < 0.2) machine.clockOffsetMs = 0
    await write(machine, 'after')
    await cluster.pass(200 * cluster.random())
  }
  machine.clockOffsetMs = 0
  cluster.hub.heal()
  await cluster.pass(15_000)
  await write(other, cluster.random() < 0.5 ? 'before' : 'after')
  await cluster.pass(15_000)

  for (const { node, name } of cluster.servers) {
    assert.deepEqual(new Map(node.snapshot(db)), expected, `invariant 13: ${name} has lost a value`)
  }
}

/**
 * A server writes a key while it is cut off. The others delete the key later, and then more keys
 * than they usually remember, while they restart or get company.
 */
async function deletionsDuringOutage(cluster: VirtualCluster): Promise<void> {
  const options = { channels: [db], deletionsMax: 5 }
  const [branch, office, second] = await cluster.add(3, options)
  await cluster.pass(5000 + 1000 * cluster.random())
  cluster.hub.partition([branch.name])
  await branch.node.set(db, 'desk/1', 'older')
  await cluster.pass(3000 + 5000 * cluster.random())
  await office.node.unset(db, 'desk/1')

  for (let round = 0; round < 4; round += 1) {
    await cluster.pass(3000 * cluster.random())
    for (let number = 0; number < 5; number += 1) await office.node.unset(db, `r${round}/${number}`)

    const event = cluster.random()
    if (event < 0.25) await cluster.add(1, options)
    else if (event < 0.5) {
      second.kill()
      if (event < 0.35) second.disk.clear()
      await second.start()
    }
  }
  await cluster.pass(8000)
  cluster.hub.heal()
  await cluster.pass(15_000)

  for (const { node, name } of cluster.servers) {
    assert.ok(node.get(db, 'desk/1') === undefined, `invariant 12: ${name} shows a deleted value`)
  }
}

async function publishLamps(starting: Promise<VirtualServer[]>): Promise<VirtualServer[]> {
  const servers = await starting
  for (const { node, name } of servers) await node.set('device_state', name, 'INUSE')
  return servers
}

/**
 * Adds a one-server branch behind NAT, so that branches reach each other only through the head
 * office.
 */
async function addBranch(cluster: VirtualCluster) {
  const line = cluster.hub.line([`server${cluster.servers.length + 1}`], { nat: true })
  const [server] = await publishLamps(cluster.add(1, { peers: ['server1'] }))
  return { line, server: server! }
}

async function addSlowAndQuickBranches(cluster: VirtualCluster) {
  const slow = await addBranch(cluster)
  const { server: victim } = await addBranch(cluster)
  const { server: viewer } = await addBranch(cluster)
  await cluster.pass(10_000)
  slow.line.delayMs = 3500
  await cluster.pass(20_000)
  return { slow, victim, viewer }
}

async function suspend({ cluster, name }: VirtualServer, ms: number): Promise<void> {
  cluster.hub.pause(name)
  await cluster.pass(ms)
  cluster.hub.resume(name)
  await cluster.pass(5000)
}

async function expectNoLoss(
  invariant: number,
  viewers: readonly VirtualServer[],
  disturb: () => Promise<void>,
) {
  const losses: string[] = []
  for (const { node, name } of viewers) {
    node.addEventListener('change', ({ detail: { key, after } }) => {
      if (after === undefined) losses.push(`${name} lost the lamp of ${key}`)
    })
  }

  await disturb()
  assert.ok(losses.length === 0, `invariant ${invariant}: ${losses.join(', ')}`)
}

async function expectDropped(victim: VirtualServer, viewers: readonly VirtualServer[], ms: number) {
  const viewersShowingLamp = (): string[] =>
    viewers.filter(({ node }) => node.get('device_state', victim.name)).map(({ name }) => name)
  assert.equal(viewersShowingLamp().length, viewers.length)

  victim.kill({ power: true })
  const tookMs = await victim.cluster.until(() => viewersShowingLamp().length === 0, ms, 100)
  assert.ok(
    tookMs !== undefined,
    `invariant 5: ${viewersShowingLamp().join()} did not drop ${victim.name} in ${ms} ms`,
  )
}
