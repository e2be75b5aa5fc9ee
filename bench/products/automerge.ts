import { readFileSync } from 'node:fs'
import { createServer } from 'node:https'
import type { DocHandle, PeerId } from '@automerge/automerge-repo'
import type { Product } from './product.ts'

const port = 3030

type States = Record<string, string>

/** One document, through a repository that all others synchronise with. */
export const automerge: Product = {
  encryption: 'TLS',
  keeper: 'every node',
  takesBursts: true,
  reportsDeath: false,
  async serve({ address, tls }) {
    const [{ Repo }, { WebSocketServerAdapter }, { WebSocketServer }] = await Promise.all([
      import('@automerge/automerge-repo'),
      import('@automerge/automerge-repo-network-websocket'),
      import('ws'),
    ])
    const server = createServer({ cert: readFileSync(tls.certificate), key: readFileSync(tls.key) })
    const adapter = new WebSocketServerAdapter(new WebSocketServer({ server }) as never)
    const repository = new Repo({
      peerId: 'server' as PeerId,
      network: [adapter],
      sharePolicy: async () => false,
    })
    const { url } = repository.create<States>({})
    // A participant asks for the address of the document first.
    server.on('request', (_, response) => response.end(url))
    await new Promise<void>((resolve) => void server.listen(port, address, resolve))
  },
  async join({ server, number }, seen) {
    const [{ Repo }, { WebSocketClientAdapter }] = await Promise.all([
      import('@automerge/automerge-repo'),
      import('@automerge/automerge-repo-network-websocket'),
    ])
    const url = await (await fetch(`https://${server}:${port}`)).text()
    const repository = new Repo({
      peerId: `node${number}` as PeerId,
      network: [new WebSocketClientAdapter(`wss://${server}:${port}`)],
    })
    const handle: DocHandle<States> = await repository.find<States>(url as never)
    const show = (key: string): void => seen(key, handle.doc()[key])
    handle.on('change', ({ patches }) =>
      new Set(patches.map(({ path }) => String(path[0]))).forEach(show),
    )
    Object.keys(handle.doc()).forEach(show)
    return (key, value) =>
      handle.change((states) => {
        states[key] = value
      })
  },
}
