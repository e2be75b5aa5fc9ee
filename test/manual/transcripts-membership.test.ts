/**
 * Checks that the transcripts of failure detection and of the election show what nodes do.
 * `npm run manual` records them again.
 */
import { describe, expect, test, vi } from 'vitest'
import type { NodeOptions } from '../../src/pbx/node.ts'
import type { DeviceState } from '../../src/pbx/states/device-state.ts'
import { entityIdOf, VirtualServer } from '../../src/testing/virtual-cluster.ts'
import { Timeline, type Focus } from '../support/timeline.ts'
import { expectTranscript } from '../support/transcript.ts'
import { FaithfulCluster } from '../support/virtual-cluster.ts'

/**
 * When the steps before a transcript happen. The odd values keep the pings and heartbeats of the
 * servers apart, and away from the times at which a few milliseconds would change a rounded time.
 */
const setupMs = { betweenStarts: 5100, afterStarts: 7070, betweenHeartbeats: 300, lastPause: 75 }

/** How long a scenario goes on after its last step, to record anything that follows unexpectedly. */
const settleMs = 5000

const device = 'PJSIP/alice'

interface StartState {
  readonly isStandby?: boolean
  /** The state of `device` that the node publishes from its start. */
  readonly state?: DeviceState
}

class Scenario {
  readonly cluster = new FaithfulCluster({ seed: 1 })
  readonly hub = this.cluster.hub
  readonly timeline = new Timeline(this.cluster)

  constructor() {
    // Give every packet the same delay, so that one more message cannot reorder the others.
    vi.spyOn(this.hub, 'random').mockReturnValue(0.5)
  }

  async addServer(startState: StartState = {}, options: NodeOptions = {}): Promise<VirtualServer> {
    const { cluster } = this
    const number = cluster.servers.length + 1
    const server = new VirtualServer(cluster, `pbx${number}`, {
      entityId: entityIdOf(number),
      channels: ['device_state'],
      ...options,
    })
    cluster.servers.push(server)
    await this.start(server, startState)
    await cluster.pass(number * setupMs.betweenStarts - cluster.clock.now())
    return server
  }

  start(server: VirtualServer, { isStandby = false, state }: StartState = {}): Promise<void> {
    const prepare = async (): Promise<void> => {
      if (state !== undefined) await server.node.set('device_state', device, state)
    }
    return server.start({ prepare }, (node) => {
      node.standBy(isStandby)
      this.timeline.watchDevice(node, device)
    })
  }

  /** Prevents a direct connection between two servers. */
  separate(a: string, b: string): void {
    this.hub.firewall(a, b)
    this.hub.firewall(b, a)
  }

  /**
   * Begins the transcript. Every message restarts its author's heartbeat timer, so each server first
   * sends one at a fixed time, the last server first. Otherwise any change to the messages of a
   * starting node would shift the heartbeats, and with them the times in every transcript.
   */
  async begin(title: string, focus: Focus): Promise<void> {
    const { cluster } = this
    await cluster.pass(setupMs.afterStarts)
    for (const { node } of cluster.servers.toReversed()) {
      await cluster.pass(setupMs.betweenHeartbeats)
      await node.set('device_state', 'Custom:unwatched', 'INUSE')
    }
    await cluster.pass(setupMs.lastPause)
    this.timeline.begin(title, focus)
  }

  /** Lets time pass until an event has happened, so that the next comment follows that event. */
  async until(event: string): Promise<void> {
    const elapsedMs = await this.cluster.until(() => this.timeline.hasHappened(event), 60_000, 0.5)
    expect(elapsedMs, `"${event}" did not happen:\n${this.timeline.format()}`).toBeDefined()
  }

  /** Lets time pass until the transcript's clock shows `seconds`. */
  passUntil(seconds: number): Promise<void> {
    return this.cluster.pass(seconds * 1000 - this.timeline.elapsedMs)
  }

  async expectFile(folder: 'liveness' | 'election', name: string): Promise<void> {
    await this.cluster.pass(settleMs)
    const path = `src/engine/membership/${folder}/transcripts/${name}`
    await expectTranscript(this.timeline.format(), path)
  }
}

/** Starts pbx1, pbx2 and pbx3 on one LAN. pbx3 publishes a device state. */
async function startLan(): Promise<{ scenario: Scenario; pbx3: VirtualServer }> {
  const scenario = new Scenario()
  await scenario.addServer()
  await scenario.addServer()
  const pbx3 = await scenario.addServer({ state: 'INUSE' })
  return { scenario, pbx3 }
}

