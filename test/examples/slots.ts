/**
 * Tracks free capacity across servers. `GET /` returns the total number of free places, and `POST
 * /` books one place on this server.
 */
import { createServer } from 'node:http'
import { createNode, defineChannel, isFiniteNumber, sumReducer } from 'lampfield'

const free = defineChannel({ name: 'free', value: isFiniteNumber, reducer: sumReducer })
const node = createNode({ cluster: 'rooms', channels: [free] })
await node.start()
await node.set(free, 'places', 10)

const server = createServer((request, response) => {
  const own = node.own(free, 'places')!
  const isBooking = request.method === 'POST'
  if (isBooking && own > 0) void node.set(free, 'places', own - 1)
  response.end(isBooking && own === 0 ? 'no place is free here' : String(node.get(free, 'places')))
}).listen(8080)

// Close the HTTP server first, because requests in progress still need the node.
const stop = (): void => void server.close(() => void node.stop())
process.once('SIGINT', stop).once('SIGTERM', stop)
