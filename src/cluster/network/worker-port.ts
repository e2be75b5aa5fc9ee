/**
 * The workers of `node:cluster` share every port that they listen on, even port 0, and the primary
 * process hands each connection to any of them. So a worker also needs a port of its own, at which
 * other nodes can dial that one worker.
 */
import cluster from 'node:cluster'
import { once } from 'node:events'
import { createServer, type AddressInfo } from 'node:net'
import { portOf, withoutPort } from './address.ts'

/**
 * In a worker, adds a free port on each of the given hosts, which replaces port 0. A fixed port
 * stays open and comes first, because firewalls, port forwards and the `peers` of other nodes name it.
 */
export async function withWorkerPort(listen: readonly string[]): Promise<readonly string[]> {
  if (!cluster.isWorker) return listen

  const addresses = listen.filter((address) => portOf(address) !== 0)
  // Each host gets a different port, because a wildcard address overlaps with the specific ones.
  for (const host of new Set(listen.map(withoutPort))) {
    addresses.push(`${host}/tcp/${await findFreePort()}`)
  }
  return addresses
}

async function findFreePort(): Promise<number> {
  const server = createServer().listen({ port: 0, exclusive: true })
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  await once(server.close(), 'close')
  return port
}
