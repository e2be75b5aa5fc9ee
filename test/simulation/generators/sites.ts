/**
 * Generates random histories of a head office and its branches, whose WAN links can be slow,
 * saturated or down, or forget their connections. Run them with `npm run simulate -- --sites`.
 */
import type { VirtualLine, VirtualServer } from 'lampfield/testing'
import { RandomHistory, type Violation } from './random-history.ts'

/**
 * The limits that the manual promises: how fast a failure is detected over near, far and slow
 * links, and the longest outage and process pause that are tolerated.
 */
const documentedTimes = {
  nearMs: 3000,
  farMs: 15_000,
  slowMs: 60_000,
  outageMs: 10_000,
  pauseMs: 2000,
}

/**
 * The time allowed for the cluster to heal. It covers the longest dial backoff, one handshake over
 * the slowest link, and one failed handshake.
 */
const healTimeoutMs = 180_000

/**
 * How long a link still counts as slow after saturation ends. Its measured round trip stays high
 * for several more pings, and its connections may be replaced.
 */
const saturationRecoveryMs = 60_000

/**
 * A condition on a pair of servers: `server` publishes a device state, and `viewer` observes it.
 */
type PairPredicate = (viewer: VirtualServer, server: VirtualServer) => boolean
type Disturbance = (wanLink: VirtualLine, server: VirtualServer) => Promise<void> | void

/**
 * Runs the multi-site history for a seed, and throws as soon as it violates invariant 1, 5, 9 or
 * 10.
 */
export async function simulateSites(
  seed: number,
  { steps = 12, isVerbose = false } = {},
): Promise<void> {
  await new SitesHistory(seed, { isVerbose }).run(steps)
}

class SitesHistory extends RandomHistory {
  /** The current state of each server's lamp, which is a device named after the server. */
  readonly #lamps = new Map<VirtualServer, 'INUSE' | 'RINGING'>()
  readonly #wanLinks: VirtualLine[] = []
  /** The WAN link of each branch server. Head office servers have no entry. */
  readonly #wanLinkByServer = new Map<VirtualServer, VirtualLine>()
  /** Whether the current disturbance permits a viewer to drop the lamp of a server. */
  #mayLoseLamp: PairPredicate = () => true
  /** The server that is currently stopped or suspended, if any. */
  #absentServer: VirtualServer | undefined
  /**
   * The first wrongly dropped lamp. It is stored for later, because an event listener cannot throw.
   */
  #lostLamp: Violation | undefined
  /** The last time at which any link was saturated. */
  #lastSaturatedAt = -Infinity
  /**
   * Whether any link has high latency or low bandwidth. On the latter, each sync inflates the round
   * trip.
   */
  #hasSlowLink = false

