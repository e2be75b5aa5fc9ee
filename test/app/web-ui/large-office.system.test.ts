/** Tests the web UI for an office with 150 phones, at desktop and mobile screen sizes. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { chromium, type Browser, type Locator, type Page } from 'playwright-core'
import { afterAll, beforeAll, describe, expect, onTestFinished, test as anyTest, vi } from 'vitest'
import { fullTest } from '../../support/full-level.ts'
import { NodeWithApi } from '../../support/served-node.ts'
import { hasPrerequisites } from '../../support/machine.ts'
import { NodeProcess } from '../../support/servers.ts'

const test = anyTest.runIf(hasPrerequisites('chromium'))

const desktop = { width: 1440, height: 900 }
const phone = { width: 390, height: 844 }
const numbers = Array.from({ length: 150 }, (_, index) => String(100 + index))
let browser: Browser
let pbx1: NodeWithApi
let pbx2: NodeWithApi

beforeAll(async () => {
  browser = await chromium.launch({ executablePath: '/usr/bin/chromium' })
  pbx1 = await NodeWithApi.start('pbx1')
  pbx2 = await NodeWithApi.start('pbx2', [pbx1])
  for (const [index, number] of numbers.entries()) {
    const { node } = index % 2 === 0 ? pbx1 : pbx2
    await node.set('device_state', `PJSIP/${number}`, index % 7 === 0 ? 'INUSE' : 'NOT_INUSE')
    await node.set('mwi', `${number}@default`, { newMessages: index % 3, oldMessages: 1 })
    await node.set('shared_db', `cidname/4930${number}`, `Customer ${index}`)
  }
  await pbx1.node.until((node) => node.get('shared_db', 'cidname/4930249'))
})
afterAll(async () => {
  await browser.close()
  await pbx2[Symbol.asyncDispose]()
  await pbx1[Symbol.asyncDispose]()
})

async function openPage(query = '', viewport = desktop, url = pbx1.loginUrl): Promise<Page> {
  const page = await browser.newPage({ viewport })
  onTestFinished(() => page.close())
  await page.goto(`${url}/${query}`)
  await page.locator('.lamp').first().waitFor()
  return page
}

const lamp = (page: Page, device: string): Locator => page.locator(`.lamp[data-device="${device}"]`)
const button = (parent: Page | Locator, name: string): Locator =>
  parent.getByRole('button', { name, exact: true })

/** Returns the text of the matching elements that are fully visible without scrolling. */
const visibleTexts = (page: Page, selector: string): Promise<string[]> =>
  page.evaluate(`new Promise((resolve) => {
    const observer = new IntersectionObserver((entries) => resolve(entries
      .filter(({ intersectionRatio, target }) => intersectionRatio > 0.99 && target.scrollWidth <= target.clientWidth)
      .map(({ target }) => target.innerText.replace(/\\s+/g, ' '))))
    document.querySelectorAll('${selector}').forEach((element) => observer.observe(element))
  })`)

