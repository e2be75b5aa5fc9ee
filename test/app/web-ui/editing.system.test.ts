/** Tests that the web UI loses neither the edits of its user nor those of others. */
import type { Page } from 'playwright-core'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { fullTest } from '../../support/full-level.ts'
import { hasPrerequisites } from '../../support/machine.ts'
import { NodeWithApi, skipSearchForServers } from '../../support/served-node.ts'
import { textsOf, useBrowser } from './browser.ts'

skipSearchForServers()
const openPage = useBrowser()
const hourMs = 3_600_000

describe.runIf(hasPrerequisites('chromium'))('editing in the web UI', () => {
  let pbx1: NodeWithApi
  let pbx2: NodeWithApi
  beforeAll(async () => {
    pbx1 = await NodeWithApi.start('pbx1')
    pbx2 = await NodeWithApi.start('pbx2', [pbx1])
  })
  afterAll(async () => {
    await pbx2[Symbol.asyncDispose]()
    await pbx1[Symbol.asyncDispose]()
  })

  async function edit(page: Page, key: string, value: string): Promise<void> {
    await page.getByRole('button', { name: `Edit ${key}` }).click()
    await page.getByLabel('Value', { exact: true }).fill(value)
  }
  const click = (page: Page, name: string): Promise<void> =>
    page.getByRole('dialog').getByRole('button', { name, exact: true }).click()
  const waitForAlert = (page: Page, hasText: string | RegExp): Promise<void> =>
    page.getByRole('alert').filter({ hasText }).waitFor()
  async function save(page: Page): Promise<void> {
    await click(page, 'Save')
    await page.getByRole('dialog').waitFor({ state: 'detached' })
  }

  test('refuses to replace a change that the user has not seen, and shows it', async () => {
    await pbx1.client.putValue('desk/1', 'first')
    const page = await openPage(pbx1.loginUrl, { viewport: { width: 1280, height: 600 } })
    await edit(page, 'desk/1', 'mine')

    await pbx1.client.deleteValue('desk/1')
    await click(page, 'Save')
    await waitForAlert(page, 'It is deleted.')

    await page.context().setOffline(true)
    await pbx1.client.putValue('desk/1', 'theirs')
    await click(page, 'Save')
    await waitForAlert(page, 'the server cannot be reached')
    await page.context().setOffline(false)
    await click(page, 'Save')
    await waitForAlert(page, 'Its value is now "theirs", and it does not expire.')

    await pbx1.client.putValue('desk/1', 'theirs', hourMs)
    await click(page, 'Delete')
    await waitForAlert(page, 'Its value is now "theirs", and it expires at')
    expect(pbx1.node.get('shared_db', 'desk/1')).toBe('theirs')

    await save(page)
    expect(await pbx1.client.value('desk/1')).toMatchObject({
      value: 'mine',
      expiresAt: expect.any(Number),
    })

    await page.locator('#hints').scrollIntoViewIfNeeded()
    await pbx2.node.settled()
    await pbx2.client.putValue('desk/1', 'later')
    await waitForAlert(page, /desk\/1 was changed on pbx2, after you saved "mine".*"later"/)
    const banner = await page.getByRole('alert').boundingBox()
    expect(banner!.y).toBeGreaterThan(0)
  })

  test('keeps, changes and removes an expiry', async () => {
    await pbx1.client.putValue('cidname/4711', 'Visitor', 8 * hourMs)
    const readExpiry = async (): Promise<number | undefined> =>
      (await pbx1.client.value('cidname/4711'))!.expiresAt
    const original = await readExpiry()
    const page = await openPage(pbx1.loginUrl, { timezoneId: 'Asia/Tokyo' })

    await edit(page, 'cidname/4711', 'Guest')
    await save(page)
    expect(Math.abs((await readExpiry())! - original!)).toBeLessThan(1000)
    await page.locator('[aria-label="Edit cidname/4711"]:focus').waitFor()

    const later = Math.round(Date.now() / hourMs + 48) * hourMs
    await edit(page, 'cidname/4711', 'Guest')
    await page.getByLabel('Expires').fill(new Date(later + 9 * hourMs).toISOString().slice(0, 16))
    await save(page)
    expect(Math.abs((await readExpiry())! - later)).toBeLessThan(1000)

    await edit(page, 'cidname/4711', 'Guest')
    await click(page, 'Never')
    await save(page)
    expect(await readExpiry()).toBeUndefined()
  })

  test('reads a phone number as the import does, and does not add it twice', async () => {
    await pbx1.client.putValue('cidname/0305550101', 'Imported')
    const page = await openPage(`${pbx1.loginUrl}/?search=(030) 555-0101`)
    await expect.poll(() => textsOf(page, '#values li > b')).toEqual(['cidname/0305550101'])

    await page.getByRole('button', { name: 'Add a value' }).click()
    await page.getByLabel('Family and key').fill('cidname/(030) 555-0101')
    await page.getByLabel('Value', { exact: true }).fill('Typed')
    await page.getByRole('button', { name: 'Save' }).dblclick({ delay: 100 })
    await waitForAlert(page, /already in use.*"Imported"/)
    expect(pbx1.node.get('shared_db', 'cidname/0305550101')).toBe('Imported')

    await save(page)
    expect(pbx1.node.get('shared_db', 'cidname/0305550101')).toBe('Typed')
  })

  test('ignores the second click of a double click, and a selection that ends outside', async () => {
    await pbx1.node.set('device_state', 'Custom:door', 'INUSE')
    await pbx1.client.putValue('desk/2', 'text')
    const page = await openPage(pbx1.loginUrl)

    await page.locator('[data-device="Custom:door"]').click()
    const button = (await page.getByRole('dialog').getByText('Withdraw').boundingBox())!
    for (const [x, y] of [
      [button.x + 5, button.y + 5],
      [5, 5],
    ] as const) {
      await page.mouse.move(x, y)
      await page.mouse.down({ clickCount: 2 })
      await page.mouse.up({ clickCount: 2 })
    }
    expect(await page.getByRole('dialog').count()).toBe(1)
    await page.mouse.click(5, 5)

    await page.getByRole('button', { name: 'Edit desk/2' }).click()
    await page.getByLabel('Value', { exact: true }).hover()
    await page.mouse.down()
    await page.mouse.move(5, 5)
    await page.mouse.up()
    await save(page)
    expect(pbx1.node.get('device_state', 'Custom:door')).toBe('INUSE')
  })

  fullTest('creates no lamp for a name of spaces', async () => {
    const page = await openPage(pbx1.loginUrl)
    await page.getByLabel('Device', { exact: true }).fill('  ')
    await page.getByRole('button', { name: 'Set', exact: true }).click()
    await page.getByText('Type the name of the lamp first').waitFor()
    expect(pbx1.node.get('device_state', 'Custom:')).toBeUndefined()
  })
})
