/** A random connected graph of 2 to 40 servers: sites, NAT, firewalls, pairs, earlier releases. */
import type { NodeOptions } from 'lampfield'
import { entityIdOf, type VirtualLine } from 'lampfield/testing'
import type { RandomHistory } from '../random-history.ts'
import { libraryOf, type Release } from '../../../support/releases.ts'
import { describeSettings, withLaterReleases, type Choices } from '../settings.ts'
import { Host } from './host.ts'

/** No server is further from the first one, so the graph has at most the stated diameter. */
const depthMax = 3

/** Each server has room for the lamps and mailboxes of 40 servers. */
const choices: Choices = {
  entriesMax: [200, 250_000],
  heartbeatMs: [700, 1000, 2000],
  channels: [
    ['device_state', 'mwi'],
    ['device_state', { channel: 'mwi', subscribe: false }],
    ['device_state'],
  ],
  disklessShare: 0.25,
}

export class Topology {
  readonly hosts: Host[] = []
  /** This link keeps a delay that it gets. */
  slowLine: VirtualLine | undefined
  readonly #history: RandomHistory

  constructor(history: RandomHistory) {
    this.#history = history
  }

  get running(): Host[] {
    return this.hosts.filter(({ state }) => state !== 'down')
  }

  /** The running hosts with today's release. */
  get current(): Host[] {
    return this.running.filter(({ release }) => release === undefined)
  }

  /** The hosts whose lamps are shown. A standby is one of them while its partner is down. */
  get active(): Host[] {
    return this.running.filter(({ isStandby, partner }) => !isStandby || partner?.state === 'down')
  }

  /** The graph stays connected without these hosts. */
  get leaves(): Host[] {
    return this.hosts.filter((host) => this.hosts.every(({ parent }) => parent !== host))
  }

  get entityCount(): number {
    return new Set(this.hosts.map(({ entity }) => entity)).size
  }

  /** Creates the hosts, and starts none. */
  async draw(): Promise<void> {
    const history = this.#history
    for (const size of this.#drawSiteSizes()) this.#addSite(size)
    this.#addFirewalls()

    // Earlier releases need forwarding.
    if (history.hub.isForwarding && history.chance(0.2)) await this.#drawReleases()
    const isAllCurrent = this.hosts.every(({ release }) => release === undefined)

    // With a small mesh, small clusters have the gaps that large ones have with the real size.
    if (isAllCurrent) history.hub.meshSize = history.pick([1, 2, 6])

    // Releases before 0.4 do not connect over a slow link.
    if (history.chance(0.3) && isAllCurrent) {
      const near = this.hosts.find(({ line }) => line?.roundTripMs === 3)
      this.slowLine = (near ?? history.pick(this.hosts)).line
    }
  }

  #drawSiteSizes(): number[] {
    const { random } = this.#history
    const count = 2 + Math.floor(39 * random() ** 4)
    const length = this.#history.pick([0, 1, 1, 2, 3])
    const borders = Array.from({ length }, () => 1 + Math.floor(random() * (count - 1)))

    const starts = [0, ...new Set(borders)].sort((a, b) => a - b)
    return starts.map((first, site) => (starts[site + 1] ?? count) - first)
  }

  #addSite(size: number): void {
    const history = this.#history
    const first = this.hosts.length + 1
    const names = Array.from({ length: size }, (_, index) => `server${first + index}`)
    const { line, uplink } = first === 1 ? {} : this.#drawLink(names)
    const hasManyPeers = history.chance(0.5)

    for (const name of names) {
      const local = this.hosts.filter((host) => host.line === line)
      const isFirst = local.length === 0
      const parent = isFirst ? uplink : history.pick(local.filter(({ depth }) => depth < depthMax))
      const single = local.find((host) => host.partner === undefined)
      const partner = history.chance(0.1) ? single : undefined
      const peers = uplink !== undefined && (isFirst || hasManyPeers) ? [`${uplink.name}:4001`] : []
      const entityId = partner?.entity ?? entityIdOf(this.hosts.length + 1)
      history.log(name, 'parent', parent?.name, 'peers', peers, 'partner', partner?.name)

      const settings = this.#drawSettings()
      history.log(name, describeSettings(settings))

      const host = new Host(history, { name, entityId, peers, line, parent }, settings)
      if (partner !== undefined) pair(partner, host)
      this.hosts.push(host)
      history.servers.push(host.server)
    }
  }

  /** Different heartbeats raise an alarm, so all servers get the heartbeat of the first one. */
  #drawSettings(): NodeOptions {
    const settings = this.#history.drawSettings(choices)
    const heartbeatMs = this.hosts[0]?.server.options.heartbeatMs
    return heartbeatMs === undefined ? settings : { ...settings, heartbeatMs }
  }

  #drawLink(names: readonly string[]): { line: VirtualLine; uplink: Host } {
    const history = this.#history
    const options = { roundTripMs: history.pick([3, 20, 40, 100]), nat: history.chance(0.5) }
    history.log('site', names, JSON.stringify(options))

    const open = this.hosts.filter(({ line, depth }) => line?.nat !== true && depth < depthMax - 1)
    return { line: history.hub.line(names, options), uplink: history.pick(open) }
  }

  #addFirewalls(): void {
    const history = this.#history
    const shareInSite = history.pick([0, 0, 0, 0.3, 0.8, 1])
    const shareAcross = history.pick([0, 0, 0.5, 1, 1])
    const isStrict = shareInSite === 1 || shareAcross === 1
    history.log('firewalls', shareInSite, shareAcross)

    for (const [index, a] of this.hosts.entries()) {
      for (const b of this.hosts.slice(0, index)) {
        const share = a.line === b.line ? shareInSite : shareAcross
        if (a.parent === b || !history.chance(share)) continue

        history.hub.firewall(a.name, b.name)
        if (isStrict || history.chance(0.8)) history.hub.firewall(b.name, a.name)
      }
    }
  }

  /** Earlier releases do not relay reliably, and those before 0.4 do not know pairs. */
  async #drawReleases(): Promise<void> {
    const history = this.#history
    const hasPairs = this.hosts.some(({ partner }) => partner !== undefined)
    const releases: Release[] = hasPairs
      ? ['0.4', '0.5', '0.6', '0.7']
      : ['0.2', '0.3', '0.4', '0.5', '0.6', '0.7']

    for (const host of this.leaves) {
      if (host.partner !== undefined || !history.chance(0.3)) continue
      host.release = history.pick(withLaterReleases(releases, history.options))
      host.server.release = await libraryOf(host.release)
      history.log(host.name, 'has release', host.release)
    }
  }
}

function pair(active: Host, standby: Host): void {
  active.partner = standby
  standby.partner = active
  standby.isStandby = true
}