  readonly #disturbances: Readonly<Record<string, Disturbance>> = {
    'short outages': (wanLink) => this.#shortOutages(wanLink),
    'a backup begins or ends': (wanLink) => this.#toggleBackup(wanLink),
    'a long outage': (wanLink) => this.#longOutage(wanLink),
    'a router forgets its connections': (wanLink) => this.#forgetConnections(wanLink),
    'a planned restart': (_, server) => this.#restart(server),
    'a power failure or a crash': (_, server) => this.#crash(server),
    'a process is suspended': (_, server) => this.#suspend(server),
  }

  async run(steps: number): Promise<void> {
    await this.#addSites()
    await this.#converge()

    for (let step = 0; step < steps; step += 1) {
      const [name, disturb] = this.pick(Object.entries(this.#disturbances))
      const wanLink = this.pick(this.#wanLinks)
      const server = this.pick(this.servers)
      const saturatedIndex = this.#wanLinks.findIndex(({ isFull }) => isFull)
      this.log(
        '==',
        name,
        'line',
        this.#wanLinks.indexOf(wanLink),
        server.name,
        'full:',
        saturatedIndex,
      )

      await disturb(wanLink, server)
      await this.#converge()
      this.#absentServer = undefined
      await this.#passWithLoad(this.random() * 3000)
    }
  }

  // Cluster setup

  async #addSites(): Promise<void> {
    const offices = await this.add(this.pick([1, 1, 2, 3]))
    const peers = (this.chance(0.5) ? offices : offices.slice(0, 1)).map(({ name }) => name)
    for (let remaining = this.pick([1, 2, 3]); remaining > 0; remaining -= 1) {
      await this.#addBranch(peers)
    }

    for (const server of this.servers) {
      this.#lamps.set(server, 'INUSE')
      void this.#publishLamp(server)
      this.#watchForLostLamps(server)
    }
  }

  async #addBranch(peers: string[]): Promise<void> {
    const first = this.servers.length + 1
    const length = this.pick([1, 1, 2])
    const names = Array.from({ length }, (_, index) => `server${first + index}`)
    const options = {
      kbitPerSecond: this.pick([256, 1000, Infinity]),
      bufferMs: this.pick([300, 1000, 3000]),
      roundTripMs: this.pick([20, 40, 60, 100, 150, 600]),
      nat: this.chance(0.6),
    }
    this.log('line', this.#wanLinks.length, names, JSON.stringify(options), 'peers', peers)

    const wanLink = this.hub.line(names, options)
    this.#wanLinks.push(wanLink)
    this.#hasSlowLink ||= options.roundTripMs > 60 || options.kbitPerSecond < 1000
    for (const server of await this.add(length, { peers })) {
      this.#wanLinkByServer.set(server, wanLink)
    }
  }

  async #start(server: VirtualServer): Promise<void> {
    await server.start({ prepare: () => this.#publishLamp(server) })
    this.#watchForLostLamps(server)
  }

  #publishLamp(server: VirtualServer): Promise<void> {
    return server.node.set('device_state', server.name, this.#lamps.get(server)!)
  }

  /** Advances time while random servers change their lamps. */
  async #passWithLoad(ms: number): Promise<void> {
    for (let remaining = ms; remaining > 0; remaining -= 1000) {
      const server = this.pick(this.servers)
      if (server !== this.#absentServer && this.chance(0.3)) {
        this.#lamps.set(server, this.#lamps.get(server) === 'INUSE' ? 'RINGING' : 'INUSE')
        void this.#publishLamp(server)
      }

      await this.clock.advance(Math.min(remaining, 1000), () => this.#expectNoLostLamp())
      if (this.#hasSaturatedLink) this.#lastSaturatedAt = this.now
    }
  }

  get #hasSaturatedLink(): boolean {
    return this.#wanLinks.some(({ isFull }) => isFull)
  }

  #areAtOneSite(a: VirtualServer, b: VirtualServer): boolean {
    return this.#wanLinkByServer.get(a) === this.#wanLinkByServer.get(b)
  }

  #pairsWhere(test: PairPredicate): { viewer: VirtualServer; server: VirtualServer }[] {
    const all = this.servers.flatMap((viewer) => this.servers.map((server) => ({ viewer, server })))
    return all.filter(({ viewer, server }) => test(viewer, server))
  }

  // Disturbances

  /**
   * Draws a duration that equals `limitMs` half of the time. A guarantee is most likely to break
   * exactly at its limit, which a uniform draw would never hit.
   */
  #randomDurationUpTo(limitMs: number): number {
    return limitMs * Math.min(1, 2 * this.random())
  }

  async #shortOutages(wanLink: VirtualLine): Promise<void> {
    for (let remaining = this.pick([1, 8]); remaining > 0; remaining -= 1) {
      wanLink.isOut = true
      await this.#passWithLoad(this.#randomDurationUpTo(documentedTimes.outageMs))
      wanLink.isOut = false
      if (remaining === 1) return

      // Wait a random time, so that each outage starts at a different point between two heartbeats.
      await this.#converge()
      await this.#passWithLoad(this.random() * 3000)
    }
  }

  /**
   * Saturates a link, or ends the saturation. At most one link is saturated, because the round trip
   * over two would exceed the documented limit.
   */
  #toggleBackup(wanLink: VirtualLine): void {
    wanLink.isFull = !this.#hasSaturatedLink
  }

  async #longOutage(wanLink: VirtualLine): Promise<void> {
    const isBehind = (server: VirtualServer): boolean =>
      this.#wanLinkByServer.get(server) === wanLink
    const isAcross: PairPredicate = (viewer, server) => isBehind(viewer) !== isBehind(server)
    this.#mayLoseLamp = isAcross

    wanLink.isOut = true
    await this.#expectDropped(isAcross)
    wanLink.isOut = false
  }

  async #forgetConnections(wanLink: VirtualLine): Promise<void> {
    const resets = this.pick([undefined, 'up', 'down'] as const)
    this.log('resets:', resets)
    wanLink.forgotten = { at: this.now, resets }
    await this.#passWithLoad(documentedTimes.farMs)
  }

  async #restart(server: VirtualServer): Promise<void> {
    this.#absentServer = server
    // The announced time includes the stop, which takes up to 5 s across a saturated link.
    await server.stop({ returnMs: 8000 })
    await this.#passWithLoad(this.random() * 2500)
    await this.#start(server)
  }

  async #crash(victim: VirtualServer): Promise<void> {
    // A head office server may be the only relay between two others, which then lose each other's
    // lamps.
    const isInHeadOffice = !this.#wanLinkByServer.has(victim)
    const relayed = isInHeadOffice ? this.#pairsWhere((a, b) => !isConnected(a, b)) : []
    this.#absentServer = victim
    this.#mayLoseLamp = (viewer, server) =>
      server === victim || relayed.some((pair) => pair.viewer === viewer && pair.server === server)

    victim.kill({ power: this.chance(0.7) })
    await this.#expectDropped((viewer, server) => server === victim && viewer !== victim)
    await this.#start(victim)
  }

  async #suspend(victim: VirtualServer): Promise<void> {
    const ms = this.#randomDurationUpTo(this.pick([documentedTimes.pauseMs, 8000]))
    this.#absentServer = victim
    this.#mayLoseLamp = (viewer, server) =>
      ms > documentedTimes.pauseMs && server === victim && this.#areAtOneSite(viewer, victim)

    this.hub.pause(victim.name)
    await this.#passWithLoad(ms)
    this.hub.resume(victim.name)
    await this.#passWithLoad(5000)
  }

  // Invariants

  #watchForLostLamps(viewer: VirtualServer): void {
    viewer.node.addEventListener('member', ({ detail }) => {
      this.log(viewer.name, 'sees', detail.name, detail.to)
    })
    viewer.node.addEventListener('change', ({ detail: { key, after } }) => {
      const server = this.servers.find(({ name }) => name === key)!
      if (after !== undefined || this.#mayLoseLamp(viewer, server)) return

      const invariant = viewer === this.#absentServer ? 9 : 10
      this.#lostLamp ??= { invariant, problem: `${viewer.name} lost the lamp of ${key}` }
    })
  }

  #expectNoLostLamp(): void {
    if (this.#lostLamp !== undefined) this.fail(this.#lostLamp.invariant, this.#lostLamp.problem)
  }

  /**
   * Waits until all servers have seen each other alive, with the correct lamps, for a stable
   * period.
   */
  async #converge(): Promise<void> {
    let last = { at: this.now, difference: '' }
    const isStable = (): boolean => {
      this.#expectNoLostLamp()
      const difference = this.#firstDifference()
      if (difference !== undefined) last = { at: this.now, difference }
      return this.now > last.at + (this.#hasSaturatedLink ? 30_000 : 8000)
    }

    const tookMs = await this.until(isStable, healTimeoutMs, 250)
    if (tookMs === undefined) this.fail(1, `the servers have not converged: ${last.difference}`)
    this.#mayLoseLamp = () => false
  }

  #firstDifference(): string | undefined {
    for (const viewer of this.servers) {
      const aliveCount = viewer.node.stats()['members_alive']
      if (aliveCount !== this.servers.length) {
        return `${viewer.name} has ${aliveCount} alive members`
      }

      const wrong = this.servers.find(
        (server) => lampOn(viewer, server) !== this.#lamps.get(server),
      )
      if (wrong !== undefined) return `${viewer.name} lacks the state of ${wrong.name}`
    }
    return undefined
  }

  /**
   * Checks that each viewer drops the lamp of each silent server in time. Call it when the silence
   * begins.
   */
  async #expectDropped(isSilent: PairPredicate): Promise<void> {
    const deadlines = this.#pairsWhere(isSilent)
      .map((pair) => ({ ...pair, at: this.now + this.#maxStaleMs(pair.viewer, pair.server) }))
      .sort((a, b) => a.at - b.at)

    for (const { viewer, server, at } of deadlines) {
      while (lampOn(viewer, server) !== undefined) {
        if (this.now >= at) this.fail(5, `${viewer.name} still shows the lamp of ${server.name}`)
        await this.#passWithLoad(Math.min(500, at - this.now + 0.001))
      }
    }
  }

  /**
   * Returns how long a viewer may keep the lamp of a silent server, allowing for a late last
   * message.
   */
  #maxStaleMs(viewer: VirtualServer, server: VirtualServer): number {
    if (this.#areAtOneSite(viewer, server)) return documentedTimes.nearMs
    if (this.#lastSaturatedAt > this.now - saturationRecoveryMs || this.#hasSlowLink) {
      return documentedTimes.slowMs + 7000
    }
    return documentedTimes.farMs + 500
  }
}

const lampOn = (viewer: VirtualServer, { name }: VirtualServer): unknown =>
  viewer.node.get('device_state', name)

const isConnected: PairPredicate = (a, b) => a.network.neighbours.has(b.network.peer)