describe('the transcript of failure detection is up to date', () => {
  test('for a crash', async () => {
    const { scenario, pbx3 } = await startLan()
    const { timeline } = scenario

    await scenario.begin('A second node confirms a crash', { observers: ['pbx1', 'pbx2'] })
    timeline.comment(
      'pbx1, pbx2 and pbx3 share a LAN, and pbx3 publishes PJSIP/alice. When its process is killed,',
      'its host closes its connections. That alone makes it only a suspect (row 4).',
    )
    timeline.action('pbx3', 'is killed')
    pbx3.kill()
    await scenario.until('pbx2 accuses pbx3')

    timeline.comment(
      'Each node tries the port of pbx3. A refusal could come from a firewall, but each node also has the',
      "other's accusation. Together they prove a crash, so neither node waits for a timeout (row 2).",
    )
    await scenario.until('pbx1 considers pbx3 dead (crashed)')
    await scenario.expectFile('liveness', 'crash.txt')
  })

  test('for a power loss', async () => {
    const { scenario, pbx3 } = await startLan()
    const { timeline } = scenario

    await scenario.begin('A server loses power', { observers: ['pbx1', 'pbx2'] })
    timeline.comment(
      'pbx1, pbx2 and pbx3 share a LAN, and pbx3 publishes PJSIP/alice. A host without power closes no',
      'connection, so only the pings on the ring reveal the failure.',
    )
    timeline.action('pbx3', 'loses power')
    pbx3.kill({ power: true })
    await scenario.passUntil(0.7)

    timeline.comment(
      'A ping may take 0.8 s. After that pbx3 is a suspect, whose states are still shown (row 4).',
    )
    await scenario.passUntil(2)

    timeline.comment(
      'pbx3 has 1.65 s to refute the accusations. Each node then reaches its own verdict (row 8).',
    )
    await scenario.until('pbx1 considers pbx3 dead (silent)')
    await scenario.expectFile('liveness', 'power-loss.txt')
  })

  test('for a false suspicion', async () => {
    const { scenario } = await startLan()
    const { timeline, hub } = scenario

    await scenario.begin('A false suspicion is refuted', { observers: ['pbx1', 'pbx2', 'pbx3'] })
    timeline.comment(
      'pbx1, pbx2 and pbx3 share a LAN. All three are healthy, but a ping is lost. The accusation reaches',
      'pbx2, which suspects pbx1 too, although its own connection to pbx1 works (row 4).',
    )
    timeline.action('network', 'drops the packets between pbx1 and pbx3')
    hub.cut('pbx1', 'pbx3')
    await scenario.until('pbx2 considers pbx1 suspect')

    timeline.comment(
      'pbx2 forwards the accusation, so pbx1 learns of it, and sends a new heartbeat at once. pbx2 forwards',
      'that too. The refutation thus reaches pbx3 although the direct path is still broken (row 3).',
    )
    await scenario.until('pbx3 considers pbx1 alive')
    await scenario.passUntil(1)

    timeline.comment('A suspect keeps its states, so no lamp has changed.')
    timeline.action('network', 'works again')
    hub.heal()
    await scenario.expectFile('liveness', 'false-suspicion.txt')
  })

  test('for a planned restart', async () => {
    const { scenario, pbx3 } = await startLan()
    const { timeline } = scenario

    await scenario.begin('A planned restart succeeds, and another fails', {
      observers: ['pbx1'],
      hasElection: true,
    })
    timeline.comment(
      'pbx1, pbx2 and pbx3 share a LAN, and pbx3 publishes PJSIP/alice. Its goodbye announces a restart,',
      'so the closed port is no sign of a crash, and no node accuses it. Its state stays (row 1).',
    )
    await pbx3.stop({ returnMs: 15_000 })
    await scenario.passUntil(5)

    timeline.comment(
      'The next incarnation, pbx3#2, starts with the same state. Its feed replaces the old one in a',
      'single step, so no lamp changes.',
    )
    timeline.action('pbx3', 'starts')
    await scenario.start(pbx3, { state: 'INUSE' })
    await scenario.passUntil(10)

    timeline.comment('The second restart begins in the same way.')
    await pbx3.stop({ returnMs: 15_000 })
    await scenario.passUntil(11)

    timeline.comment(
      'This time the node does not start. It is dead when its 15 s are over (row 1).',
    )
    await scenario.until('pbx1 considers pbx3#2 dead (did-not-return)')
    await scenario.expectFile('liveness', 'planned-restart.txt')
  })

  test('for a stall', async () => {
    const scenario = new Scenario()
    const { timeline, hub } = scenario
    await scenario.addServer({ state: 'INUSE' })
    await scenario.addServer()

    await scenario.begin('A process stalls', { observers: ['pbx1', 'pbx2'], leaderAmong: 1 })
    timeline.comment(
      'pbx1 is the leader, and publishes PJSIP/alice. A stall of 2 s ends in time for a refutation.',
    )
    timeline.action('pbx1', 'is frozen')
    hub.pause('pbx1')
    await scenario.passUntil(2)
    timeline.action('pbx1', 'continues')
    hub.resume('pbx1')
    await scenario.passUntil(10)

    timeline.comment('To pbx2, a longer stall looks like a power loss.')
    timeline.action('pbx1', 'is frozen')
    hub.pause('pbx1')
    await scenario.passUntil(16)

    timeline.comment(
      "pbx1 has heard nothing for 6 s. But its detector's clock stood still, so it does not declare pbx2",
      'dead, and suspects it only for the closed connection. pbx2 may have done the work of the leader',
      'meanwhile, so pbx1 names no leader until it has synced with pbx2.',
    )
    timeline.action('pbx1', 'continues')
    hub.resume('pbx1')
    await scenario.until('pbx1 names pbx1')
    await scenario.expectFile('liveness', 'stall.txt')
  })

  test('for a relay that restarts', async () => {
    const scenario = new Scenario()
    const { timeline } = scenario
    scenario.separate('pbx1', 'pbx3')
    await scenario.addServer()
    const pbx2 = await scenario.addServer()
    await scenario.addServer({ state: 'INUSE' })

    await scenario.begin('The relay of a member restarts', { observers: ['pbx1'] })
    timeline.comment(
      'A firewall separates pbx1 from pbx3, which publishes PJSIP/alice. pbx2 is their relay.',
      '',
      '  pbx1 --- pbx2 --- pbx3',
    )
    await pbx2.stop({ returnMs: 15_000 })
    await scenario.passUntil(1)

    timeline.comment(
      'Without the relay, the heartbeats of pbx3 stop. 2.5 s after the last one, pbx3 is a suspect (row 4).',
    )
    await scenario.until('pbx1 considers pbx3 suspect (may-refute)')

    timeline.comment(
      'pbx3 would now be dead. But the restart explains its silence, so pbx1 waits for the relay (row 5).',
    )
    await scenario.until('pbx1 considers pbx3 suspect (relay-restarts)')
    await scenario.passUntil(8)

    timeline.comment(
      "The relay's next incarnation, pbx2#2, brings a new heartbeat of pbx3 (row 3). No lamp has changed.",
      'The first handshake of a process is slow, so pbx2#2 looks far until it has answered a ping. For that',
      'moment, pbx3 gets the longer WAN timeout too, so it still has time to refute (row 4). When the ping',
      'is answered, row 5 applies again until the heartbeat of pbx3 arrives.',
    )
    timeline.action('pbx2', 'starts')
    await scenario.start(pbx2)
    await scenario.until('pbx1 considers pbx3 alive')
    await scenario.expectFile('liveness', 'relay-restart.txt')
  })

  test('for a WAN outage', async () => {
    const scenario = new Scenario()
    const { timeline, hub } = scenario
    const wanLink = hub.line(['pbx2'], { roundTripMs: 40, nat: true })
    await scenario.addServer()
    await scenario.addServer({ state: 'INUSE' }, { peers: ['pbx1'] })

    await scenario.begin('No lamp shows a WAN outage of 10 seconds', {
      observers: ['pbx1', 'pbx2'],
    })
    timeline.comment(
      'pbx2 publishes PJSIP/alice at a branch. The nodes are far from each other, with a timeout of 15 s.',
    )
    timeline.action('network', 'the WAN link fails')
    wanLink.isOut = true
    await scenario.passUntil(5)

    timeline.comment(
      'A far member is a suspect after half of its timeout (row 4). The accusations reach nobody.',
    )
    await scenario.passUntil(10)

    timeline.comment(
      'TCP would take seconds to retransmit, so pbx2 replaces the silent connection as soon as pbx1',
      'answers. Across a WAN link, even the bytes of the handshake are evidence (row 3).',
      'Neither node was dead at any time, so pbx1 has shown PJSIP/alice throughout.',
    )
    timeline.action('network', 'the WAN link works again')
    wanLink.isOut = false
    await scenario.until('pbx1 considers pbx2 alive')
    await scenario.expectFile('liveness', 'wan-outage.txt')
  })

  test('for a WAN outage beyond the relay', async () => {
    const scenario = new Scenario()
    const { timeline, hub } = scenario
    const wanLink = hub.line(['pbx3', 'pbx4'], { roundTripMs: 40, nat: true })
    scenario.separate('pbx1', 'pbx3')
    scenario.separate('pbx1', 'pbx4')
    scenario.separate('pbx2', 'pbx4')
    await scenario.addServer()
    await scenario.addServer()
    await scenario.addServer({}, { peers: ['pbx2'] })
    await scenario.addServer({ state: 'INUSE' })

    await scenario.begin('A WAN link fails beyond the relay', { observers: ['pbx1'] })
    timeline.comment(
      'Firewalls leave only this chain of connections. pbx4 publishes PJSIP/alice.',
      '',
      '  pbx1 --- pbx2 ~~~ WAN link ~~~ pbx3 --- pbx4',
    )
    timeline.action('network', 'the WAN link fails')
    wanLink.isOut = true
    await scenario.passUntil(5)

    timeline.comment(
      'pbx2 accuses pbx3. Nobody accuses pbx4, whose connection works, but pbx1 misses its heartbeats.',
    )
    await scenario.passUntil(13)

    timeline.comment(
      'The last heartbeat of pbx4 is older than that of pbx3, so its timeout of 15 s ends first. pbx1 asks',
      'its relay for a newer heartbeat (row 6). pbx2 has none, but the accusation of pbx3 points to an',
      'outage that would silence pbx4 too. So pbx1 keeps pbx4 for a little longer (row 7).',
    )
    await scenario.until('pbx1 considers pbx4 suspect (outage-beyond-relay)')

    timeline.comment(
      'The link stays down. The relay has no newer heartbeat of pbx3 either (row 6), so pbx3 is dead',
      '(row 8). That ends the wait for pbx4 too.',
    )
    await scenario.until('pbx1 considers pbx4 dead')
    await scenario.expectFile('liveness', 'outage-beyond-relay.txt')
  })
})

