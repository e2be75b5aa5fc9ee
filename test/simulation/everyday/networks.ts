/**
 * Typical network layouts for the everyday comparison. The first server of each is in the head
 * office.
 */
import type { VirtualCluster } from 'lampfield/testing'

/** Creates the WAN links of a network, and returns the `peers` option of each server, by name. */
type NetworkBuilder = (hub: VirtualCluster['hub']) => Record<string, string[]>

const dslLink = { roundTripMs: 60, kbitPerSecond: 2000 }

const meshNetwork =
  (roundTripMs: number): NetworkBuilder =>
  (hub) => {
    const names = Array.from({ length: 10 }, (_, index) => `site${index + 1}`)
    for (const name of names.slice(1)) hub.line([name], { roundTripMs, kbitPerSecond: 10_000 })
    return Object.fromEntries(
      names.map((name) => [name, names.filter((otherName) => otherName !== name)]),
    )
  }

export const networks = {
  lan: () => ({ pbx1: [], pbx2: [], pbx3: [] }),

  /** With more than ten servers, heartbeats slow down, and failure detection relies on the pings. */
  'large-lan': () =>
    Object.fromEntries(Array.from({ length: 16 }, (_, index) => [`pbx${index + 1}`, []])),

  /**
   * Two routed subnets. mDNS does not cross the router, so each server lists the other as a peer.
   */
  subnets(hub) {
    hub.line(['pbx2'], { roundTripMs: 1 })
    return { pbx1: ['pbx2'], pbx2: ['pbx1'] }
  },

  branches(hub) {
    for (const name of ['branch1', 'branch2']) hub.line([name], dslLink)
    return { pbx1: [], pbx2: [], branch1: ['pbx1'], branch2: ['pbx1'] }
  },

  /**
   * A branch behind NAT that can reach only pbx1, so its traffic to other servers must be relayed.
   */
  relay(hub) {
    hub.line(['branch'], { ...dslLink, nat: true })
    for (const name of ['pbx2', 'job']) hub.firewall('branch', name)
    return { pbx1: [], pbx2: [], branch: ['pbx1'] }
  },

  'mesh-80ms': meshNetwork(80),
  'mesh-300ms': meshNetwork(300),
} satisfies Record<string, NetworkBuilder>
