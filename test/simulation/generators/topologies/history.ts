/**
 * Generates random histories on random network topologies. Every tenth seed disables gossip
 * forwarding, so that syncs alone must converge. Run them with `npm run simulate -- --topologies`.
 */
import type { VirtualLine } from 'lampfield/testing'
import { every } from '../../../../src/engine/basics/clock.ts'
import { FarRelayLimit } from '../../oracle/far-relays.ts'
import { RandomHistory, type Violation } from '../random-history.ts'
import { hasDisk, type HistoryOptions } from '../settings.ts'
import { runFaults } from './faults.ts'
import type { Host } from './host.ts'
import { Past } from './past.ts'
import { Topology } from './topology.ts'

/**
 * The time allowed for the cluster to heal. It covers the longest failure timeout, the longest dial
 * backoff, and one failed handshake.
 */
const healTimeoutMs = 150_000

/**
 * The time in which a partition must heal, once it is the only fault. It allows for several WAN
 * links and relays in a row, which reconnect at the same time but pass the states on in turn.
 */
const quickHealMs = 5000

/** How long the cluster must stay correct before it counts as converged. */
const stablePeriodMs = 12_000

/**
 * Runs the topology history for a seed. Throws if it violates invariant 1, 5, 8, 10, 14, 15, 20,
 * 21 or 23.
 */
export async function simulateTopology(seed: number, options: HistoryOptions = {}): Promise<void> {
  const history = new TopologyHistory(seed, options)
  history.hub.isForwarding = seed % 10 !== 0
  await history.run()
}

class TopologyHistory extends RandomHistory {
  readonly #topology: Topology = new Topology(this)
  readonly #farRelayLimit = new FarRelayLimit(this.hub)
  readonly #past: Past = new Past(this, this.#topology, this.#farRelayLimit)

  async run(): Promise<void> {
    await this.#topology.generate()
    await this.#startAll()
    if (this.#topology.hosts.length <= 12) await this.#past.generate()
    await this.#slowDownDuringOutage()
    await runFaults(this, this.#topology)

    this.log('== quiet')
    await this.pass(3000 * this.random())
    await this.#expectNoFalseAgreement()
    await this.#converge()
    await this.#expectIdleSyncRate()
    await this.#expectQuickGossip()
    await this.#expectLampsThroughShortOutage()
    await this.#expectQuickHealing()
    await this.#clearThePast()
    await this.#expectAgreement()
    await this.#expectHealthUnderLoad()
    await this.#expectOneLeaderInSplitPair()

    const { hosts, leaves } = this.#topology
    const victim = this.pick(leaves)
    const stallingHost = this.pick(hosts)
    const restartingHost = leaves
      .filter(({ release, partner }) => release === undefined && partner === undefined)
      .find((host) => host !== victim && host !== stallingHost)
    await this.#expectDropAfterPowerFailure(victim, stallingHost, restartingHost)
    if (restartingHost !== undefined) await this.#expectCompleteJoin(restartingHost)
    await this.#expectAlarmUntilForgotten(victim, restartingHost)
  }

  /**
   * Starts all hosts in random order. Some WAN links stay down until after their hosts have
   * started.
   */
  async #startAll(): Promise<void> {
    const { hosts } = this.#topology
    const wanLinks = hosts.flatMap(({ wanLink }) => wanLink ?? [])
    for (const wanLink of wanLinks) wanLink.isOut = this.chance(0.3)

    for (const host of hosts.toSorted(() => this.random() - 0.5)) {
      await host.start()
      await this.pass(this.pick([0, 0, 300]) * this.random())
    }
    await this.pass(this.pick([1000, 8000]))

    for (const wanLink of wanLinks) wanLink.isOut = false
    await this.pass(this.pick([0, 5000, 15_000]))
  }

  async #slowDownDuringOutage(): Promise<void> {
    const { slowLink } = this.#topology
    if (slowLink === undefined) return

    this.log('== a link becomes slow during an outage')
    slowLink.isOut = true
    slowLink.delayMs = this.pick([0, 2000, 2000])
    await this.pass(5000)
    slowLink.isOut = false
  }

