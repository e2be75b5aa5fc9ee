/**
 * A server on the guide's recipe for rooms. `GET /ROOM` responds with the server's URL if it owns the
 * room, and otherwise redirects to the owner. `GET /` lists the distances of the other servers.
 * SIGTERM drains the server.
 */
import { once } from 'node:events'
import { createServer, type ServerResponse } from 'node:http'
import { createNode } from 'lampfield'
import { channels, drainRooms, findOwner, hostRooms } from './fragments/room-owners.ts'

const url = process.argv[2]!
const node = createNode({ cluster: 'game', channels })
const stopRequested = once(process, 'SIGTERM')
await node.start()

const findLiveDistances = (): string[] =>
  node.members().flatMap(({ status, distance }) => (status === 'alive' ? distance : []))

async function respond(path: string, response: ServerResponse): Promise<void> {
  response.setHeader('connection', 'close')
  if (path === '/') return void response.end(findLiveDistances().join())

  try {
    const owner = await findOwner(node, path.slice(1), AbortSignal.timeout(5000))
    if (owner === url) response.end(url)
    else response.writeHead(307, { location: owner + path }).end()
  } catch {
    response.writeHead(503).end()
  }
}

const http = createServer(({ url: path = '' }, response) => void respond(path, response))
await once(http.listen(8080), 'listening')

const stopping = new AbortController()
const hosting = hostRooms(node, url, stopping.signal).catch((error) => {
  if (!stopping.signal.aborted) throw error
})
console.log(`Serving ${url}`)

await stopRequested
await drainRooms(node, url, AbortSignal.timeout(5000))
await once(http.close(), 'close')
stopping.abort()
await hosting
await node.stop({ handOverMs: 3000 })
