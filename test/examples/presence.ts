/**
 * Who is online in a chat with several servers. Each server knows the users of all. When a server
 * dies, its users are gone everywhere.
 */
import { createNode, defineChannel, isFiniteNumber, sumReducer } from 'lampfield'
import { WebSocketServer } from 'ws'

/** How many connections each user has, on all servers together. */
const online = defineChannel({ name: 'online', value: isFiniteNumber, reducer: sumReducer })
const node = createNode({ cluster: 'chat', channels: [online] })
await node.start()

const port = Number(process.env['PORT'] ?? 8080)
new WebSocketServer({ port }).on('connection', (socket, { url = '' }) => {
  const user = url.slice(1)
  const tell = (): void => socket.send(JSON.stringify(node.list(online).map(({ key }) => key)))
  const leaving = new AbortController()
  node.addEventListener('change', tell, { channel: online, signal: leaving.signal })
  // A name can be too long, for example.
  node.set(online, user, (node.own(online, user) ?? 0) + 1).catch(() => socket.close())
  socket.on('close', () => {
    leaving.abort()
    const left = (node.own(online, user) ?? 0) - 1
    void (left > 0 ? node.set(online, user, left) : node.unset(online, user))
  })
})