  // Convergence

  /**
   * Waits until device states, members and leaders have been correct for `stablePeriodMs`, without
   * any state being dropped.
   */
  async #converge(): Promise<void> {
    const stepMs = 1000
    const endAt = this.now + healTimeoutMs
    let convergedSince = this.now

    while (this.now < convergedSince + stablePeriodMs) {
      const lost = this.#drainLostLamps()
      const violation =
        this.#findWrongLamps() ?? this.#findWrongMembers() ?? this.#findWrongLeaders() ?? lost
      if (violation !== undefined) {
        if (this.now >= endAt) this.fail(violation.invariant, violation.problem)
        convergedSince = this.now + stepMs
      }
      await this.pass(stepMs)
    }
  }

  /**
   * Checks that idle nodes settle to about one sync every five heartbeats. This is skipped without
   * gossip forwarding, where extra syncs are needed to carry heartbeats.
   */
  async #expectIdleSyncRate(): Promise<void> {
    if (!this.hub.isForwarding) return

    const { upToDateHosts } = this.#topology
    // A node rightly keeps asking about a process that has died but not timed out yet. If that was an
    // earlier incarnation, or was never described, `members()` does not show it.
    const awaitsTimeout = ({ node }: Host): boolean =>
      node.internals.idleComponents?.memberlist
        .others()
        .some(({ health }) => ['may-refute', 'relay-restarts'].includes(health.verdict.reason)) ??
      true
    if ((await this.until(() => !upToDateHosts.some(awaitsTimeout), 60_000, 1000)) === undefined) {
      this.fail(5, `${upToDateHosts.find(awaitsTimeout)?.name} keeps suspecting a process`)
    }

    const completedSyncsOf = ({ node }: Host): number => node.stats()['syncs_completed']!
    const startedAt = this.now
    for (let busy = upToDateHosts; busy.length > 0;) {
      if (this.now > startedAt + 15_000) this.fail(14, `${namesOf(busy).join()} keep syncing`)
      const before = busy.map(completedSyncsOf)
      await this.pass(5000)
      busy = busy.filter((host, index) => completedSyncsOf(host) - before[index]! > 2)
    }
  }

  #drainLostLamps(): Violation | undefined {
    const [problem] = this.#topology.hosts.flatMap(({ name, lostLamps }) =>
      lostLamps.splice(0).map((key) => `${name} lost the lamp of ${key}`),
    )
    return problem === undefined ? undefined : { invariant: 10, problem }
  }

  #findWrongLamps(): Violation | undefined {
    const { active, running } = this.#topology
    const lamps = active.map(({ entity, lamp }) => `${entity},${lamp}`)
    const expected = lamps.sort().join(' ')

    const host = running.find(({ shownLamps }) => shownLamps !== expected)
    if (host === undefined) return undefined
    return {
      invariant: 1,
      problem: `${host.name} shows ${host.shownLamps} in place of ${expected}`,
    }
  }

  #findWrongMembers(): Violation | undefined {
    const { running, upToDateHosts } = this.#topology
    const expected = namesOf(running).sort().join()

    for (const { name, liveNames, node } of upToDateHosts) {
      if (liveNames.join() !== expected) {
        return {
          invariant: 14,
          problem: `${name} lists ${liveNames.join()} in place of ${expected}`,
        }
      }
      if (!node.hasJoined()) return { invariant: 14, problem: `${name} has not joined` }
    }
    return undefined
  }

  #findWrongLeaders(): Violation | undefined {
    const { hosts, running, upToDateHosts, entityCount } = this.#topology
    const servers = running.length === hosts.length ? entityCount : 1
    const names = new Set(
      upToDateHosts.map(({ node }) => node.leader('device_state', { servers })?.name),
    )

    if (names.size > 1 || names.has(undefined)) {
      return { invariant: 14, problem: `the leaders are ${[...names].map(String).join()}` }
    }

    // A standby may be inactive.
    const mustRun = running.some(({ isCandidate, partner }) => isCandidate && partner === undefined)
    const leaders = running.filter(({ name, isCandidate }) => names.has(name) && isCandidate)
    const workers = running.filter(({ runsTask }) => runsTask)
    const isRight = namesOf(workers).join() === namesOf(leaders).join()
    if (isRight && (workers.length > 0 || !mustRun)) return undefined
    return {
      invariant: 14,
      problem: `the leader is ${[...names].join()}, and the task runs on [${namesOf(workers).join()}]`,
    }
  }

  // Health checks and alarms

  /**
   * Ends the alarms that the cluster's past rightly causes. An administrator forgets the replaced
   * server, and temporary nodes expire a minute after their death.
   */
  async #clearThePast(): Promise<void> {
    const { upToDateHosts } = this.#topology
    for (const entity of this.#past.replacedEntities) {
      for (const { node } of upToDateHosts) await node.forget(entity)
      await this.pass(5000)
    }

    const listsScript = ({ node }: Host): boolean =>
      node.members().some(({ name }) => name.startsWith('script'))
    if (this.#past.scriptHost === undefined) return
    await this.until(() => !upToDateHosts.some(listsScript), 70_000, 1000)
    await this.pass(5000)
  }

  async #expectNoFalseAgreement(): Promise<void> {
    const { hosts, upToDateHosts } = this.#topology
    const stateOf = ({ name, node, shownLamps }: Host): string =>
      node.hasJoined() ? shownLamps : `${name} has not joined`
    const before = upToDateHosts.map(stateOf)

    // Skip the test unless every host has met its parent: `check()` cannot report a server that it
    // never knew.
    if (!hosts.every(({ hasMetParent }) => hasMetParent) || new Set(before).size <= 1) return
    const disagreeingHosts = await this.#findDisagreeingHosts()

    // A check takes time, so its result can only be judged if no state changed while it ran.
    const isUnchanged = upToDateHosts.map(stateOf).join() === before.join()
    if (disagreeingHosts.length === 0 && isUnchanged) {
      this.fail(15, `all checks agree, and the servers differ: ${before.join('; ')}`)
    }
  }

  async #expectAgreement(): Promise<void> {
    if (this.#topology.hosts.length > 12) return

    const [disagreeingHost] = await this.#findDisagreeingHosts()
    if (disagreeingHost === undefined) return
    this.fail(
      15,
      `all servers show the same, and the check of ${disagreeingHost.name} does not agree`,
    )
  }

  async #expectHealthUnderLoad(): Promise<void> {
    const { hosts, active, upToDateHosts } = this.#topology
    if (hosts.length > 12) return

    // Generate no load without gossip forwarding. A change would then need one heartbeat per hop,
    // which no real network does.
    const writers = this.hub.isForwarding ? active : []
    const stopWrites = every(this.clock, 100, () => {
      for (const host of writers) if (this.chance(0.5)) host.writeLampAndMailbox()
    })
    await this.pass(500)
    const [disagreeingHost] = await this.#findDisagreeingHosts()
    stopWrites()
    if (disagreeingHost !== undefined) {
      this.fail(20, `the check of ${disagreeingHost.name} fails under load`)
    }

    for (const { name, activeAlarms } of upToDateHosts) {
      if (activeAlarms.size > 0) this.fail(20, `${name} has the alarms ${[...activeAlarms].join()}`)
    }
    await this.pass(5000)
  }

  async #expectAlarmUntilForgotten(victim: Host, restartingHost?: Host): Promise<void> {
    const { hosts } = this.#topology
    // Exclude a restarted node that has no disk, because it does not remember that the victim
    // existed.
    const current = this.#topology.upToDateHosts.filter(
      (host) => host !== restartingHost || hasDisk(host.server.options),
    )
    if (hosts.length > 12 || victim.partner !== undefined || victim.release !== undefined) return

    const expectAlarm = async (isExpected: boolean): Promise<void> => {
      const isWrong = ({ node, activeAlarms }: Host): boolean =>
        node.internals.monitor
          .conditions()
          .some(({ kind, server }) => kind === 'server-dead' && server === victim.name) !==
          isExpected || activeAlarms.has(`server-dead ${victim.name}`) !== isExpected
      const tookMs = await this.until(() => !current.some(isWrong), 100_000, 1000)
      if (tookMs !== undefined) return
      this.fail(
        21,
        `${current.find(isWrong)?.name} ${isExpected ? 'lacks' : 'keeps'} the alarm for ${victim.name}`,
      )
    }
    await expectAlarm(true)
    await current[0]?.node.forget(victim.name)
    await expectAlarm(false)
  }

  /**
   * Runs `check()` on all up-to-date hosts, and returns those where it disagrees or does not
   * finish.
   */
  async #findDisagreeingHosts(): Promise<Host[]> {
    const { upToDateHosts } = this.#topology
    const verdicts = new Map<Host, boolean>()
    for (const host of upToDateHosts) {
      void host.node.check().then(({ agreed }) => verdicts.set(host, agreed))
    }

    await this.until(() => verdicts.size === upToDateHosts.length, 60_000, 50)
    return upToDateHosts.filter((host) => verdicts.get(host) !== true)
  }

  // Events in a converged cluster

  async #expectQuickGossip(): Promise<void> {
    const { active, upToDateHosts, slowLink } = this.#topology
    const writer = this.pick(active)
    const lacksChange = (host: Host): boolean => host.lampOf(writer) !== writer.lamp
    const limitMs = this.hub.isForwarding ? 800 + 2 * (slowLink?.delayMs ?? 0) : 60_000

    writer.changeLamp()
    const tookMs = await this.until(() => !upToDateHosts.some(lacksChange), limitMs, 50)
    if (tookMs !== undefined) return
    this.fail(
      8,
      `a change of ${writer.name} is late on ${namesOf(upToDateHosts.filter(lacksChange)).join()}`,
    )
  }

  /** Checks the promise that no lamp goes off while a WAN link is down for up to 10 s. */
  async #expectLampsThroughShortOutage(): Promise<void> {
    const { hosts, upToDateHosts, slowLink } = this.#topology
    const farHosts = hosts.filter(
      ({ wanLink }) => wanLink !== undefined && wanLink.roundTripMs >= 20,
    )
    const isSlow = !this.hub.isForwarding || (slowLink?.delayMs ?? 0) > 0
    if (isSlow || upToDateHosts.length < hosts.length || farHosts.length === 0) return

    const earlier = this.#drainLostLamps()
    if (earlier !== undefined) this.fail(10, `without a fault, ${earlier.problem}`)

    const { name, wanLink } = this.pick(farHosts)
    this.log('== short outage at', name)
    wanLink!.isOut = true
    await this.pass(3000 + 7000 * this.random())
    this.log('== end of the short outage')
    wanLink!.isOut = false
    await this.pass(15_000)

    for (const viewer of hosts) {
      for (const key of viewer.lostLamps.splice(0)) {
        const problem = `in a short outage, ${viewer.name} lost the lamp of ${key}`
        if (!this.#isExcusedBlink(viewer, key, wanLink!)) this.fail(10, problem)
        this.log('== known limit:', problem)
      }
    }
  }

  /** Returns whether a lost lamp is back, and the manual allows it to blink in this outage. */
  #isExcusedBlink(viewer: Host, key: string, wanLink: VirtualLine): boolean {
    const { hosts, active } = this.#topology
    const owner = active.find(({ entity }) => entity === key)
    if (owner === undefined || viewer.lampOf(owner) !== owner.lamp) return false

    return this.#farRelayLimit.excuses(viewer.name, owner.name, { wanLink, hosts: namesOf(hosts) })
  }

  async #expectQuickHealing(): Promise<void> {
    const { hosts, active, upToDateHosts, slowLink } = this.#topology
    const isSlow = !this.hub.isForwarding || (slowLink?.delayMs ?? 0) > 0
    if (isSlow || upToDateHosts.length < hosts.length || hosts.length > 12) return

    const { scriptHost } = this.#past
    const script = scriptHost && (await this.#past.startScript(scriptHost))
    if (script !== undefined) await this.pass(3000)

    const side = hosts.filter(
      (_, index) => index === hosts.length - 1 || (index > 0 && this.chance(0.5)),
    )
    const isOnSide = script !== undefined && side.includes(script.host)
    this.log('== partition', namesOf(side))
    this.hub.partition([...namesOf(side), ...(isOnSide ? [script.machine] : [])])
    for (const host of active) host.changeLamp()
    await this.pass(this.pick([10_000, 30_000, 1_000_000 / hosts.length]) * this.random())
    if (script !== undefined) {
      // Crash late enough for the nodes to take it for a separate, more recent outage.
      await this.pass(40_000)
      script.crash()
      await this.pass(20_000 * this.random())
    }

    this.log('== heal')
    this.hub.heal()
    const tookMs = await this.until(() => this.#findWrongLamps() === undefined, quickHealMs, 100)
    this.log('== healed in', tookMs)
    if (tookMs === undefined) this.fail(23, `after healing, ${this.#findWrongLamps()?.problem}`)
    await this.#converge()
  }

  /**
   * Checks that splitting a standby pair never gives both sides of a partition a leader, even when
   * the standby takes over.
   */
  async #expectOneLeaderInSplitPair(): Promise<void> {
    const { hosts, upToDateHosts, entityCount: servers } = this.#topology
    const standby = upToDateHosts.find(({ isStandby }) => isStandby)
    if (standby === undefined || upToDateHosts.length < hosts.length || hosts.length > 8) return

    const side = hosts.filter(
      (host) => host === standby || (host !== standby.partner && this.chance(0.5)),
    )
    this.log('== partition', namesOf(side))
    this.hub.partition(namesOf(side))
    standby.toggleStandby()
    await this.pass(45_000)

    const leaders = hosts.filter(
      ({ node }) => node.leader('device_state', { servers })?.status === 'self',
    )
    if (servers > 1 && leaders.length > 1) this.fail(14, `${namesOf(leaders).join(' and ')} lead`)

    standby.toggleStandby()
    this.hub.heal()
    await this.#converge()
  }

  /**
   * Checks that all hosts drop a server that lost power, even while one host stalls repeatedly and
   * another is restarting.
   */
  async #expectDropAfterPowerFailure(
    victim: Host,
    stallingHost: Host,
    restartingHost?: Host,
  ): Promise<void> {
    this.log(
      '== power failure',
      victim.name,
      'stalls',
      stallingHost.name,
      'restart',
      restartingHost?.name,
    )
    if (restartingHost !== undefined) {
      await restartingHost.stop({ returnMs: 60_000 })
      await this.pass(5000)
    }
    const stopStalls = stallingHost === victim ? undefined : stallingHost.stallRegularly()
    victim.kill({ power: true })

    const { upToDateHosts, slowLink } = this.#topology
    const listsVictim = ({ liveNames }: Host): boolean => liveNames.includes(victim.name)
    const limitMs = slowLink?.delayMs ? 120_000 : 45_000
    const tookMs = await this.until(() => !upToDateHosts.some(listsVictim), limitMs, 1000)
    if (tookMs === undefined) {
      this.fail(5, `${upToDateHosts.find(listsVictim)?.name} has not dropped ${victim.name}`)
    }

    stopStalls?.()
    if (restartingHost !== undefined) await restartingHost.start()
    await this.#converge()
  }

  /**
   * Restarts a host, and checks that it has all device states as soon as it reports having joined,
   * including recent changes on hosts that it cannot reach directly.
   */
  async #expectCompleteJoin(host: Host): Promise<void> {
    const topology = this.#topology
    if (topology.upToDateHosts.length < topology.running.length) return

    await host.stop({ returnMs: 0 })
    await this.pass(5000)
    for (let round = 0; round < 2; round += 1) {
      for (const other of topology.active) other.changeLamp()
      await this.pass(20)
    }

    await host.start()
    await this.until(() => host.node.hasJoined(), healTimeoutMs, 10)
    const missingHost = topology.active.find((other) => host.lampOf(other) === undefined)
    if (missingHost !== undefined && host.node.members().length > 1) {
      this.fail(14, `${host.name} has joined without the lamp of ${missingHost.name}`)
    }
  }
}

const namesOf = (hosts: readonly Host[]): string[] => hosts.map(({ name }) => name)
