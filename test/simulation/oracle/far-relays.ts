/**
 * Recognises a limit that `troubleshooting.md` names under "Lamps blink": two servers that have
 * both been near a third node count as near each other. If a firewall makes them communicate
 * through a far relay, a short outage of the relay's link can make their lamps blink.
 *
 * The rule reads only the simulated network. It never asks a node which servers it takes for near.
 */
import type { VirtualLan, VirtualLine, VirtualServer } from 'lampfield/testing'
import { limits } from '../../../src/engine/network/limits.ts'

/** The outage of one WAN link, while all of `hosts` are running. */
interface Outage {
  readonly wanLink: VirtualLine
  readonly hosts: readonly string[]
}

export class FarRelayLimit {
  /** For each recorded node, the hosts to which it had a near connection. */
  readonly #nearHostSets: Set<string>[] = []

  constructor(private readonly hub: VirtualLan) {}

  /** Records a node's current connections. Call it before a temporary node ends. */
  recordConnections({ name, network }: VirtualServer, servers: readonly VirtualServer[]): void {
    const nearServers = servers.filter(
      (server) => network.neighbours.has(server.node.peer) && this.#isNear(name, server.name),
    )
    this.#nearHostSets.push(new Set(nearServers.map((server) => server.name)))
  }

  /**
   * Returns whether an outage may make the lamp of one host blink on another. A third node that
   * still runs need not be recorded: it is a near relay, so the limit does not apply.
   */
  excuses(viewer: string, owner: string, outage: Outage): boolean {
    return (
      this.#nearHostSets.some((hosts) => hosts.has(viewer) && hosts.has(owner)) &&
      this.hub.hasFirewall(viewer, owner) &&
      this.hub.hasFirewall(owner, viewer) &&
      outage.wanLink.roundTripMs >= limits.nearRoundTripMs &&
      !this.#reachableFrom(viewer, outage).has(owner)
    )
  }

  #isNear(a: string, b: string): boolean {
    const roundTripMs = this.hub.route(a, b).reduce((sum, [link]) => sum + link.roundTripMs, 0)
    return roundTripMs < limits.nearRoundTripMs
  }

  /** Returns the hosts that the network lets a host reach during an outage, also through relays. */
  #reachableFrom(first: string, { wanLink, hosts }: Outage): Set<string> {
    const canConnect = (a: string, b: string): boolean =>
      (this.#canDial(a, b) || this.#canDial(b, a)) &&
      this.hub.route(a, b).every(([link]) => link !== wanLink)

    const reachable = new Set([first])
    for (const relay of reachable) {
      for (const host of hosts) if (canConnect(relay, host)) reachable.add(host)
    }
    return reachable
  }

  #canDial(from: string, to: string): boolean {
    const host = this.hub.host(from)
    const address = `/ip4/${this.hub.resolve(host, to)}/tcp/4001`
    return this.hub.locate(host, address).firewall === undefined
  }
}