describe('the web UI of an office with 150 phones', () => {
  test('shows all lamps with their numbers in the dense view', async () => {
    const page = await openPage()
    await button(page, 'Dense').click()

    await expect.poll(() => visibleTexts(page, '.lamp b')).toEqual(numbers)
  })

  fullTest('keeps search, grouping, density and filter across a reload', async () => {
    const page = await openPage()
    await page.locator('#search').fill('PJSIP/10* pbx2')
    await page.getByLabel('Group by').selectOption('Server')
    await button(page, 'Dense').click()
    await page.getByRole('button', { name: /^In use/ }).click()
    expect(new URL(page.url()).search).toBe(
      '?search=PJSIP%2F10*+pbx2&group=server&density=dense&state=INUSE',
    )

    await page.reload()
    await expect.poll(() => page.locator('.lamp').allInnerTexts()).toEqual(['107'])
    expect(await page.locator('#field h3').first().innerText()).toBe('pbx2 1')
  })

  fullTest.for([desktop, phone])(
    'shows matching values and mailboxes without scrolling at $width pixels',
    async (viewport) => {
      const page = await openPage('', viewport)
      await page.locator('#search').fill('234')

      await expect
        .poll(() => visibleTexts(page, '#values li > b, #mailboxes li > b'))
        .toEqual(['cidname/4930234', '234@default'])
    },
  )

  fullTest('starts a new search at the top, with the lamps first on a phone', async () => {
    const page = await openPage('', phone)
    await page.evaluate("document.getElementById('field').scrollTo(0, 2000)")
    await page.locator('#search').fill('1')

    await expect.poll(async () => (await visibleTexts(page, '.lamp b'))[0]).toBe('PJSIP/100')
  })

  test('adds, changes and deletes a value', async () => {
    const page = await openPage()
    const dialog = page.getByRole('dialog')
    const sharedValue = (): unknown => pbx2.node.get('shared_db', 'blocklist/+49 30?')

    await button(page, 'Add a value').click()
    await dialog.getByLabel('Family and key').fill('blocklist/+49 30?')
    await dialog.getByLabel('Value', { exact: true }).fill('<b>a & b</b>')
    await button(dialog, 'Save').click()
    await expect.poll(sharedValue).toBe('<b>a & b</b>')

    await button(page, 'Edit blocklist/+49 30?').click()
    await dialog.getByLabel('Value', { exact: true }).fill('Dvořák')
    await page.keyboard.press('Enter')
    await expect.poll(sharedValue).toBe('Dvořák')

    await button(page, 'Edit blocklist/+49 30?').click()
    await button(dialog, 'Delete').click()
    await expect.poll(sharedValue).toBe(undefined)
  })

  fullTest('warns of a new value that is invalid or would replace another', async () => {
    const page = await openPage()
    const dialog = page.getByRole('dialog')
    await button(page, 'Add a value').click()

    await dialog.getByLabel('Family and key').fill('nofamily')
    await button(dialog, 'Save').click()
    expect(await dialog.getByRole('alert').innerText()).toContain('write a family and a key')

    await dialog.getByLabel('Family and key').fill('cidname/4930100')
    await expect.poll(() => dialog.innerText()).toContain('already has a value: Customer 0')
  })

  fullTest('switches a Custom: lamp, with a note if another server overrules it', async () => {
    await pbx1.node.set('device_state', 'Custom:night', 'NOT_INUSE')
    const page = await openPage('?search=night')
    const dialog = page.getByRole('dialog')
    await lamp(page, 'Custom:night').click()

    await button(dialog, 'In use').click()
    await expect.poll(() => pbx2.node.get('device_state', 'Custom:night')).toBe('INUSE')

    await pbx2.node.set('device_state', 'Custom:night', 'INUSE')
    await button(dialog, 'Not in use').click()
    await expect.poll(() => dialog.innerText()).toContain("Another server's state takes precedence")

    await pbx2.node.unset('device_state', 'Custom:night')
    await button(dialog, 'Withdraw').click()
    await expect.poll(() => lamp(page, 'Custom:night').count()).toBe(0)
  })

  fullTest('offers no changes to the read-only token', async () => {
    await using wall = await NodeWithApi.start('wall')
    await wall.node.set('device_state', 'Custom:door', 'INUSE')
    await wall.node.set('shared_db', 'desk/100', '5001')
    const readTokenFile = join(wall.directory, 'read-token')
    writeFileSync(readTokenFile, 'the-token-that-only-reads', { mode: 0o600 })
    await wall.server.configureHttp({ host: '127.0.0.1', port: 0, readTokenFile })

    const page = await openPage(
      '',
      desktop,
      wall.url.replace('//', '//tv:the-token-that-only-reads@'),
    )
    await page.getByText('Read-only').waitFor()
    await lamp(page, 'Custom:door').click()
    await page.getByText('Only one server reports it.').waitFor()

    const editButtons = page.locator('button', { hasText: /^\s*(Set|Withdraw|Add|Edit|Busy)$/ })
    expect(await editButtons.allInnerTexts()).toEqual([])

    await page.keyboard.press('Escape')
    await page.getByLabel('Device', { exact: true }).fill('night')
    await page.keyboard.press('Enter')
    await page.getByRole('dialog', { name: 'Custom:night' }).waitFor()
  })

  fullTest('says that servers agree only if check does', async () => {
    onTestFinished(() => void vi.restoreAllMocks())
    const page = await openPage()
    const agreement = (): Promise<string> => page.locator('#agreement').innerText()
    await expect.poll(agreement).toBe('2 servers agree')

    const report = await pbx1.node.check()
    const members = report.members.map((member) => ({ ...member, verdict: 'differs' as const }))
    vi.spyOn(pbx1.node.internals, 'checkWithin').mockResolvedValue({
      ...report,
      agreed: false,
      members,
    })
    await page.locator('#agreement').click()
    await expect.poll(agreement).toBe('Servers differ')
  })

  fullTest('does not say that servers agree while their reducers differ', async (t) => {
    await using here = await NodeWithApi.start('here', [], {}, { latestDevices: [] })
    await here.node.set('device_state', 'Custom:night', 'INUSE')
    const page = await openPage('', desktop, here.loginUrl)

    const peers = here.node.addresses()
    await NodeProcess.start(t, { peers, latestDevices: ['Custom:day'] })
    await page.getByRole('alert').filter({ hasText: 'differently' }).waitFor()

    await expect
      .poll(() => page.locator('#agreement').innerText())
      .toMatch(/^(1 alarm|Servers differ)$/)
  })

  fullTest('says why a server is dead', async (t) => {
    await using here = await NodeWithApi.start('here')
    await here.node.set('device_state', 'Custom:night', 'INUSE')
    const peers = here.node.addresses()
    const there = await NodeProcess.start(t, { name: 'there', peers })
    const page = await openPage('', desktop, here.loginUrl)
    await expect.poll(() => page.locator('#agreement').innerText()).toBe('2 servers agree')

    there.signal('SIGKILL')

    const verdict = 'dead: its port is closed'
    await expect.poll(() => page.locator('#servers').innerText()).toContain(verdict)
    await expect.poll(() => page.locator('#feed').innerText()).toContain(`there is ${verdict}`)
  })

  fullTest('greys out the lamps of a dead server in place, with one event', async (t) => {
    const peers = pbx1.node.addresses()
    const pbx3 = await NodeProcess.start(t, { name: 'pbx3', peers })
    await pbx3.run(async ({ node }) => {
      for (let number = 50; number < 100; number += 1) {
        await node.set('device_state', `PJSIP/${number}`, 'INUSE')
      }
    })
    const page = await openPage('?density=dense')
    await expect.poll(() => page.locator('.lamp').count()).toBe(200)
    expect(await page.locator('.lamp').first().innerText()).toBe('50')
    await page.locator('#servers li', { hasText: 'pbx3' }).waitFor()
    await page.evaluate(`{
    window.layouts = new Set()
    const placeOf = (lamp) => [lamp.dataset.device, lamp.getBoundingClientRect()]
    const record = () => layouts.add(JSON.stringify([...document.querySelectorAll('.lamp')].map(placeOf)))
    record()
    new MutationObserver(record).observe(document.body, { childList: true, subtree: true })
  }`)

    pbx3.signal('SIGKILL')
    await page.getByRole('alert').filter({ hasText: '1 server is unreachable' }).waitFor()
    await expect.poll(() => page.locator('.lamp.past').count()).toBe(50)
    // Wait for two polls, after which the web UI has dropped any lamps that it only kept as
    // placeholders.
    await page.waitForResponse(/\/members/)
    await page.waitForResponse(/\/members/)
    expect(await page.evaluate('layouts.size')).toBe(1)

    const [newest, before] = await page.locator('#feed li').allInnerTexts()
    expect(newest).toContain('pbx3 is dead')
    expect(before).not.toMatch(/No state|suspect/)
  })
})
