/** Tests the web UI of a daemon that already has as many event streams as it allows. */
import { chromium, type Page, type Request } from 'playwright-core'
import { expect, onTestFinished, test } from 'vitest'
import { hasPrerequisites } from '../../support/machine.ts'
import { NodeWithApi } from '../../support/served-node.ts'
import { fetchWithToken } from '../../support/http-token.ts'

test.runIf(hasPrerequisites('chromium'))(
  'a web UI whose event stream is refused says why, backs off, and recovers',
  async () => {
    await using served = await NodeWithApi.start('pbx1')
    await served.node.set('device_state', 'PJSIP/100', 'INUSE')
    const others = await Promise.all(
      Array.from({ length: 64 }, () => fetchWithToken(`${served.url}/api/v1/events`)),
    )
    const browser = await chromium.launch({ executablePath: '/usr/bin/chromium' })
    onTestFinished(() => browser.close())
    const page = await browser.newPage()
    const passSeconds = await takeOverClock(page)

    let streamRequests = 0
    page.on('request', (request) => {
      if (request.resourceType() === 'eventsource') streamRequests += 1
    })
    await page.goto(served.loginUrl)
    await passSeconds(2)
    await page.getByRole('alert').getByText('64 event streams are open').waitFor()
    expect(await page.locator('#values li').innerText()).toBe('Not known at the moment.')

    // The first poll may repeat the first attempt. After that, pauses of 5, 10, 20 and 40 seconds
    // leave room for three more attempts in a minute.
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

/**
 * Stops the clock of a page, and returns a function that advances it. Time passes only while no
 * request is waiting for its response. Otherwise a response that takes milliseconds on a busy
 * machine would take seconds for the page, and be overtaken by its polls and timeouts.
 */
async function takeOverClock(page: Page): Promise<(seconds: number) => Promise<void>> {
  // A clock can only be paused at a time that it has not reached, so start it in the past.
  await page.clock.install({ time: Date.now() - 600_000 })
  await page.clock.pauseAt(Date.now())

  const unanswered = new Set<Request>()
  let requestCount = 0
  page.on('request', (request) => {
    if (request.url().endsWith('/healthz')) return
    unanswered.add(request)
    requestCount += 1
  })
  page.on('response', (response) => unanswered.delete(response.request()))
  page.on('requestfailed', (request) => unanswered.delete(request))

  const waitUntilIdle = async (): Promise<void> => {
    let countBefore: number | undefined
    do {
      countBefore = unanswered.size === 0 ? requestCount : undefined
      // Two round trips let the page read its responses, and send the requests that follow.
      await page.evaluate(
        `fetch(location.origin + '/healthz').then(() => fetch(location.origin + '/healthz')).then(() => {})`,
      )
    } while (requestCount !== countBefore)
  }

  return async (seconds) => {
    for (let passed = 0; passed < seconds; passed += 1) {
      await page.clock.runFor(1000)
      await waitUntilIdle()
    }
  }
}
