/**
 * Feature flags that any server can change. `PUT /checkout` enables the flag "checkout", `DELETE
 * /checkout` disables it, and `GET /checkout` returns its value.
 */
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createNode, defineChannel, LampfieldError, type Node } from 'lampfield'
import { serve } from './serve.ts'

const flags = defineChannel({
  name: 'flags',
  value: (value: unknown): value is boolean => typeof value === 'boolean',
  // A lasting flag outlives the server that set it. The data directory also preserves it when all
  // servers restart.
  lasting: true,
})

/** Each node locks its data directory, so take the first one that no other copy is using. */
async function startNode(): Promise<Node> {
  for (let copy = 1; ; copy += 1) {
    const dataDirectory = join(tmpdir(), 'lampfield-flags', String(copy))
    const node = createNode({ cluster: 'flags', channels: [flags], dataDirectory })
    try {
      // `serve` waits for the other copies.
      await node.start({ waitForJoin: false })
      console.log(`Saving the flags in ${dataDirectory}`)
      return node
    } catch (error) {
      if (!(error instanceof LampfieldError && error.code === 'data-directory-in-use')) throw error
    }
  }
}

async function printFlags(node: Node): Promise<void> {
  for await (const { key, after } of node.watch(flags, '*', { initial: true })) {
    console.log(`${key} is ${after === true ? 'on' : 'off'}`)
  }
}

const node = await startNode()
void printFlags(node)

await serve(node, (request, response) => {
  const flag = request.url!.slice(1)
  const change = { PUT: true, DELETE: false }[request.method!]
  const changed = change === undefined ? Promise.resolve() : node.set(flags, flag, change)
  changed.then(
    () => response.end(String(node.get(flags, flag) ?? false)),
    (error: Error) => response.writeHead(400).end(error.message),
  )
})
