/** Tests that an address from outside is used only if it can be dialled. */
import { createNode, type NodeOptions } from 'lampfield'
import { describe, expect, test } from 'vitest'
import { silentLog } from '../../../src/engine/basics/log.ts'
import { Libp2pNetwork } from '../../../src/engine/libp2p/libp2p-network.ts'
import { ObservedHosts } from '../../../src/engine/network/observed-hosts.ts'
import { resolveDnsAddress } from '../../../src/engine/libp2p/resolver.ts'
import { until } from '../../support/wait.ts'

const undialable = [
  '/ip4/127.0.0.1/tcp/70000',
  '/ip4/127.0.0.1/tcp/0',
  '/ip4/127.0.0.1/tcp/-1',
  '/ip4/127.0.0.1/udp/4001',
  '/ip4/127.0.0.1',
  '/ip4/127.0.0.256/tcp/4001',
  '/ip6/127.0.0.1/tcp/4001',
  'pbx2',
  '',
]

async function startNode(options: NodeOptions) {
  const node = createNode({ mdns: false, listen: ['127.0.0.1:0'], ...options })
  await node.start({ waitForJoin: false })
  return node
}

describe('an address that cannot be dialled', () => {
  test("is left out of a member's description, which is still accepted", async () => {
    class OddNetwork extends Libp2pNetwork {
      override addresses = (): string[] => [...undialable, ...super.addresses()]
    }
    const listen = ['/ip4/127.0.0.1/tcp/0']
    const clusterKeys = [new Uint8Array(32)]
    const options = { cluster: 'lampfield', listen, mdns: false, clusterKeys, log: silentLog }
    await using node = await startNode({ clusterKey: clusterKeys })
    await using odd = await startNode({
      name: 'odd',
      peers: node.addresses(),
      network: () => new OddNetwork(options),
    })

    const findMember = () => node.members().find(({ name }) => name === 'odd')
    await until(() => findMember()?.status === 'alive')
    expect(findMember()!.addresses).toEqual([odd.addresses().at(-1)])
  })

  test('is left out of the known servers in the store', async () => {
    await using other = await startNode({})
    const server = {
      entity: '02:00:00:00:00:02',
      name: 'other',
      peer: '',
      addresses: [...undialable, ...other.addresses()],
      observedAddresses: undialable,
    }
    const records = new Map([['servers', [server]]])
    await using node = await startNode({
      storage: async () => ({ read: async () => records, async write() {}, async close() {} }),
    })

    await until(() => node.members().some(({ status }) => status === 'alive'))
    expect(node.stats()).toMatchObject({ dials_failed: 0, internal_errors: 0 })
  })

  test.for([
    '/ip4/0.0.0.0',
    '/ip4/224.0.0.251',
    '/ip4/255.255.255.255',
    '/ip6/::',
    '/ip6/ff02::fb',
  ])('is not published if a peer claims to see this node at %s', (host) => {
    const ownAddresses = ['/ip4/10.0.0.1/tcp/4001']
    const observedHosts = new ObservedHosts()
    observedHosts.add('/ip4/192.0.2.1/tcp/50000/p2p/peer', ownAddresses)
    observedHosts.add(`${host}/tcp/50000`, ownAddresses)

    expect(observedHosts.addresses(ownAddresses)).toEqual(['/ip4/192.0.2.1/tcp/4001'])
  })

  test('is no result of a DNS lookup', async () => {
    // The resolver returns a numeric name as it is, without asking a name server.
    const lookup = resolveDnsAddress('/dns4/0.0.0.0/tcp/4001', new AbortController().signal)
    await expect(lookup).rejects.toThrow('0.0.0.0 has no address that can be dialled')
  })
})
