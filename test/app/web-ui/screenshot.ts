/**
 * Regenerates the screenshot in the README. It shows the web UI of one of three daemons on loopback,
 * with the people of a sample office.
 *
 * Usage: `npm run build && npx tsx test/app/web-ui/screenshot.ts [FILE]`
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { chromium } from 'playwright-core'
import { ApiClient } from '../../../src/app/api/client/client.ts'
import { phoneNames } from '../../../src/app/cli/demo/office.ts'
import type { DeviceState } from '../../../src/index.ts'
import { loginUrlOf } from '../../../src/app/api/token.ts'
import { cli, startNode, type DaemonProcess } from '../../support/cli.ts'
import { until } from '../../support/wait.ts'
import { httpToken } from '../../support/http-token.ts'

const [path = 'src/app/web-ui/screenshot.png'] = process.argv.slice(2)
/** The phones that are not idle, by extension. */
const busyPhones: Record<number, DeviceState> = {
  104: 'RINGING',
  107: 'ONHOLD',
  108: 'INUSE',
  111: 'UNAVAILABLE',
  115: 'INUSE',
  118: 'RINGING',
  120: 'ONHOLD',
  125: 'INUSE',
}

const directory = mkdtempSync(join(tmpdir(), 'lampfield-screenshot-'))
const browser = await chromium.launch({ executablePath: '/usr/bin/chromium' })
const nodes: DaemonProcess[] = []
try {
  const key = join(directory, 'key')
  await cli(['keygen', key])
  const clients: ApiClient[] = []
  for (const name of ['pbx1', 'pbx2', 'pbx3']) {
    const joinFlags =
      clients.length === 0
        ? ['--http', '127.0.0.1:0']
        : ['--peer', (await clients[0]!.request('getNode')).addresses[0]!]
    nodes.push(
      await startNode(join(directory, name), [
        '--name',
        name,
        '--cluster',
        'office',
        '--key-file',
        key,
        ...joinFlags,
      ]),
    )
    clients.push(new ApiClient(join(directory, name)))
  }
  await until(
    async () =>
      (await cli(['check', '--others', '2', '--data-dir', join(directory, 'pbx1')])).code === 0,
  )
  for (const [index, name] of phoneNames.flat().entries()) {
    await clients[0]!.request('putValue', { key: `cidname/${101 + index}`, query: { value: name } })
  }
  await clients[0]!.request('setDeviceState', {
    key: 'Custom:night',
    query: { deviceState: 'NOT_INUSE' },
  })
  await clients[0]!.request('setDeviceState', {
    key: 'Custom:DND102',
    query: { deviceState: 'BUSY' },
  })
  await clients[0]!.request('setDeviceState', {
    key: 'Custom:CF105',
    query: { deviceState: 'BUSY' },
  })
  await clients[2]!.request('setDeviceState', { key: 'Pause:113', query: { deviceState: 'INUSE' } })
  await clients[1]!.request('setMailbox', {
    key: '103@default',
    query: { newMessages: 2, oldMessages: 0 },
  })
  for (let number = 101; number <= 136; number += 1) {
    await clients[number % 3]!.request('setDeviceState', {
      key: `PJSIP/${number}`,
      query: { deviceState: busyPhones[number] ?? 'NOT_INUSE' },
    })
  }
  await clients[1]!.request('setDeviceState', {
    key: 'Custom:door',
    query: { deviceState: 'RINGING' },
  })

  const page = await browser.newPage({ viewport: { width: 1340, height: 806 } })
  await page.goto(loginUrlOf((await clients[0]!.request('getNode')).page!, httpToken))
  await page.getByLabel('Group by').selectOption('Person')
  await page.locator('#total', { hasText: '38' }).waitFor()
  await until(async () => (await page.locator('.map line').count()) === 3)
  await page.screenshot({ path })
  process.stdout.write(
    `${path} shows ${await page.getByRole('img', { name: /servers alive/ }).getAttribute('aria-label')}\n`,
  )
} finally {
  await Promise.all([browser.close(), ...nodes.map((node) => node.stop())])
  rmSync(directory, { recursive: true, force: true })
}
