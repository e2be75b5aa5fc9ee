/**
 * A live page of busy lamps. Each copy has one phone, which the buttons on its page control, and
 * shows the phones of all copies.
 */
import { once } from 'node:events'
import type { ServerResponse } from 'node:http'
import { createNode, deviceStates } from 'lampfield'
import { serve } from './serve.ts'

const phone = `PJSIP/${process.pid}`
const page = `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<title>Lamps</title>
<style>
  body { font: 1.25rem/2 system-ui; margin: 2rem }
  li::marker { content: '● '; color: green }
  .RINGING::marker { color: orange }
  .INUSE::marker { color: red }
</style>
<h1>This is ${phone}</h1>
<button value="RINGING">Ring</button>
<button value="INUSE">Pick up</button>
<button value="NOT_INUSE">Hang up</button>
<ul></ul>
<script>
  for (const button of document.querySelectorAll('button')) {
    button.onclick = () => fetch(button.value, { method: 'PUT' })
  }

  const lamps = document.querySelector('ul')
  const changes = new EventSource('/changes')
  changes.onmessage = ({ data }) => {
    const { key, after } = JSON.parse(data)
    const lamp = document.getElementById(key) ?? lamps.appendChild(document.createElement('li'))
    if (after === undefined) lamp.remove()
    else Object.assign(lamp, { id: key, className: after, textContent: key + ': ' + after })
  }
  changes.onerror = () => {
    lamps.replaceChildren('Waiting for this copy to start again...')
    changes.onopen = () => location.reload()
  }
</script>`

const node = createNode({ cluster: 'lamps' })
node.addEventListener(
  'change',
  ({ detail }) => console.log(`${detail.key}: ${detail.after ?? 'gone'}`),
  { channel: 'device_state' },
)
// `serve` waits for the other copies.
await node.start({ waitForJoin: false })
await node.set('device_state', phone, 'NOT_INUSE')

await serve(node, ({ method, url }, response) => {
  const state = deviceStates.find((name) => url === `/${name}`)
  if (method === 'PUT' && state !== undefined) {
    void node.set('device_state', phone, state)
    response.end()
  } else if (url === '/changes') {
    void streamChanges(response)
  } else {
    response.writeHead(200, { 'content-type': 'text/html' }).end(page)
  }
})

/** Sends server-sent events. A slow browser gets only the latest state of each phone. */
async function streamChanges(response: ServerResponse): Promise<void> {
  const closed = new AbortController()
  const { signal } = closed
  response.on('close', () => closed.abort())
  response.writeHead(200, { 'content-type': 'text/event-stream', 'cache-control': 'no-store' })

  for await (const change of node.watch('*', { channel: 'device_state', initial: true, signal })) {
    const hasRoom = response.write(`data: ${JSON.stringify(change)}\n\n`)
    // The wait rejects when the browser disconnects, which also ends the watch.
    if (!hasRoom) await once(response, 'drain', { signal }).catch(() => {})
  }
  response.end()
}
