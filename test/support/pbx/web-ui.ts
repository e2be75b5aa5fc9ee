/** Opens the web UI of a test server, whose network namespace a browser cannot reach directly. */
import { once } from 'node:events'
import { connect, createServer, type AddressInfo } from 'node:net'
import { pipeline } from 'node:stream'
import { chromium, type Page } from 'playwright-core'
import { onTestFinished } from 'vitest'
import type { PbxServer } from './server.ts'

/** Relays a loopback port to the node's control socket until the current test finishes. */
export async function openWebUi(server: PbxServer, query: string): Promise<Page> {
  const socketPath = `/proc/${server.pid}/root/var/lib/lampfield/control.sock`
  const relay = createServer((client) => {
    pipeline(client, connect(socketPath), client, () => client.destroy())
  })
  await once(relay.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void relay.close())

  const browser = await chromium.launch({ executablePath: '/usr/bin/chromium' })
  onTestFinished(() => browser.close())
  const page = await browser.newPage()
  await page.goto(`http://127.0.0.1:${(relay.address() as AddressInfo).port}/${query}`)
  return page
}
