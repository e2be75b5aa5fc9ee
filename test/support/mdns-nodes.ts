/**
 * A script that runs the mDNS discovery of many nodes in one process, as if they were all connected
 * to each other. Its argument is the number of nodes. It prints a line once all have started.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { start } from '@libp2p/interface'
import type { MulticastDNSComponents } from '@libp2p/mdns'
import { createLibp2p } from 'libp2p'
import { systemClock } from '../../src/engine/basics/clock.ts'
import { silentLog } from '../../src/engine/basics/log.ts'
import { createIdentity } from '../../src/engine/network/identity.ts'
import { MdnsSupplement } from '../../src/engine/libp2p/discovery/mdns-supplement.ts'
import { Mdns } from '../../src/engine/libp2p/discovery/mdns.ts'
import { protocolsOf } from '../../src/engine/libp2p/protocols.ts'
import { Telemetry } from '../../src/engine/basics/telemetry.ts'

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
    isLimitedToInterfaces: false,
    onOtherCluster() {},
    onPortTaken() {},
  })
  await supplement.start()

  // Space out the starts, because this one process has to handle every packet once per node.
  await sleep(2 * count)
}
process.stdout.write('started\n')
