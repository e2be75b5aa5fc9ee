/** Tests the web UI of a daemon that already has as many event streams as it allows. */
import { chromium } from 'playwright-core'
import { expect, onTestFinished, test } from 'vitest'
import { hasPrerequisites } from '../../support/machine.ts'
import { NodeWithApi } from '../../support/served-node.ts'

test.runIf(hasPrerequisites('chromium'))(
  'a web UI whose event stream is refused says why, backs off, and recovers',
  async () => {
    await using served = await NodeWithApi.start('pbx1')
    await served.node.set('device_state', 'PJSIP/100', 'INUSE')
    const others = await Promise.all(
      Array.from({ length: 64 }, () => fetch(`${served.url}/api/v1/events`)),
    )
    const browser = await chromium.launch({ executablePath: '/usr/bin/chromium' })
    onTestFinished(() => browser.close())
    const page = await browser.newPage()
    await page.clock.install()

    let streamRequests = 0
    page.on('request', (request) => {
      if (request.resourceType() === 'eventsource') streamRequests += 1
    })
    await page.goto(served.url)
    await page.getByRole('alert').getByText('64 event streams are open').waitFor()

    // Pauses of 5, 10, 20 and 40 seconds leave room for three more attempts in a minute.
    const passSeconds = async (seconds: number): Promise<void> => {
      for (let passed = 0; passed < seconds; passed += 2) {
        await page.clock.runFor(2000)
        await page.evaluate(`fetch('/healthz').then(() => fetch('/healthz')).then(() => {})`)
      }
    }
    await passSeconds(60)
    expect(streamRequests).toBeGreaterThan(1)
    expect(streamRequests).toBeLessThanOrEqual(5)

    for (const { body } of others) await body!.cancel()
    await passSeconds(62)
    await page.locator('.lamp[data-device="PJSIP/100"]').waitFor()
    expect(await page.locator('#connection').textContent()).toBe('Live')
    expect(await page.getByRole('alert').count()).toBe(0)
  },
)
