/** Starts and stops the web server of `flags.ts`, `lamp-page.ts` and `slots.ts`. */
import { once } from 'node:events'
import { createServer, type RequestListener, type Server } from 'node:http'
import type { Node } from 'lampfield'

// A signal only requests the stop, so that the program never uses a node that has stopped.
const stopping = new AbortController()
const { signal } = stopping
// Not `once`: under npm, one Ctrl-C can arrive twice.
process.on('SIGINT', () => stopping.abort()).on('SIGTERM', () => stopping.abort())

/** Serves requests once the node is ready. A signal stops both the web server and the node. */
export async function serve(node: Node, handleRequest: RequestListener): Promise<void> {
  const server = createServer(handleRequest)
  console.log('Looking for other copies...')
  await node.until(() => signal.aborted || node.isReady())
  if (!signal.aborted) {
    console.log(`Listening on http://127.0.0.1:${await listenOnFreePort(server)}/`)
  }

  function stop(): void {
    // Close the web server first, because its requests need the node.
    server.close().closeAllConnections()
    // With `peers` and no data directory, this rejects if no other copy has the last writes.
    node.stop({ handOverMs: 3000 }).catch((error: Error) => {
      console.error(error.message)
      process.exitCode = 1
    })
  }
  if (signal.aborted) stop()
  else signal.addEventListener('abort', stop)
}

async function listenOnFreePort(server: Server): Promise<number> {
  for (let port = 8080; ; port += 1) {
    try {
      await once(server.listen(port, '127.0.0.1'), 'listening')
      return port
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EADDRINUSE') throw error
    }
  }
}