describe('the transcript of the election is up to date', () => {
  test('for a standby that takes over', async () => {
    const scenario = new Scenario()
    const { timeline, hub } = scenario
    hub.line(['pbx3'], { roundTripMs: 40, nat: true })
    const pbx1 = await scenario.addServer({ isStandby: true, state: 'NOT_INUSE' })
    const pbx2 = await scenario.addServer({ state: 'INUSE' }, { entityId: entityIdOf(1) })
    await scenario.addServer({}, { peers: ['pbx1', 'pbx2'] })

    await scenario.begin('A standby takes over', { observers: ['pbx3'], hasElection: true })
    timeline.comment(
      'pbx1 and pbx2 are a pair, and pbx3 is at another site. pbx2 is active, and publishes',
      'PJSIP/alice = "INUSE". The standby pbx1 started earlier, and publishes "NOT_INUSE".',
    )
    timeline.action('pbx2', 'loses power')
    pbx2.kill({ power: true })
    await scenario.passUntil(1.5)

    timeline.comment(
      'pbx1 takes over. For pbx3, the suspect pbx2 is still live, and wins because it started later (row 6).',
    )
    timeline.action('pbx1', 'stops standing by')
    pbx1.node.standBy(false)
    await scenario.passUntil(1.6)

    timeline.comment(
      'On pbx3, the last message of pbx1 is now over 2.5 heartbeats newer than that of pbx2. So pbx2 lags (row 4).',
    )
    await scenario.until('pbx3 elects pbx1')

    timeline.comment(
      'Without row 4, pbx3 would have shown the old state until the WAN timeout of pbx2 (row 1).',
    )
    await scenario.passUntil(20)

    timeline.comment(
      'The next incarnation, pbx2#2, has started last. But it is a standby, so pbx1 stays active (row 5).',
    )
    timeline.action('pbx2', 'starts as the standby')
    await scenario.start(pbx2, { isStandby: true, state: 'UNAVAILABLE' })
    await scenario.until('pbx3 considers pbx2#2 alive')
    await scenario.expectFile('election', 'standby.txt')
  })

  test('for a leader that is cut off', async () => {
    const scenario = new Scenario()
    const { timeline, hub } = scenario
    for (let count = 0; count < 3; count += 1) await scenario.addServer()

    await scenario.begin('A leader with a quorum is cut off, and returns', {
      observers: ['pbx1', 'pbx2'],
      leaderAmong: 3,
    })
    timeline.comment(
      'Three servers share a LAN, and ask for the leader with { servers: 3 }. pbx1 started first, and leads.',
    )
    timeline.action('network', 'cuts pbx1 off')
    hub.partition(['pbx1'])
    await scenario.passUntil(0.7)

    timeline.comment(
      'Only alive servers vote. As soon as pbx1 suspects both others, it has no majority, and steps down.',
    )
    await scenario.until('pbx1 names no leader')
    await scenario.passUntil(2)

    timeline.comment(
      'pbx2 and pbx3 are a majority, but a suspect can still lead. They choose pbx2 only when pbx1 is dead,',
      'by which time pbx1 has stepped down.',
    )
    await scenario.until('pbx2 names pbx2')
    await scenario.passUntil(10)

    timeline.comment(
      'pbx1 is still the server that started first, so it leads again once it is part of a majority.',
    )
    timeline.action('network', 'works again')
    hub.heal()
    await scenario.until('pbx2 names pbx1')
    await scenario.expectFile('election', 'leader.txt')
  })
})
