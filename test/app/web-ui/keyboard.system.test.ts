/** Tests that a user of the keyboard reaches what she has found, and never loses her place. */
import type { Page } from 'playwright-core'
import { afterAll, beforeAll, describe, test } from 'vitest'
import { hasPrerequisites } from '../../support/machine.ts'
import { NodeWithApi, skipSearchForServers } from '../../support/served-node.ts'
import { useBrowser } from './browser.ts'

skipSearchForServers()
const openPage = useBrowser()

const waitForFocus = (page: Page, selector: string): Promise<void> =>
  page.locator(`${selector}:focus`).waitFor({ timeout: 10_000 })

describe.runIf(hasPrerequisites('chromium'))('the keyboard in the web UI', () => {
  let pbx1: NodeWithApi
  beforeAll(async () => {
    pbx1 = await NodeWithApi.start('pbx1')
    await pbx1.node.set('device_state', 'PJSIP/100', 'NOT_INUSE')
    await pbx1.node.set('device_state', 'PJSIP/200', 'RINGING')
    for (let number = 10; number < 70; number += 1) {
      await pbx1.node.set('shared_db', `desk/${number}`, 'free')
    }
  })
  afterAll(() => pbx1[Symbol.asyncDispose]())

  test('leads from the search field to the first result', async () => {
    const page = await openPage(pbx1.loginUrl)
    await page.locator('#search').fill('200')
    await page.keyboard.press('Enter')
    await page.keyboard.press('Space')
    await page.getByRole('dialog').getByText('PJSIP/200').waitFor()
    await page.keyboard.press('Escape')

    await page.locator('#search').fill('desk/42')
    await page.keyboard.press('ArrowDown')
    await waitForFocus(page, '[aria-label="Edit desk/42"]')
  })

  test('starts a new search with the slash, and goes to its first result', async () => {
    const page = await openPage(pbx1.loginUrl)
    await page.locator('#search').fill('200')
    await page.keyboard.press('Enter')

    await page.keyboard.type('/pjsip')
    await page.keyboard.press('Enter')
    await page.keyboard.press('Enter')

    await page.getByRole('dialog').getByText('PJSIP/100').waitFor({ timeout: 10_000 })
  })

  test('stays in place when a filter becomes empty, or "Show more" or a deleted value disappears', async () => {
    const page = await openPage(pbx1.loginUrl)
    await page.getByRole('button', { name: 'Ringing 1' }).focus()
    await pbx1.node.set('device_state', 'PJSIP/200', 'NOT_INUSE')
    await waitForFocus(page, '.legend button:has-text("Ringing 0")')

    await page.locator('#values').getByRole('button', { name: 'Show more' }).press('Enter')
    await waitForFocus(page, '#values li:nth-child(50)')

    await page.getByRole('button', { name: 'Edit desk/69' }).press('Enter')
    await page.getByRole('button', { name: 'Delete' }).press('Enter')
    await waitForFocus(page, '#values li:has-text("desk/68")')
  })

  test('stays in a dialog whose buttons disappear', async () => {
    await pbx1.node.set('device_state', 'Custom:door', 'INUSE')
    const page = await openPage(pbx1.loginUrl)
    await page.locator('[data-device="Custom:door"]').click()
    const dialog = page.getByRole('dialog')
    await dialog.getByRole('button', { name: 'Withdraw' }).press('Enter')
    await waitForFocus(page, 'dialog .switch')

    await dialog.getByRole('button', { name: 'Busy' }).focus()
    await page.route('**/explain/**', (route) => route.abort('connectionrefused'))
    await waitForFocus(page, 'dialog > div')
  })
})
