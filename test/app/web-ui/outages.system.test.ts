/** Tests that the web UI shows only what is true while a server is absent. */
import type { Page } from 'playwright-core'
import { describe, expect, test } from 'vitest'
import { hasPrerequisites } from '../../support/machine.ts'
import { NodeWithApi, skipSearchForServers } from '../../support/served-node.ts'
import { NodeProcess } from '../../support/servers.ts'
import { textsOf, useBrowser } from './browser.ts'

skipSearchForServers()
const openPage = useBrowser()

const options = { latestDevices: ['Custom:night*'] }

/** A headless browser never hides a tab, so this tells the page what a real one would. */
const setHidden = (page: Page, isHidden: boolean): Promise<unknown> =>
  page.evaluate(`
    Object.defineProperty(document, 'hidden', { value: ${isHidden}, configurable: true })
    document.dispatchEvent(new Event('visibilitychange'))
  `)

describe.runIf(hasPrerequisites('chromium'))('the web UI during an outage', () => {
  test('shows no last known state for a shared switch that is cleared or has expired', async () => {
    await using pbx2 = await NodeWithApi.start('pbx2', [], {}, options)
    await using pbx1 = await NodeWithApi.start('pbx1', [pbx2], {}, options)
    const page = await openPage(pbx2.loginUrl)
    await pbx1.node.set('device_state', 'PJSIP/101', 'INUSE')
    await pbx1.node.set('device_state', 'Custom:night', 'INUSE')
    await pbx1.node.set('device_state', 'Custom:night2', 'INUSE', { ttlMs: 2000 })
    await pbx1.node.stop()

    await page.locator('[data-device="Custom:night"]').click()
    const clear = page.getByRole('dialog').getByRole('button', { name: 'Clear on all servers' })
    await clear.click()
    await clear.waitFor({ state: 'detached', timeout: 5000 })
    await page.getByRole('dialog').getByText('no longer in effect').waitFor()
    await pbx2.node.until(() => pbx2.node.list('device_state').length === 0)

    for (const each of [page, await openPage(pbx2.loginUrl)]) {
      await expect
        .poll(() => textsOf(each, '.lamp'))
        .toEqual([expect.stringMatching(/^PJSIP\/101 Last known/)])
    }
  })

  test('says which servers follow a change only later', async (t) => {
    await using pbx1 = await NodeWithApi.start('pbx1', [], {}, options)
    const pbx2 = await NodeProcess.start(t, { name: 'pbx2', peers: pbx1.node.addresses() })
    const page = await openPage(pbx1.loginUrl)
    await page.getByText('2 of 2 alive').waitFor()
    const script = await NodeProcess.start(t, { name: 'script', peers: pbx1.node.addresses() })
    await pbx1.node.until((node) => node.members().length === 3)
    await script.run(({ node }) => node.stop())
    await pbx1.node.until((node) => node.members().some(({ status }) => status === 'left'))
    await pbx1.node.until((node) =>
      node.members().every(({ status, distance }) => status === 'left' || distance === 'near'),
    )
    const expectNotice = (text: string): Promise<void> =>
      expect
        .poll(() => textsOf(page, '#notice'), { timeout: 6000 })
        .toEqual([`${text}. pbx2 will follow when it is reachable again.`])

    // The node has not yet noticed the silence when the switch is set.
    await page.getByLabel('Device', { exact: true }).fill('night')
    pbx2.signal('SIGSTOP')
    await page.getByRole('button', { name: 'Set', exact: true }).click()
    await expectNotice('Custom:night is set: In use')

    pbx2.signal('SIGKILL')
    await page.locator('[data-device="Custom:night"]').click()
    await page.getByRole('dialog').getByText('pbx2 will follow').waitFor()
    await page.keyboard.press('Escape')
    await page.getByRole('button', { name: 'Clear on all servers' }).click()
    await expectNotice('Custom:night is cleared')

    await page.getByRole('button', { name: 'Add a value' }).click()
    await page.getByLabel('Family and key').fill('desk/1')
    await page.keyboard.press('Enter')
    await expectNotice('desk/1 is saved')
  })

  test('shows the second of two outages between which its tab was hidden', async (t) => {
    await using pbx1 = await NodeWithApi.start('pbx1')
    const pbx2 = await NodeProcess.start(t, { name: 'pbx2', peers: pbx1.node.addresses() })
    const freezeWhenShown = async (state: string): Promise<void> => {
      await pbx1.node.until((node) => node.get('device_state', 'PJSIP/201') === state)
      await pbx1.node.until((node) => node.members().every(({ distance }) => distance === 'near'))
      pbx2.signal('SIGSTOP')
      await pbx1.node.until((node) => node.members().some(({ status }) => status === 'dead'))
    }
    await pbx2.run(({ node }) => node.set('device_state', 'PJSIP/201', 'INUSE'))
    await freezeWhenShown('INUSE')
    const page = await openPage(pbx1.loginUrl)
    const lamp = page.locator('[data-device="PJSIP/201"].past')
    expect(await lamp.getAttribute('title')).toContain('In use')

    await setHidden(page, true)
    pbx2.signal('SIGCONT')
    await pbx2.run(({ node }) => node.set('device_state', 'PJSIP/201', 'RINGING'))
    await freezeWhenShown('RINGING')
    await setHidden(page, false)

    await expect.poll(() => lamp.getAttribute('title')).toContain('Ringing. Last known')
  })

  test('finds everyone on a call and the ringing phones, but no grey person', async () => {
    await using pbx1 = await NodeWithApi.start('pbx1')
    await using pbx2 = await NodeWithApi.start('pbx2', [pbx1])
    for (const [{ node }, number, name, state] of [
      [pbx1, 101, 'Ann', 'INUSE'],
      [pbx1, 102, 'Bo', 'BUSY'],
      [pbx1, 103, 'Di', 'ONHOLD'],
      [pbx1, 104, 'Ed', 'RINGING'],
      [pbx1, 105, 'Flo', 'NOT_INUSE'],
      [pbx2, 201, 'Gus', 'INUSE'],
      [pbx2, 202, 'Hal', 'RINGING'],
    ] as const) {
      await node.set('shared_db', `cidname/${number}`, name)
      await node.set('device_state', `PJSIP/${number}`, state)
    }
    await pbx2.node.stop()
    const page = await openPage(pbx1.loginUrl)
    await page.getByRole('button', { name: 'Last known 2' }).waitFor()

    for (const group of ['Person', 'Kind']) {
      await page.getByLabel('Group by').selectOption(group)
      for (const [text, expected] of [
        ['on call', ['Ann', 'Bo', 'Di']],
        ['ring', ['Ed']],
        ['call', ['Ann', 'Bo', 'Di']],
        ['ringing', ['Ed']],
        ['in use', ['Ann']],
        ['last known', ['Gus', 'Hal']],
      ] as const) {
        await page.locator('#search').fill(text)
        await expect.poll(() => textsOf(page, '.lamp .name'), { message: text }).toEqual(expected)
      }
    }
  })

  test('shows the alarm to a user who has scrolled down', async (t) => {
    await using pbx1 = await NodeWithApi.start('pbx1')
    const pbx2 = await NodeProcess.start(t, { name: 'pbx2', peers: pbx1.node.addresses() })
    const pages = [
      await openPage(pbx1.loginUrl, { viewport: { width: 1280, height: 600 } }),
      await openPage(pbx1.loginUrl, { viewport: { width: 390, height: 600 } }),
    ]
    for (const page of pages) await page.locator('#hints').scrollIntoViewIfNeeded()

    pbx2.signal('SIGKILL')

    for (const page of pages) {
      const box = await page.getByText('1 server is unreachable').boundingBox()
      expect(box!.y).toBeGreaterThan(0)
    }
  })

  test('keeps the alarm in sight when banners report replaced changes', async (t) => {
    await using pbx1 = await NodeWithApi.start('pbx1')
    await using pbx2 = await NodeWithApi.start('pbx2', [pbx1])
    const pbx3 = await NodeProcess.start(t, { name: 'pbx3', peers: pbx1.node.addresses() })
    const page = await openPage(pbx1.loginUrl, { viewport: { width: 1280, height: 600 } })
    await page.getByText('3 of 3 alive').waitFor()
    pbx3.signal('SIGKILL')

    for (const key of ['desk/1', 'desk/2', 'desk/3']) {
      await page.getByRole('button', { name: 'Add a value' }).click()
      await page.getByLabel('Family and key').fill(key)
      await page.keyboard.press('Enter')
      await pbx2.node.until((node) => node.get('shared_db', key))
      await pbx2.node.set('shared_db', key, 'theirs')
      await page.getByText(`${key} was changed on pbx2`).waitFor()
    }

    const alarm = (await page.getByText('1 server is unreachable').boundingBox())!
    const list = (await page.locator('#notices').boundingBox())!
    expect(alarm.y).toBeGreaterThan(list.y)
    expect(alarm.y + alarm.height).toBeLessThan(list.y + list.height)
  })

  test('keeps the time at which a server was last seen while the page is offline', async () => {
    await using pbx1 = await NodeWithApi.start('pbx1')
    await using pbx2 = await NodeWithApi.start('pbx2', [pbx1])
    await pbx2.node.stop()
    const page = await openPage(pbx1.loginUrl)
    await page.getByText('last seen at').waitFor()
    await page.context().setOffline(true)
    await page.getByText('Connection lost').waitFor()
    const before = await page.getByText('last seen at').innerText()

    await page.clock.setSystemTime(Date.now() + 75_000)
    await page.locator('#search').fill('pbx')
    await page.locator('main.searching').waitFor()
    expect(await page.getByText('last seen at').innerText()).toBe(before)
  })

  test("greys the dialog of an absent server's person, and names her last known state", async () => {
    await using pbx1 = await NodeWithApi.start('pbx1')
    await using pbx2 = await NodeWithApi.start('pbx2', [pbx1])
    await pbx2.node.set('shared_db', 'cidname/201', 'Bo')
    await pbx2.node.set('device_state', 'PJSIP/201', 'INUSE')
    const page = await openPage(`${pbx1.loginUrl}/?group=person`)
    await page.locator('[data-person="201"]').click()
    const readColours = (selector: string): Promise<string[]> =>
      page.evaluate(
        `[...document.querySelectorAll('${selector}')].map((icon) => getComputedStyle(icon).color)`,
      )

    await pbx2.node.stop()
    await page.locator('.lamp.past').waitFor()

    const [grey] = await readColours('.lamp.past .mark')
    expect(await readColours('#person .mark')).toEqual([grey, grey])
    expect(await textsOf(page, '#person :is(h2 small, li > span)')).toEqual(
      Array(2).fill(expect.stringContaining('In use, last known at')),
    )
  })
})
