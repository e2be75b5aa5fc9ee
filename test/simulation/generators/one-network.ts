/** Random histories of the servers of one network, which `npm run simulate` runs by default. */
import { deviceStates } from '../../../src/model/device-state.ts'
import { entityIdOf, VirtualCluster } from '../../../src/testing/virtual-cluster.ts'
import { forge, garble } from '../../support/hostile-member.ts'
import { checkInternalState } from '../oracle/internal-state.ts'
import { Oracle } from '../oracle/oracle.ts'
import { callPrefix, entriesMax, partsOf, Server } from '../oracle/server.ts'
import { foundMs, lastingMs, World } from '../oracle/world.ts'

const keys = [
  ...Array.from({ length: 6 }, (_, index) => [
    `device_state PJSIP/${index}`,
    `device_state Custom:${index}`,
  ]).flat(),
  'device_state Custom:night',
  'mwi 100@default',
  'mwi 101@default',
]

/**
 * A few entries of one server, with the overwritten values that it may keep, take less on the
 * network. A fifth of them have a stamp of 28 bytes.
 */
const bytesMax = 4500 + 20 * 28

/** The values that outlived their servers. */
const lastingBytesMax = 1000

/** What each run of a node leaves in each of the two lasting channels, as the manual states it. */
const runBytesMax = 2 * 100
const silentMs = 3000

export interface SimulationOptions {
  readonly size?: number
  readonly steps?: number
  readonly isVerbose?: boolean
}

/** Throws at the first moment at which an invariant does not hold. */
export async function simulate(
  seed: number,
  { size = 8, steps = 100, isVerbose = false }: SimulationOptions = {},
): Promise<void> {
  await new History(new VirtualCluster({ seed }), size, isVerbose).run(steps)
}

class History {
  readonly #cluster: VirtualCluster
  readonly #random: () => number
  /** The number of servers at the beginning. */
  readonly #size: number
  readonly #isVerbose: boolean
  readonly #servers: Server[]
  readonly #world: World
  readonly #oracle: Oracle
  #runCount = 0
  #callCount = 0
  #hasLeaked = false

