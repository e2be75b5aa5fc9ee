/**
 * Feature flags that any server can change. `PUT /checkout` enables the flag "checkout", `DELETE
 * /checkout` disables it, and `GET /checkout` returns its value.
 */
import { createServer } from 'node:http'
import { createNode, defineChannel } from 'lampfield'

const flags = defineChannel({
  name: 'flags',
  value: (value: unknown): value is boolean => typeof value === 'boolean',
  // `lasting` preserves a flag when the server that set it stops, and `persistent` preserves it
  // when all servers restart.
  lasting: true,
  persistent: true,
})
const node = createNode({ cluster: 'shop', channels: [flags], dataDirectory: 'data' })
await node.start()
// Catch up with the cluster before serving requests, because flags may have changed while this
// server was down.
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

// Close the HTTP server first, because requests in progress still need the node.
const stop = (): void => void server.close(() => void node.stop())
process.once('SIGINT', stop).once('SIGTERM', stop)
