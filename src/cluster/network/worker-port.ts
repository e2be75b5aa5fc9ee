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
 * In a worker, adds a free port on each of the given hosts. A fixed port stays open and comes first,
 * because firewalls, port forwards and the `peers` of other nodes name it.
 */
export async function withWorkerPort(listen: readonly string[]): Promise<readonly string[]> {
  if (!cluster.isWorker) return listen

  const port = await findFreePort()
  const shared = listen.filter((address) => portOf(address) !== 0)
  const hosts = [...new Set(listen.map(withoutPort))]
  return [...shared, ...hosts.map((host) => `${host}/tcp/${port}`)]
}

async function findFreePort(): Promise<number> {
  const server = createServer().listen({ port: 0, exclusive: true })
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  await once(server.close(), 'close')
  return port
}
