import { readFileSync } from 'node:fs'
import { createServer } from 'node:https'
import { batchChanges, packageVersionOf, type Product } from './product.ts'

const port = 1234

/**
 * Benchmark adapter for y-websocket. Participants share one Y.Map through its reference
 * server, in the last version that works with Yjs 13.
 */
export const yWebsocket: Product = {
  encryption: 'TLS',
  storedBy: 'one server',
  packages: ['y-websocket', '@y/websocket-server'],
  supportsBursts: true,
  reportsFailure: true,
  presenceIntervalMs: 15_000,
  describeVersion: () =>
    `y-websocket ${packageVersionOf('y-websocket')} with Yjs ${packageVersionOf('yjs')}`,

  async serve({ address, tls }) {
    const { WebSocketServer } = await import('ws')
    const { setupWSConnection } = await import('@y/websocket-server/utils')

    const server = createServer({ cert: readFileSync(tls.certificate), key: readFileSync(tls.key) })
    new WebSocketServer({ server }).on('connection', setupWSConnection)
    await new Promise<void>((resolve) => void server.listen(port, address, resolve))
  },

  async join({ server, number }, onValue) {
    const { Doc } = await import('yjs')
    const { WebsocketProvider } = await import('y-websocket')
    const { WebSocket } = await import('ws')

    const document = new Doc()
    const states = document.getMap<string>('state')
    states.observe(({ keysChanged }) => {
      for (const key of keysChanged) onValue(key as string, states.get(key as string))
    })

    const options = { WebSocketPolyfill: WebSocket as never, disableBc: true }
    const { awareness } = new WebsocketProvider(
      `wss://${server}:${port}`,
      'bench',
      document,
      options,
    )

    const present = new Map<number, string>()
    awareness.on(
      'change',
      ({ added, removed }: { readonly added: number[]; readonly removed: number[] }) => {
        for (const id of added) present.set(id, `Node/${awareness.getStates().get(id)?.['number']}`)
        for (const id of removed) onValue(present.get(id) ?? '', undefined)
      },
    )
    awareness.setLocalState({ number })

    return batchChanges((batch) => {
      document.transact(() => {
        for (const [key, value] of batch) states.set(key, value)
      })
    })
  },
}
