/**
 * Checks that real libp2p nodes converge under the topologies and faults that the tests in
 * `test/engine/membership` cover in virtual time.
 */
import { createNode, type Node, type NodeOptions } from 'lampfield'
import { describe, expect, test, type TestContext } from 'vitest'
import { readOptions } from '../../../src/engine/options.ts'
import { Libp2pNetwork } from '../../../src/engine/libp2p/libp2p-network.ts'
import { fullTest } from '../../support/full-level.ts'
import { sleep, until } from '../../support/wait.ts'
import { startCluster } from '../../support/servers.ts'
import { pbxProfile } from '../../../src/pbx/node.ts'

/** In-process nodes on loopback, where `mayDial` acts as a firewall between each pair of nodes. */
class FirewalledCluster {
  readonly nodes: Node[] = []

  constructor(
    readonly t: TestContext,
    readonly mayDial: (from: string, to: string) => boolean,
  ) {}

  async start(
    name: string,
    peers: readonly Node[],
    options: NodeOptions = {},
    isStandby = false,
  ): Promise<Node> {
    const nodeOptions = {
      name,
      mdns: false,
      listen: ['127.0.0.1:0'],
      peers: peers.flatMap((peer) => peer.addresses()),
      ...options,
    }
    const isOpen = (address: string): boolean =>
      this.nodes.some((to) => to.addresses().includes(address) && this.mayDial(name, to.name))
    class FirewalledNetwork extends Libp2pNetwork {
      override dial(
        addresses: readonly string[],
        peer?: string,
        responseMs?: number,
      ): Promise<string | undefined> {
        return super.dial(addresses.filter(isOpen), peer, responseMs)
      }
    }
    const node = createNode({
      ...nodeOptions,
      network: () => new FirewalledNetwork(readOptions(nodeOptions, pbxProfile)),
    })
    this.t.onTestFinished(async () => {
      this.nodes.length = 0
      await node.stop()
    })
    await node.start({ prepare: async () => node.standBy(isStandby) })
    await node.set('device_state', name, 'INUSE')
    this.nodes.push(node)
    return node
  }
}

describe('the convergence of real nodes', () => {
  fullTest(
    'two sites of 7 servers share all states over the one link between them, which comes up last',
    async (t) => {
      let isLinkUp = false
      const cluster = new FirewalledCluster(
        t,
        (from, to) => from[0] === to[0] || (isLinkUp && from === 'b0' && to === 'a0'),
      )
      const { nodes } = cluster
      for (const site of ['a', 'b']) {
        const first = await cluster.start(`${site}0`, nodes.slice(0, 1))
        for (let number = 1; number < 7; number += 1) {
          await cluster.start(`${site}${number}`, [first])
        }
      }
      // All 14 nodes share this process, so their 42 handshakes take minutes on a busy machine.
      const hasJoinedSite = (node: Node): boolean =>
        node.stats()['connections'] === 6 && node.list('device_state').length === 7
      await until(() => nodes.every(hasJoinedSite), 200_000)
      // Give gossipsub time to fill its mesh with peers from the same site before the link comes up.
      await sleep(1000)
      isLinkUp = true
      await until(() => nodes.every((node) => node.list('device_state').length === 14))
      await sleep(3000)

      // Changes must cross the link by gossip, rather than each needing a sync request.
      const seen: unknown[] = []
      nodes[6]!.addEventListener('change', ({ detail }) => seen.push(detail.after))
      const states = Array.from({ length: 100 }, (_, index) =>
        index % 2 === 0 ? 'RINGING' : 'INUSE',
      )
      const requestsBefore = nodes[0]!.stats()['questions']!
      for (const [index, state] of states.entries()) {
        await nodes[13]!.set('device_state', 'b6', state)
        await until(() => seen.length > index)
      }
      expect(seen).toEqual(states)
      expect(nodes[0]!.stats()['questions']! - requestsBefore).toBeLessThan(states.length / 2)
      for (const node of nodes) expect(await node.check()).toMatchObject({ agreed: true })
    },
  )

  fullTest(
    'a node whose event loop is blocked for 0.8 s of every 2 drops a leader that has lost power',
    async (t) => {
      const [leader, observer, third] = await startCluster(t, [
        { name: 'leader' },
        { name: 'observer' },
        { name: 'third' },
      ])
      await leader.run(({ node }) => node.set('device_state', 'PJSIP/alice', 'INUSE'))
      await observer.until(
        ({ node }) =>
          node.get('device_state', 'PJSIP/alice') === 'INUSE' &&
          node.leader('device_state')?.name === 'leader',
      )
      await observer.run(
        () =>
          void setInterval(
            () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 800),
            2000,
          ),
      )
      await sleep(5000)
      leader.signal('SIGSTOP')
      await observer.until(({ node }) => node.get('device_state', 'PJSIP/alice') === undefined)
      for (const server of [observer, third]) {
        await server.until(({ node }) => node.leader('device_state')?.name !== 'leader')
        const dead = await server.run(({ events }) =>
          events.flatMap(({ detail }) => (detail.to === 'dead' ? detail.name : [])),
        )
        expect(dead).toEqual(['leader'])
      }
    },
  )

  test('a branch joins while another branch behind NAT runs a standby pair', async (t) => {
    const cluster = new FirewalledCluster(t, (from, to) => to === 'office' || from[0] === to[0])
    const office = await cluster.start('office', [])
    const entityId = '02:00:00:00:00:77'
    await cluster.start('pair1', [office], { entityId })
    await cluster.start('pair2', [office], { entityId }, true)
    await until(() => office.members().length === 3)
    const branch = await cluster.start('branch', [office])
    expect(await branch.settled()).toMatchObject({ agreed: true })
    await expect
      .poll(() => branch.members().map(({ name, standby }) => (standby ? `(${name})` : name)))
      .toEqual(['branch', 'office', 'pair1', '(pair2)'])
  })
})
