/**
 * Generates random histories of servers that call `lead`. Their tasks are drained and fail, while
 * servers stop, crash, freeze, are cut off, and change between this release and the last. The servers
 * are at up to three sites. Run the histories with `npm run simulate -- --leaders`.
 */
import { createNode, defineChannel, isFiniteNumber } from 'lampfield'
import type { VirtualLine, VirtualServer } from 'lampfield/testing'
import { onAbort } from '../../../src/engine/basics/abort.ts'
import { sleep } from '../../../src/engine/basics/clock.ts'
import { wanTimeoutRangeMs } from '../../../src/engine/membership/liveness/timeouts.ts'
import { lastRelease, libraryOf } from '../../support/releases.ts'
import { TaskOracle, type TaskRun } from '../oracle/leaders.ts'
import { RandomHistory } from './random-history.ts'
import type { HistoryOptions } from './settings.ts'

const jobs = defineChannel({ name: 'jobs', value: isFiniteNumber, lasting: true })

const stepCount = 25
/** Covers the failure timeout of a server that looks far, and the longest planned restart. */
const takeoverTimeoutMs = 40_000
/** An outage holds up pings, so that a WAN link can have the longest timeout just afterwards. */
const wanTakeoverTimeoutMs = wanTimeoutRangeMs.max + 10_000
/** How long two servers of a site need to connect again, and to find that they are near. */
const reconnectMs = 4000
/** How soon the next server must start after a task has ended on a LAN without faults. */
const maxHandoffMs = 100

/** A pending call of `lead`. */
interface Call {
  readonly drain: () => void
  /** Makes the task fail, if it is running. */
  fail: () => void
}

/** Runs the history for a seed, and throws if it violates invariant 14, 26, 27 or 28. */
export async function simulateLeaders(seed: number, options: HistoryOptions = {}): Promise<void> {
  await new LeaderHistory(seed, options).run()
}

