/**
 * Tracks who is online in a chat that runs on several servers. Every server sees the users of all
 * servers. When a server dies, its users disappear from every list.
 */
import { createServer } from 'node:http'
import { createNode, defineChannel, isFiniteNumber, sumReducer } from 'lampfield'
import { WebSocketServer } from 'ws'

/** How many connections each user has, on all servers together. */
const online = defineChannel({ name: 'online', value: isFiniteNumber, reducer: sumReducer })
const node = createNode({ cluster: 'chat', channels: [online] })
// A signal can arrive during the start. Not `once`: under npm, one Ctrl-C can arrive twice.
const stopRequested = new Promise((resolve) => process.on('SIGINT', resolve).on('SIGTERM', resolve))
await node.start()

let port = 8080
const http = createServer((_, response) => response.end('Connect a WebSocket.'))
http.listen(port, '127.0.0.1')
const server = new WebSocketServer({ server: http })
server.on('listening', () => console.log(`Listening on ws://127.0.0.1:${port}/`))
server.on('error', (error: NodeJS.ErrnoException) => {
  if (error.code !== 'EADDRINUSE') throw error
  http.listen(++port, '127.0.0.1')
})

server.on('connection', (socket, { url = '' }) => {
  const user = url.slice(1)
  // `set` rejects an invalid key, such as an empty or overlong user name.
  node.set(online, user, (node.own(online, user) ?? 0) + 1).catch(() => socket.close())
  socket.on('error', console.error)
  socket.on('close', () => {
    // A socket can close after the node has stopped.
    if (node.status !== 'running') return

    const left = (node.own(online, user) ?? 0) - 1
    void (left > 0 ? node.set(online, user, left) : node.unset(online, user))
  })
})

// A server that joins brings many changes at once, so one list is sent for all of them.
let timer: NodeJS.Timeout | undefined
node.addEventListener('change', () => {
  timer ??= setTimeout(broadcast, 100)
})

function broadcast(): void {
  timer = undefined
  if (node.status !== 'running') return

  const users = JSON.stringify(node.list(online).map(({ key }) => key))
  console.log(`Online: ${users}`)
  for (const socket of server.clients) socket.send(users)
}
broadcast()

void stopRequested.then(async () => {
  http.close().closeAllConnections()
  for (const socket of server.clients) socket.terminate()
  await node.stop()
})
