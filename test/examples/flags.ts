/**
 * Feature flags that every server can change: PUT /checkout switches one on, DELETE /checkout off,
 * and GET /checkout shows it.
 */
import { createServer } from 'node:http'
import { createNode, defineChannel } from 'lampfield'

const flags = defineChannel({
  name: 'flags',
  value: (value: unknown): value is boolean => typeof value === 'boolean',
  // A flag stays as it is when the server that set it ends, and when all servers restart.
  lasting: true,
  persistent: true,
})
const node = createNode({ cluster: 'shop', channels: [flags], dataDirectory: 'data' })
await node.start()
// The flags can have changed while this server was away.
await node.settled()

const server = createServer((request, response) => {
  const flag = request.url!.slice(1)
  const change = { PUT: true, DELETE: false }[request.method!]
  const changed = change === undefined ? Promise.resolve() : node.set(flags, flag, change)
  changed.then(
    () => response.end(String(node.get(flags, flag) ?? false)),
    (error: Error) => response.writeHead(400).end(error.message),
  )
}).listen(8080)

// Requests in progress still need the node.
process.once('SIGTERM', () => server.close(() => void node.stop()))