class LeaderHistory extends RandomHistory {
  readonly #serverCount = this.chance(0.05) ? 10 : this.pick([3, 3, 4, 5])
  readonly #oldShare = this.pick([0, 0, 0.3, 0.7])
  readonly #wanLinks = new Map<VirtualLine, readonly string[]>()
  readonly #calls = new Map<VirtualServer, Call>()
  readonly #down = new Set<VirtualServer>()
  #cutOff = new Set<VirtualServer>()
  #partitionedAt = 0
  #paused: VirtualServer | undefined
  /** When each server last started, resumed, or was reachable again after a partition. */
  readonly #returnedAt = new Map<VirtualServer, number>()
  readonly #oracle = new TaskOracle(this, {
    areSeparated: (a, b) => this.#areSeparated(a, b),
    mayStepDownLate: (leader, successor) => this.#mayStepDownLate(leader, successor),
  })

  async run(): Promise<void> {
    this.#createSites()
    for (let number = 1; number <= this.#serverCount; number += 1) {
      const log = this.createNodeLog(`server${number}`)
      const [server] = await this.add(1, { channels: [jobs], peers: ['server1', 'server2'], log })
      await server.stop()
      await this.#start(server)
    }

    const steps: (() => Promise<void> | void)[] = [
      () => this.#endCall(),
      () => this.#restart(),
      () => this.#partition(),
      () => this.#pause(),
      () => this.#expectToOutlastStall(),
      () => this.#offer(this.pick(this.servers)),
      () => this.#loseGossip(),
      () => this.#expectQuickHandoff(),
      () => this.#expectOneTask(),
    ]
    for (let step = 0; step < stepCount; step += 1) {
      await this.pick(steps)()
      await this.pass(3000 * this.random() ** 3)
    }

    for (const server of this.#down) await this.#start(server)
    for (const server of this.servers) this.#offer(server)
    await this.#expectOneTask()
    await this.#expectSameLeader()
  }

  override async pass(ms: number): Promise<void> {
    await super.pass(ms)
    this.#oracle.check()
  }

  /** Leaves the two seeds at the head office, and may move other servers to one or two branches. */
  #createSites(): void {
    const branchCount = this.pick([0, 0, 1, 1, 2])
    if (branchCount === 0) return

    const names = Array.from({ length: this.#serverCount - 2 }, (_, index) => `server${index + 3}`)
    const farNames = names.filter((name) => name === 'server3' || this.chance(0.7))
    const branches = Map.groupBy(farNames, () => Math.floor(branchCount * this.random()))
    for (const branch of branches.values()) {
      const roundTripMs = this.pick([20, 200])
      this.log('== branch', branch, { roundTripMs })
      this.#wanLinks.set(this.hub.line(branch, { roundTripMs }), branch)
    }
  }

  // The application

  async #start(server: VirtualServer): Promise<void> {
    const runsOld = this.chance(this.#oldShare)
    if (this.chance(0.3)) server.disk.clear()
    server.release = runsOld ? await libraryOf(lastRelease) : createNode
    server.clockOffsetMs = this.pick([0, 0, 0, -180_000, 2000])
    this.log('== start', server.name, { runsOld, clockOffsetMs: server.clockOffsetMs })

    await server.start()
    this.#down.delete(server)
    this.#returnedAt.set(server, this.now)
    if (this.chance(0.8)) this.#offer(server)
  }

  #offer(server: VirtualServer): void {
    if (this.#calls.has(server) || this.#down.has(server)) return
    this.log('== lead', server.name)

    const draining = new AbortController()
    const call: Call = { drain: () => draining.abort(), fail: () => {} }
    this.#calls.set(server, call)
    const options = { servers: this.#serverCount, signal: draining.signal }
    const forget = (): void => {
      if (this.#calls.get(server) === call) this.#calls.delete(server)
    }
    server.node.lead(jobs, options, (leading) => this.#work(server, call, leading)).catch(forget)
  }

  /** Works until the signal or a failure, cleans up, and writes when it has ended. */
  async #work(server: VirtualServer, call: Call, leading: AbortSignal): Promise<never> {
    const { node, name } = server
    const wasSeparated = this.#cutOff.has(server) || this.#paused === server
    const run: TaskRun = { server, leading, wasSeparated }
    this.log('== the task starts on', name)
    this.#oracle.onStart(run)

    await new Promise<void>((resolve) => {
      call.fail = resolve
      onAbort(leading, resolve)
    })
    if (leading.aborted) await sleep(this.clock, this.pick([0, 50, 2000]))
    this.log('== the task ends on', name)
    this.#oracle.onEnd(run)

    await node.set(jobs, name, this.#oracle.startCount)
    throw new Error('the task has ended')
  }

  // Operations and faults

  /** Prefers the leader, because little happens if a fault hits another server. */
  #pickVictim(): VirtualServer {
    const [run] = this.#oracle.activeRuns
    return run !== undefined && this.chance(0.7) ? run.server : this.pick(this.servers)
  }

  #endCall(): void {
    const server = this.#pickVictim()
    const how = this.pick(['drain', 'fail'] as const)
    this.log('==', how, server.name)
    this.#calls.get(server)?.[how]()
  }

  async #restart(): Promise<void> {
    const server = this.#down.size > 0 ? this.pick([...this.#down]) : this.#pickVictim()
    if (!this.#down.has(server)) {
      await this.#takeDown(server, this.pick(['stop', 'planned restart', 'crash', 'power loss']))
      if (this.chance(0.4)) return
      await this.pass(5000 * this.random() ** 2)
    }
    await this.#start(server)
  }

  async #takeDown(server: VirtualServer, how: string): Promise<void> {
    this.log('==', how, server.name)
    if (how === 'stop') await server.stop()
    else if (how === 'planned restart') await server.stop({ returnMs: 15_000 })
    else server.kill({ power: how === 'power loss' })

    this.#down.add(server)
    this.#calls.delete(server)
    this.#oracle.onExit(server)
  }

  async #partition(): Promise<void> {
    this.#cutOff = new Set([this.#pickVictim(), ...this.servers.filter(() => this.chance(0.15))])
    const names = [...this.#cutOff].map(({ name }) => name)
    this.log('== partition', names)
    this.hub.partition(names)
    this.#partitionedAt = this.now
    for (const run of this.#oracle.runs) run.wasSeparated = true

    await this.pass(6000 * this.random())
    if (this.chance(0.3)) this.#endCall()
    if (this.chance(0.3)) await this.#restart()
    const isLong = this.chance(0.5)
    if (isLong) await this.#expectOneTask()

    this.log('== heal')
    for (const run of this.#oracle.runs) run.wasSeparated = true
    this.hub.heal()
    for (const server of this.#cutOff) this.#returnedAt.set(server, this.now)
    this.#cutOff = new Set()
    if (isLong && this.chance(0.5)) await this.#expectNoInterruption()
  }

  async #pause(): Promise<void> {
    const server = this.#pickVictim()
    if (this.#down.has(server)) return

    this.log('== pause', server.name)
    this.#paused = server
    this.hub.pause(server.name)
    for (const run of this.#oracle.runs) run.wasSeparated ||= run.server === server
    await this.pass(8000 * this.random())

    this.log('== resume')
    this.hub.resume(server.name)
    this.#returnedAt.set(server, this.now)
    this.#paused = undefined
  }

  async #loseGossip(): Promise<void> {
    this.log('== packet loss')
    this.hub.loss = 0.3
    this.#endCall()
    this.#offer(this.pick(this.servers))
    await this.pass(1000 * this.random())
    this.hub.loss = 0
  }

  #areSeparated(a: VirtualServer, b: VirtualServer): boolean {
    return this.#cutOff.has(a) !== this.#cutOff.has(b) || this.#paused === a || this.#paused === b
  }

  /** The reference of `lead` lists these limits. Release 4.0 counts far votes for too long. */
  #mayStepDownLate(leader: VirtualServer, successor: VirtualServer): boolean {
    if (this.#paused === leader || leader.release !== createNode) return true

    const isSameSite = this.hub.route(leader.name, successor.name).length === 0
    const hasJustReturned = (server: VirtualServer): boolean =>
      this.#returnedAt.get(server)! > this.#partitionedAt - reconnectMs
    return isSameSite && [leader, successor].some(hasJustReturned)
  }

  // Expectations

  /** The running servers on the side of the partition that has a majority, or none. */
  #findMajority(): VirtualServer[] {
    const running = this.servers.filter((server) => !this.#down.has(server))
    const sides = Map.groupBy(running, (server) => this.#cutOff.has(server))
    return sides.values().find((side) => 2 * side.length > this.#serverCount) ?? []
  }

  #findEligible(): VirtualServer[] {
    return this.#findMajority().filter((server) => this.#calls.has(server))
  }

  /** Waits until exactly one task has run without interruption for a while, or none if none may. */
  async #expectOneTask(): Promise<void> {
    const deadline = this.now + (this.#wanLinks.size > 0 ? wanTakeoverTimeoutMs : takeoverTimeoutMs)
    let stableSince = this.now
    while (this.now < stableSince + 4000) {
      const { startCount } = this.#oracle
      await this.pass(250)

      const eligible = this.#findEligible()
      const running = this.#oracle.activeRuns.map(({ server }) => server)
      const isRight =
        running.length === Math.min(1, eligible.length) &&
        running.every((server) => eligible.includes(server))
      if (isRight && startCount === this.#oracle.startCount) continue

      stableSince = this.now
      if (this.now < deadline) continue
      this.fail(27, `the task runs on [${namesOf(running)}], and may run on [${namesOf(eligible)}]`)
    }
  }

  async #expectNoInterruption(): Promise<void> {
    const [run] = this.#oracle.activeRuns
    await this.pass(5000)
    if (run?.leading.aborted === true) {
      this.fail(27, `the task of ${run.server.name} is interrupted`)
    }
  }

  async #calmDown(): Promise<void> {
    for (const server of this.#down) await this.#start(server)
    await this.#expectOneTask()
    await this.settle(takeoverTimeoutMs)
  }

  /** Stalls a WAN link that the leader does not need for its majority. */
  async #expectToOutlastStall(): Promise<void> {
    if (this.#wanLinks.size === 0) return
    await this.#calmDown()

    const [wanLink, branch] = this.pick([...this.#wanLinks])
    const [run] = this.#oracle.activeRuns
    if (run === undefined) return

    const isInBranch = branch.includes(run.server.name)
    const reachedCount = isInBranch ? branch.length : this.#serverCount - branch.length
    if (2 * reachedCount <= this.#serverCount) return

    this.log('== stall', branch)
    wanLink.isOut = true
    await this.pass(5000 * this.random())
    wanLink.isOut = false
    await this.pass(5000)
    if (run.leading.aborted) this.fail(27, `a stall interrupts the task of ${run.server.name}`)
  }

  /** Ends the task in a calm cluster. Its successor must start at once, and have its last write. */
  async #expectQuickHandoff(): Promise<void> {
    if (this.#wanLinks.size > 0) return
    await this.#calmDown()

    const [run] = this.#oracle.activeRuns
    if (run === undefined || this.#findEligible().length < 2) return

    const { server } = run
    const { startCount } = this.#oracle
    const how = this.pick(['drain', 'fail', 'stop', 'planned restart'] as const)
    this.log('== handoff by', how, server.name)
    let stopped: Promise<void> | undefined
    if (how === 'drain' || how === 'fail') this.#calls.get(server)![how]()
    else stopped = server.node.stop({ returnMs: how === 'stop' ? 0 : 15_000 })

    await this.waitFor(() => !this.#oracle.runs.includes(run))
    const tookMs = await this.until(() => this.#oracle.activeRuns.length > 0, maxHandoffMs)
    if (tookMs === undefined) this.fail(27, `no task runs ${maxHandoffMs} ms after the ${how}`)

    const successor = this.#oracle.activeRuns[0]!.server
    if (successor.node.get(jobs, server.name) !== startCount) {
      this.fail(27, `${successor.name} has started without the last write of ${server.name}`)
    }
    if (stopped !== undefined) await this.#takeDown(server, 'stop')
  }

  async #expectSameLeader(): Promise<void> {
    await this.settle(takeoverTimeoutMs)
    const runner = this.#oracle.activeRuns[0]?.server.name
    for (const { name, node } of this.servers) {
      const leader = node.leader(jobs, { servers: this.#serverCount })?.name
      if (leader !== runner) this.fail(14, `${name} names ${leader}, but ${runner} runs the task`)
    }
  }
}

const namesOf = (servers: readonly VirtualServer[]): string =>
  servers.map(({ name }) => name).join()
