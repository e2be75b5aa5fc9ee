/**
 * Tracks free capacity across servers. `GET /` returns the total number of free places, and `POST
 * /` books one place on this server.
 */
import { createNode, defineChannel, isFiniteNumber, sumReducer } from 'lampfield'
import { serve } from './serve.ts'

const free = defineChannel({ name: 'free', value: isFiniteNumber, reducer: sumReducer })
const node = createNode({ cluster: 'rooms', channels: [free] })
node.addEventListener('change', ({ detail }) => console.log(`Free places: ${detail.after ?? 0}`), {
  channel: free,
})
// `serve` waits for the other copies.
await node.start({ waitForJoin: false })
await node.set(free, 'places', 10)

await serve(node, (request, response) => {
  const own = node.own(free, 'places')!
  const isBooking = request.method === 'POST'
  if (isBooking && own > 0) void node.set(free, 'places', own - 1)
  response.end(isBooking && own === 0 ? 'no place is free here' : String(node.get(free, 'places')))
})
