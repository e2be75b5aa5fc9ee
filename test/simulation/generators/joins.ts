/**
 * Generates random histories in which a branch of empty servers joins across a WAN link, after the
 * author of some lasting values has left the cluster. Run them with `npm run simulate -- --joins`.
 */
import type { VirtualLine } from 'lampfield/testing'
import { VirtualServer } from '../../../src/testing/virtual-cluster.ts'
import { interruptSync } from '../../support/sync-faults.ts'
import { addServers } from '../../support/virtual-cluster.ts'
import { RandomHistory } from './random-history.ts'
import { describeSettings, type Choices, type HistoryOptions } from './settings.ts'

const db = 'shared_db'

/**
 * The settings that branch servers draw from. With the low `entriesMax`, a server ignores the feeds
 * of busy writers.
 */
const choices: Choices = {
  entriesMax: [100, 250_000],
  heartbeatMs: [500, 1000, 3000],
  channels: [[db], ['device_state', 'mwi', db]],
  disklessShare: 0.3,
}

/** Runs the join history for a seed, and throws if it violates invariant 8, 12, 14 or 19. */
export async function simulateJoins(seed: number, options: HistoryOptions = {}): Promise<void> {
  await new JoinHistory(seed, options).run()
}

class JoinHistory extends RandomHistory {
  readonly #options = { channels: [db], deletionsMax: this.pick([0, 10_000]) }
  /** The expected value of each key: its last write, unless the key was deleted afterwards. */
  readonly #values = new Map<string, string>()
  readonly #staleValues: string[] = []

  async run(): Promise<void> {
    const office = await this.add(this.pick([2, 3]), this.#options)
    await this.pass(2000)
    for (const server of office) await this.#writeValues(server)
    await office.pop()!.stop()

    if (this.chance(0.3)) {
      this.log('== the whole cluster restarts')
      for (const server of office) await server.stop()
      for (const server of office) await server.start()
    }
    if (this.chance(0.4)) await this.#restartWithBrokenSync(office[0]!)
    await this.pass(this.pick([0, 5000]))

    const { branch, wanLink } = await this.#addBranch()
    await this.#expectCompleteJoin(branch)

    wanLink.isOut = this.chance(0.5)
    await this.#expectHandoffOrWarning()

    if (this.chance(0.5)) await this.#joinBehindFailingLink()
  }

  /**
   * Restarts a server that has missed a value whose author is gone, and breaks its first sync between
   * the states and the values. A server with a disk need not wait for a source that has crashed.
   */
  async #restartWithBrokenSync(source: VirtualServer): Promise<void> {
    const [author, late] = await addServers(this, 2, this.#options)
    await this.pass(5000)
    await late.stop()
    this.#values.set('site/mode', 'night')
    await author.node.set(db, 'site/mode', 'night')
    await this.pass(1000)
    await author.stop()

    const hasDisk = this.chance(0.5)
    const fault = hasDisk || this.chance(0.5) ? 'outage' : 'crash'
    this.log('== a first sync breaks', { hasDisk, fault })
    if (!hasDisk) late.disk.clear()
    await late.start()

    let isSourceDown = false
    interruptSync(late, this.pick([1, 2, 3]), () => {
      if (fault === 'crash') {
        isSourceDown = true
        return source.kill()
      }
      for (const peer of late.network.neighbours.keys()) late.network.disconnect(peer)
      this.hub.partition([late.name])
      this.clock.after(500 + 1500 * this.random(), () => this.hub.heal())
    })

    const startedAt = this.now
    const restartAt = startedAt + 5000 + 10_000 * this.random()
    while (!late.node.isReady() || isSourceDown) {
      await this.pass(25)
      if (this.now > startedAt + 120_000) this.fail(14, `${late.name} is not ready`)
      if (late.node.isReady() && late.node.get(db, 'site/mode') === undefined) {
        this.fail(19, `${late.name} is ready without the value that it had missed`)
      }
      if (isSourceDown && this.now > restartAt) {
        isSourceDown = false
        await source.start()
      }
    }
    await this.pass(3000)
    await late.stop()
  }

  async #writeValues({ name, node }: VirtualServer): Promise<void> {
    for (let number = this.pick([3, 50, 1000]); number > 0; number -= 1) {
      const key = `desk/${number}`
      if (this.chance(0.2)) {
        this.#values.delete(key)
        await node.unset(db, key)
      } else {
        this.#values.set(key, name)
        await node.set(db, key, name)
      }
    }
    await this.pass(200)
  }

  /**
   * Adds up to three servers behind a WAN link. The first has the head office as its seed, while
   * the others may have to rely on discovery in their LAN.
   */
  async #addBranch(): Promise<{ branch: VirtualServer[]; wanLink: VirtualLine }> {
    const names = this.#nextNames(this.pick([1, 2, 3]))
    const linkOptions = {
      roundTripMs: this.pick([20, 250, 600]),
      kbitPerSecond: this.pick([128, 512, 10_000]),
      nat: this.chance(0.5),
    }
    const wanLink = this.hub.line([...names, 'script'], linkOptions)
    this.log('== a branch joins', names, JSON.stringify(linkOptions))

