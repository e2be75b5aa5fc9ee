/** The child process of `real-world.ts`. It runs a driver with libp2p, and takes calls over IPC. */
import { systemClock } from '../../../src/engine/basics/clock.ts'
import { silentLog } from '../../../src/engine/basics/log.ts'
import { createIdentity } from '../../../src/engine/network/identity.ts'
import { Libp2pNetwork } from '../../../src/engine/libp2p/libp2p-network.ts'
import '../save-compile-cache.ts'
import { callDriver, Driver, type DriverMethod, type NetworkEvent } from './driver.ts'

export interface Call {
  readonly id: number
  readonly method: DriverMethod
  readonly args: readonly unknown[]
}

export type Reply =
  | { readonly event: NetworkEvent }
  | { readonly id: number; readonly result?: unknown; readonly error?: string }

const send = (reply: Reply): void => void process.send!(reply)

const network = new Libp2pNetwork({
  cluster: 'contract',
  listen: [],
  mdns: process.argv.includes('--mdns'),
  clusterKeys: [new Uint8Array(32).fill(7)],
  log: silentLog,
})
const driver = new Driver(network, createIdentity(), systemClock, (event) => send({ event }))

process.on('message', ({ id, method, args }: Call) => {
  callDriver(driver, method, args).then(
    (result) => send({ id, result }),
    (error: unknown) => send({ id, error: String(error) }),
  )
})
process.once('disconnect', () => process.exit())
send({ id: 0 })