  constructor(cluster: VirtualCluster, size: number, isVerbose: boolean) {
    this.#cluster = cluster
    this.#random = cluster.random
    this.#size = size
    this.#isVerbose = isVerbose
    this.#servers = Array.from(
      { length: size },
      (_, index) => new Server(cluster, `server${index + 1}`, entityIdOf(index + 1)),
    )
    this.#world = new World(cluster, this.#servers)
    this.#oracle = new Oracle(this.#world, (...what) => this.#log(...what))
  }

  async run(steps: number): Promise<void> {
    const random = this.#random
    for (const server of this.#servers) await this.#start(server)
    for (let step = 0; step < steps; step += 1) {
      await this.#act(this.#pick(this.#servers))
      await this.#pass(
        this.#pick([random() * 5, random() * 1500, random() * 1500, random() < 0.1 ? 10_000 : 0]),
      )
    }

    await this.#mendAll()
    await this.#checkClocks()
    for (const server of this.#world.running) await this.#toggle(server)
    await this.#failSilently()
    const newcomer = await this.#addNewcomer()
    if (random() <= 0.1) await this.#setBackBehindCut(newcomer)
  }

  async #act(server: Server): Promise<void> {
    const action = this.#random()
    if (action < 0.7) {
      const count = this.#pick([1, 1, 2, 3, 60, 200])
      for (let left = count; left > 0 && server.isRunning; left -= 1) this.#change(server)
    } else if (action < 0.715) {
      if (!server.isRunning) return
      await (this.#hasLeaked || this.#random() < 0.7 ? this.#makeCalls(server) : this.#leak(server))
    } else if (action < 0.74) {
      if (server.isRunning) this.#set(server, this.#pick(keys), undefined)
      // Later values have another time than the one that was withdrawn.
      await this.#pass(2)
    } else if (action < 0.85) {
      if (server.status === 'suspended') this.#resume(server)
      else if (server.status === 'down') await this.#start(server)
      else if (this.#random() < 0.2) this.#suspend(server)
      else await this.#end(server)
    } else if (action < 0.88) {
      this.#setClock(server)
    } else if (action < 0.885 && this.#servers.length === this.#size) {
      await this.#copyDisk(server)
    } else if (action < 0.9 && server.isRunning) {
      forge(server.virtual, this.#pick(this.#servers).virtual, 'PJSIP/0').catch(() => {})
    } else {
      this.#disturb(server)
    }
  }

  // The end of each history

  async #mendAll(): Promise<void> {
    const { hub } = this.#cluster
    this.#world.disturb()
    hub.heal()
    hub.loss = 0
    for (const server of this.#servers) if (server.status === 'suspended') this.#resume(server)
    this.#world.disturb()

    await this.#pass(foundMs + 2000)
    this.#oracle.checkAtRest()
  }

  /** A server names all others whose clocks differ from its own. */
  async #checkClocks(): Promise<void> {
    const live = this.#world.running
    if (live.length === 0) return
    const server = this.#pick(live)
    const { node, virtual } = server
    const report = node.check()
    await this.#pass(5000)
    const named = (await report).alarms.flatMap(
      (alarm) => /^The clock of (\w+)/.exec(alarm)?.[1] ?? [],
    )
    const differing = live
      .filter((each) => Math.abs(each.virtual.clockOffsetMs - virtual.clockOffsetMs) > 5000)
      .map((each) => each.name)
    if (named.sort().join() !== differing.sort().join()) {
      this.#oracle.fail(
        3,
        server,
        `it names the clocks of ${named.join()} in place of ${differing.join()}`,
      )
    }
  }

  /** Every server can set and clear a shared toggle, whatever its clock says. */
  async #toggle(server: Server): Promise<void> {
    const id = 'device_state Custom:night'
    for (const value of ['INUSE', 'NOT_INUSE']) {
      this.#set(server, id, value)
      await this.#pass(200)
      this.#oracle.checkAtRest()

      const { entries } = server.node.explain(...partsOf(id))
      const isPublished = entries.some(
        (entry) => entry.name === server.name && entry.value === value,
      )
      const shown = this.#world.running.map((viewer) => viewer.get(id))
      if (isPublished && this.#counts(server) && shown.some((state) => state !== value)) {
        this.#oracle.fail(3, server, `it set ${id} to ${value}, and others show ${shown.join()}`)
      }
    }
  }

  /** Of two servers with one entity ID, only the one that started last counts. */
  #counts(server: Server): boolean {
    const twins = this.#world.running.filter(
      (each) => each !== server && each.entity === server.entity,
    )
    return twins.every(({ incarnation }) => incarnation < server.incarnation)
  }

  /** All drop a silent server within 3 seconds, although each has heard another heartbeat of it. */
  async #failSilently(): Promise<void> {
    if (this.#world.running.length < 2) return
    const failing = this.#pick(this.#world.running)
    this.#set(failing, 'device_state PJSIP/0', 'RINGING')
    await this.#pass(this.#random() * 1000)
    void failing.node.check()
    await this.#pass(50)

    this.#log(failing.name, 'ends: power failure')
    this.#oracle.end(failing)
    failing.virtual.kill({ power: true })
    await this.#pass(silentMs)

    for (const viewer of this.#world.running) {
      const { entries } = viewer.node.explain('device_state', 'PJSIP/0')
      const isCounted = entries.some(({ name, counted }) => name === failing.name && counted)
      if (isCounted) this.#oracle.fail(5, viewer, `${failing.name} still counts`)
    }
    await this.#pass(2000)
  }

  /** A new server gets everything, and not much more than the live entries. */
  async #addNewcomer(): Promise<Server> {
    const live = this.#world.running
    const areHostile = this.#random() < 0.5
    if (areHostile) for (const { virtual } of live) garble(virtual)

    const newcomer = new Server(this.#cluster, 'newcomer', entityIdOf(this.#size + 2))
    this.#servers.push(newcomer)
    await this.#start(newcomer)
    await this.#pass(3000)
    const bytes = newcomer.node.stats()['bytes_in']!

    // Of two servers with one entity ID it can meet the ignored one first, and then has lasting
    // values that the others must still learn.
    if (new Set(live.map(({ entity }) => entity)).size < live.length) await this.#pass(lastingMs)
    this.#oracle.checkAtRest()

    const allowed = bytesMax * live.length + lastingBytesMax + this.#runCount * runBytesMax
    if (!areHostile && bytes > allowed) {
      this.#oracle.fail(7, newcomer, `it gets ${bytes} bytes from ${live.length} others`)
    }
    return newcomer
  }

  /**
   * A machine is set back behind a cut, and stays there until it has as many updates as before, and
   * more heartbeats. This takes long.
   */
  async #setBackBehindCut(server: Server): Promise<void> {
    const { hub } = this.#cluster
    this.#set(server, 'device_state PJSIP/0', 'RINGING')
    await this.#pass(100)
    hub.partition([server.name])
    await this.#setBack(server)
    this.#set(server, 'device_state PJSIP/0', 'INUSE')
    await this.#pass(60_000)

    this.#world.disturb()
    hub.heal()
    this.#world.disturb()
    await this.#pass(foundMs)
    this.#oracle.checkAtRest()
  }

  // Actions

  async #pass(ms: number): Promise<void> {
    await this.#cluster.clock.advance(ms, () => this.#oracle.check())
    // In a small cluster no task may have run.
    this.#oracle.check()
    checkInternalState(this.#cluster)
  }

  #set(server: Server, id: string, value: unknown): void {
    const [channel, key] = partsOf(id)
    this.#log(server.name, 'sets', id, JSON.stringify(value))
    void (value === undefined
      ? server.node.unset(channel, key)
      : server.node.set(channel, key, value))
    this.#oracle.publish(server, id)
  }

  #change(server: Server): void {
    const id = this.#pick(keys)
    const value = id.startsWith('mwi')
      ? { newMessages: Math.floor(this.#random() * 4), oldMessages: 0 }
      : this.#pick(deviceStates)
    this.#set(server, id, value)
  }

  /** Devices that exist for one call. Their names never return. */
  async #makeCalls(server: Server): Promise<void> {
    this.#log(server.name, 'makes calls')
    const names = Array.from({ length: 150 }, () => this.#nextCall())
    server.burstsAt.push(this.#cluster.clock.now())
    // Another server can just have reached the limit of entries.
    for (const name of names) server.node.set('device_state', name, 'INUSE').catch(() => {})
    await this.#pass(2)
    for (const name of names) {
      if (server.status === 'running') void server.node.unset('device_state', name)
    }
  }

  /**
   * A program that does not withdraw its names reaches the limit of entries, and another one fills
   * its share. No other entry may suffer.
   */
  async #leak(server: Server): Promise<void> {
    this.#log(server.name, 'reaches the limit of entries')
    this.#hasLeaked = true
    const names = Array.from({ length: 2 * entriesMax }, () => this.#nextCall())
    const second = this.#pick(this.#servers.filter(({ status }) => status === 'running'))
    for (const [{ node, burstsAt }, count] of [
      [server, names.length],
      [second, 100],
    ] as const) {
      burstsAt.push(this.#cluster.clock.now())
      for (const name of names.slice(0, count)) {
        node.set('device_state', name, 'INUSE').catch(() => {})
      }
      await this.#pass(1500)
    }
    for (const { node } of [server, second]) {
      for (const name of names) void node.unset('device_state', name)
    }
  }

  /** A wrong clock, which can also jump while a node runs. */
  #setClock(server: Server): void {
    server.virtual.clockOffsetMs =
      this.#random() < 0.4
        ? Math.round((this.#random() - 0.7) * 1e8)
        : Math.round((this.#random() - 0.5) * 7.2e6)
    this.#log(server.name, 'has a clock that is wrong by', server.virtual.clockOffsetMs)
  }

  #start(server: Server): Promise<void> {
    this.#runCount += 1
    server.virtual.workMs = this.#pick([0, 0.1, 1])
    this.#log(server.name, 'starts, and works', server.virtual.workMs, 'ms at a time')
    return this.#oracle.start(server)
  }

  async #end(server: Server): Promise<void> {
    const how = this.#pick(['crash', 'power failure', 'stop', 'restart', 'return to a snapshot'])
    this.#log(server.name, 'ends:', how)
    if (how === 'restart') return this.#restart(server)
    if (how === 'return to a snapshot') return this.#setBack(server)
    this.#oracle.end(server)
    if (how === 'stop') await server.virtual.stop()
    else server.virtual.kill({ power: how === 'power failure' })
    // What the process wrote last reaches the disk first.
    await this.#pass(0)
    if (this.#random() < 0.4) server.virtual.disk.clear()
  }

  /** A planned restart, which changes no lamp. */
  async #restart(server: Server): Promise<void> {
    const values = [...server.published.keys()].flatMap((id) =>
      server.current(id) === undefined ? [] : [[id, server.current(id)!.value]],
    )
    this.#oracle.end(server, 4000)
    await server.virtual.stop({ returnMs: 4000 })
    await this.#pass(this.#random() * 2500)
    await this.#oracle.start(server, () => {
      for (const [id, value] of values) this.#set(server, id as string, value)
    })
    await this.#pass(1000)
  }

  /**
   * Its node continues with the key that it had, and knows nothing of what it published since the
   * snapshot.
   */
  async #setBack(server: Server): Promise<void> {
    this.#oracle.end(server)
    server.virtual.kill()
    await this.#pass(500)
    server.virtual.isSetBack = true
    await this.#start(server)
    server.virtual.isSetBack = false
  }

  #suspend(server: Server): void {
    this.#log(server.name, 'is suspended')
    this.#cluster.hub.pause(server.name)
    server.status = 'suspended'
    server.suspendedAt = this.#cluster.clock.now()
    this.#world.disturb()
  }

  #resume(server: Server): void {
    this.#log(server.name, 'continues')
    server.status = 'running'
    server.continuedAt = this.#cluster.clock.now()
    this.#world.disturb()
    this.#cluster.hub.resume(server.name)
  }

  /** Starts another server with a copy of the disk, and so with the same entity ID. */
  #copyDisk({ entity, virtual }: Server): Promise<void> {
    const copy = new Server(this.#cluster, `server${this.#servers.length + 1}`, entity)
    for (const [name, value] of virtual.disk) copy.virtual.disk.set(name, value)
    this.#log(copy.name, 'is a copy of', virtual.name)
    this.#servers.push(copy)
    return this.#start(copy)
  }

  #disturb(server: Server): void {
    this.#world.disturb()
    const kind = this.#pick(['cut', 'partition', 'heal', 'heal', 'loss'])
    const others = this.#servers
      .filter((other) => other !== server && this.#random() < 0.5)
      .map(({ name }) => name)
    if (kind === 'cut') {
      for (const other of others.slice(0, 1)) this.#cluster.hub.cut(server.name, other)
    } else if (kind === 'partition') this.#cluster.hub.partition(others)
    else if (kind === 'heal') this.#cluster.hub.heal()
    else this.#cluster.hub.loss = this.#pick([0, 0.02, 0.02, 0.3])
    this.#log('network:', kind, server.name, others, this.#cluster.hub.loss)
    if (kind === 'heal') this.#world.healsAt.push(this.#cluster.clock.now())
    this.#world.disturb()
  }

  #nextCall(): string {
    this.#callCount += 1
    return `${callPrefix}${this.#callCount}`
  }

  #pick<T>(from: readonly T[]): T {
    return from[Math.floor(this.#random() * from.length)]!
  }

  #log(...what: readonly unknown[]): void {
    if (!this.#isVerbose) return
    const words = what.map((item) => (typeof item === 'object' ? JSON.stringify(item) : item))
    process.stdout.write(`${this.#world.now.toFixed(1)} ${words.join(' ')}\n`)
  }
}