    const branch: VirtualServer[] = []
    for (const name of names) {
      const seeds = branch.length === 0 || this.chance(0.5) ? ['server1'] : []
      const peers = this.chance(0.3) ? ['gone', ...seeds] : seeds
      const options = { ...this.#options, ...this.drawSettings(choices), peers }
      this.log(name, describeSettings(options))
      const [server] = await this.add(1, { ...options, log: this.createNodeLog(name) })
      this.#watchForStaleValues(server)
      if (this.chance(0.5)) this.#injectSyncFault(server, wanLink)
      branch.push(server)
    }
    return { branch, wanLink }
  }

  #watchForStaleValues({ name, node }: VirtualServer): void {
    node.addEventListener('change', ({ detail: { key, after } }) => {
      if (after !== this.#values.get(key)) {
        this.#staleValues.push(`${name} shows ${String(after)} for ${key}`)
      }
    })
  }

  /**
   * Interrupts one of the server's syncs. If it has connected to the head office by then, a WAN
   * outage may follow.
   */
  #injectSyncFault(server: VirtualServer, wanLink: VirtualLine): void {
    interruptSync(server, Math.ceil(30 * this.random() ** 2), () => {
      const isConnected = server.node
        .members()
        .some(({ name, connected }) => name === 'server1' && connected)
      if (!isConnected || wanLink.isOut || this.chance(0.5)) return

      this.log('== outage')
      wanLink.isOut = true
      this.clock.after(4000, () => void (wanLink.isOut = false))
    })
  }

  async #expectCompleteJoin(branch: readonly VirtualServer[]): Promise<void> {
    const endAt = this.now + 120_000
    const joining = new Set(branch)

    while (joining.size > 0) {
      await this.pass(25)
      if (this.#staleValues.length > 0) this.fail(12, this.#staleValues[0]!)

      for (const server of joining) {
        const { name, node } = server
        if (this.now > endAt) this.fail(14, `${name} has not joined`)
        if (!node.hasJoined()) continue

        joining.delete(server)
        const { size } = node.snapshot(db)
        if (size < this.#values.size) {
          this.fail(19, `${name} has joined with ${size} of ${this.#values.size} values`)
        }
      }
    }
  }

  /**
   * Adds a second branch, whose WAN link fails soon after each of its servers has completed a
   * handshake with the head office. The outage outlasts their wait for the first sync.
   */
  async #joinBehindFailingLink(): Promise<void> {
    const names = this.#nextNames(this.pick([2, 3]))
    const roundTripMs = this.pick([100, 250, 600])
    const wanLink = this.hub.line(names, { roundTripMs, kbitPerSecond: 512, nat: this.chance(0.5) })
    this.log('== a branch joins behind a failing link', names, roundTripMs)

    const branch: VirtualServer[] = []
    for (const name of names) {
      const options = { ...this.#options, ...this.drawSettings(choices), peers: ['server1'] }
      branch.push(...(await this.add(1, { ...options, log: this.createNodeLog(name) })))
      await this.pass(Math.round(3 * roundTripMs * this.random()))
    }
    const { neighbours } = this.servers[0]!.network
    await this.waitFor(() => branch.every(({ node }) => neighbours.has(node.peer)), 30_000)
    await this.pass(Math.round(6 * roundTripMs * this.random() ** 2))

    this.log('== outage')
    wanLink.isOut = true
    const repairAt = this.now + 50_000 + 20_000 * this.random()
    const isReady = ({ node }: VirtualServer): boolean =>
      node.hasJoined() && node.internals.readiness.completeness === 'complete'

    while (!branch.every(isReady)) {
      await this.pass(250)
      if (wanLink.isOut && this.now >= repairAt) wanLink.isOut = false
      if (this.now > repairAt + 120_000) this.fail(14, 'the branch is not ready after the outage')

      for (const { name, node } of branch.filter(isReady)) {
        const missing = [...this.#values.keys()].filter((key) => node.get(db, key) === undefined)
        if (missing.length > 0) this.fail(19, `${name} is ready without ${missing.length} values`)
      }
    }
  }

  #nextNames(count: number): string[] {
    return Array.from({ length: count }, (_, index) => `server${this.servers.length + index + 1}`)
  }

  /**
   * Runs a short-lived node in the branch that writes values and stops. Every value must reach a
   * server, unless the node warns about lost writes.
   */
  async #expectHandoffOrWarning(): Promise<void> {
    let hasWarned = false
    const warn = (message: string, fields = {}): void => {
      this.log('script', message)
      if ('lostWrites' in fields) hasWarned = true
    }
    const log = { ...this.createNodeLog('script'), warn }
    const script = new VirtualServer(this, 'script', { ...this.#options, storage: undefined, log })
    await script.start()
    await this.pass(this.pick([100, 5000]))

    const keys = Array.from({ length: this.pick([1, 300]) }, (_, number) => `script/${number}`)
    for (const key of keys) await script.node.set(db, key, 'script')
    await script.stop()
    await this.pass(1000)

    const running = this.servers.filter(({ node }) => node.status === 'running')
    const lost = keys.filter((key) => running.every(({ node }) => node.get(db, key) === undefined))
    if (lost.length > 0 && !hasWarned) {
      this.fail(8, `a script lost ${lost.length} of ${keys.length} values without a warning`)
    }
  }
}
