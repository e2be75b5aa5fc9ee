/**
 * The discovery of many nodes in one process, as if all were connected with each other. Its
 * argument is their number. It prints a line when all have started.
 */
import '../../src/cluster/network/workarounds/compat-node-20.ts'
import { setTimeout as sleep } from 'node:timers/promises'
import { start } from '@libp2p/interface'
import type { MulticastDNSComponents } from '@libp2p/mdns'
import { createLibp2p } from 'libp2p'
import { silentLog, systemClock } from '../../src/cluster/environment.ts'
import { createIdentity } from '../../src/cluster/network/identity.ts'
import { MdnsSupplement } from '../../src/cluster/network/discovery/mdns-supplement.ts'
import { Mdns } from '../../src/cluster/network/discovery/mdns.ts'
import { protocolsOf } from '../../src/cluster/network/protocols.ts'
import { Telemetry } from '../../src/cluster/telemetry.ts'

const count = Number(process.argv[2])
const { services } = await createLibp2p({
  start: false,
  services: { shared: (components: MulticastDNSComponents) => ({ components }) },
})

for (let index = 0; index < count; index += 1) {
  const options = {
    serviceTag: protocolsOf('crowd').serviceTag,
    peer: createIdentity().peerId,
    addresses: () => [`/ip4/10.77.0.1/tcp/${5000 + index}`],
    telemetry: new Telemetry(silentLog, systemClock),
    onPeer() {},
  }

  const mdns = new Mdns({ ...options, neighbourCount: () => count - 1 })
  await start(...mdns.peerDiscovery.map((create) => create(services.shared.components)), mdns)

  const supplement = new MdnsSupplement({
    ...options,
    cluster: 'crowd',
    isConnected: () => true,
    isInterfaceChosen: false,
    onOtherCluster() {},
    onPortTaken() {},
  })
  await supplement.start()

  // This process handles each packet once for each node.
  await sleep(2 * count)
}
process.stdout.write('started\n')
