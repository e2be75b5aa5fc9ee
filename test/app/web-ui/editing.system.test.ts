/** Tests that the web UI loses neither the edits of its user nor those of others. */
import type { Page } from 'playwright-core'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { cli } from '../../support/cli.ts'
import { fullTest } from '../../support/full-level.ts'
import { fetchWithToken } from '../../support/http-token.ts'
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
  async function save(page: Page, button = 'Save'): Promise<void> {
    await click(page, button)
    await page.getByRole('dialog').waitFor({ state: 'detached' })
  }

  test('refuses to replace a change that the user has not seen, and shows it', async () => {
    await pbx1.client.request('putValue', { key: 'desk/1', query: { value: 'first' } })
    const page = await openPage(pbx1.loginUrl, { viewport: { width: 1280, height: 600 } })
    await edit(page, 'desk/1', 'mine')

    await pbx1.client.request('deleteValue', { key: 'desk/1' })
    await click(page, 'Save')
    await waitForAlert(page, 'It is deleted.')

    await page.context().setOffline(true)
    await pbx1.client.request('putValue', { key: 'desk/1', query: { value: 'theirs' } })
    await click(page, 'Add it again')
    await waitForAlert(page, 'it is not known whether that was saved')
    await page.context().setOffline(false)
    await waitForAlert(page, 'Its value is now "theirs", and it does not expire.')

    await pbx1.client.request('putValue', {
      key: 'desk/1',
      query: { value: 'theirs', ttlMs: hourMs },
    })
    await click(page, 'Delete')
    await waitForAlert(page, /not in effect.*Its value is now "theirs", and it expires at/)
    expect(pbx1.node.get('shared_db', 'desk/1')).toBe('theirs')
    expect(await textsOf(page, '#value .bar button')).toEqual(['Save instead', 'Delete anyway'])

    await save(page, 'Save instead')
    expect(await pbx1.client.request('getValue', { key: 'desk/1' })).toMatchObject({
      value: 'mine',
      expiresAt: expect.any(Number),
    })

    await page.locator('#hints').scrollIntoViewIfNeeded()
    await pbx2.node.settled()
    await pbx2.client.request('putValue', { key: 'desk/1', query: { value: 'later' } })
    await waitForAlert(page, /desk\/1 was changed on pbx2, after you saved "mine".*"later"/)
    const banner = await page.getByRole('alert').boundingBox()
    expect(banner!.y).toBeGreaterThan(0)
  })

  test('keeps, changes and removes an expiry', async () => {
    await pbx1.client.request('putValue', {
      key: 'cidname/4711',
      query: { value: 'Visitor', ttlMs: 8 * hourMs },
    })
    const readExpiry = async (): Promise<number | undefined> =>
      (await pbx1.client.request('getValue', { key: 'cidname/4711' })).expiresAt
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

  test('saves the expiry that it shows, also after a conflict', async () => {
    await pbx1.client.request('putValue', {
      key: 'guest/1',
      query: { value: 'theirs', ttlMs: hourMs },
    })
    const page = await openPage(pbx1.loginUrl)
    const expiryField = page.getByLabel('Expires')

    await page.getByRole('button', { name: 'Add a value' }).click()
    await page.getByLabel('Family and key').fill('guest/1')
    await page.getByLabel('Value', { exact: true }).fill('mine')
    await expiryField.press('Enter')
    await waitForAlert(page, 'already in use')
    expect(await expiryField.inputValue()).toBe('')
    await save(page, 'Overwrite')
    expect(await pbx1.client.request('getValue', { key: 'guest/1' })).not.toHaveProperty(
      'expiresAt',
    )

    await edit(page, 'guest/1', 'mine again')
    await pbx1.client.request('putValue', {
      key: 'guest/1',
      query: { value: 'theirs', ttlMs: hourMs },
    })
    await expiryField.press('Enter')
    await waitForAlert(page, 'has changed in the meantime')
    const shown = new Date(await expiryField.inputValue()).getTime()
    await save(page, 'Overwrite')
    const saved = (await pbx1.client.request('getValue', { key: 'guest/1' })).expiresAt!
    expect(Math.abs(saved - shown)).toBeLessThan(61_000)
  })

  test('saves an expiry that is typed digit by digit', async () => {
    await pbx1.client.request('putValue', { key: 'guest/2', query: { value: 'text' } })
    const page = await openPage(pbx1.loginUrl, { locale: 'en-US', timezoneId: 'UTC' })
    const date = new Date(Date.now() + 48 * hourMs).toISOString().slice(0, 10)
    const [year, month, day] = date.split('-')

    await edit(page, 'guest/2', 'text')
    await page.getByLabel('Expires').pressSequentially(`${month}${day}${year}1030A`)
    await save(page)

    const saved = (await pbx1.client.request('getValue', { key: 'guest/2' })).expiresAt!
    expect(Math.abs(saved - Date.parse(`${date}T10:30Z`))).toBeLessThan(1000)
  })

  test('reads a phone number as the import does, and does not add it twice', async () => {
    await pbx1.client.request('putValue', {
      key: 'cidname/0305550101',
      query: { value: 'Imported' },
    })
    const page = await openPage(`${pbx1.loginUrl}/?search=(030) 555-0101`)
    await expect.poll(() => textsOf(page, '#values li > b')).toEqual(['cidname/0305550101'])

    await page.getByRole('button', { name: 'Add a value' }).click()
    await page.getByLabel('Family and key').fill('cidname/(030) 555-0101')
    await page.getByLabel('Value', { exact: true }).fill('Typed')
    await page.getByRole('button', { name: 'Save' }).dblclick({ delay: 100 })
    await waitForAlert(page, /already in use.*"Imported"/)
    expect(pbx1.node.get('shared_db', 'cidname/0305550101')).toBe('Imported')

    await save(page, 'Overwrite')
    expect(pbx1.node.get('shared_db', 'cidname/0305550101')).toBe('Typed')
  })

  test('shows a conflict behind a proxy that drops the ETag, even after a second Enter', async () => {
    await pbx1.client.request('putValue', { key: 'desk/3', query: { value: 'first' } })
    const page = await openPage(pbx1.loginUrl)
    await page.route('**/db/desk/3', async (route) => {
      if (route.request().method() !== 'GET') return route.continue()
      const response = await fetchWithToken(route.request().url())
      return route.fulfill({ json: await response.json() })
    })
    await edit(page, 'desk/3', 'mine')
    await pbx1.client.request('putValue', { key: 'desk/3', query: { value: 'theirs' } })

    await page.keyboard.press('Enter')
    await waitForAlert(page, 'Its value is now "theirs"')
    await page.keyboard.press('Enter')
    await page.getByLabel('Value', { exact: true }).press('Enter')
    await page.waitForTimeout(300)
    expect(pbx1.node.get('shared_db', 'desk/3')).toBe('theirs')
  })

  test('does not make a value permanent that has expired while it was open', async () => {
    const page = await openPage(pbx1.loginUrl)
    await pbx1.client.request('putValue', {
      key: 'desk/4',
      query: { value: 'visitor', ttlMs: 3000 },
    })
    await edit(page, 'desk/4', 'guest')
    await pbx1.node.until(() => pbx1.node.get('shared_db', 'desk/4') === undefined)

    await click(page, 'Save')
    await waitForAlert(page, 'this key has expired')
    await click(page, 'Add it again')
    await waitForAlert(page, 'the expiry time has passed')
    expect(pbx1.node.get('shared_db', 'desk/4')).toBeUndefined()
  })

  test('reports the outcome of a save whose editor was closed, and leaves the next one open', async () => {
    for (const key of ['desk/5', 'desk/6', 'desk/7']) {
      await pbx1.client.request('putValue', { key, query: { value: 'first' } })
    }
    const page = await openPage(pbx1.loginUrl)
    const release = Promise.withResolvers<void>()
    await page.route('**/db/desk/*', async (route) => {
      if (route.request().method() === 'PUT') await release.promise
      return route.continue()
    })
    for (const key of ['desk/5', 'desk/6']) {
      await edit(page, key, 'mine')
      await click(page, 'Save')
      await click(page, 'Close')
    }
    await edit(page, 'desk/7', 'half typed')

    await pbx1.client.request('putValue', { key: 'desk/5', query: { value: 'theirs' } })
    release.resolve()
    await page
      .locator('#notices')
      .getByText(/"mine" as desk\/5\. Your change is not in effect.*"theirs"/)
      .waitFor()
    await page.getByText('desk/6 is saved').waitFor()
    expect(await page.getByLabel('Value', { exact: true }).inputValue()).toBe('half typed')
  })

  test('finds out whether a save without a response has arrived', async () => {
    await pbx1.client.request('putValue', { key: 'desk/8', query: { value: 'first' } })
    const page = await openPage(pbx1.loginUrl)
    let doesArrive = false
    await page.route('**/db/desk/8', async (route) => {
      if (route.request().method() !== 'PUT') return route.continue()
      if (doesArrive) {
        await pbx1.client.request('putValue', { key: 'desk/8', query: { value: 'mine' } })
      }
      return route.abort('connectionreset')
    })
    await edit(page, 'desk/8', 'mine')

    await click(page, 'Save')
    await waitForAlert(page, 'but it may still arrive')

    doesArrive = true
    await click(page, 'Save')
    await waitForAlert(page, 'it is not known whether that was saved')
    await page.getByText('desk/8 is saved').waitFor()
  })

  test('confirms a save that arrives after the browser has given up', async () => {
    await pbx1.client.request('putValue', { key: 'guest/3', query: { value: 'first' } })
    const page = await openPage(pbx1.loginUrl)
    await page.route('**/db/guest/3', (route) =>
      route.request().method() === 'PUT' ? route.abort('timedout') : route.continue(),
    )
    await edit(page, 'guest/3', 'mine')
    await click(page, 'Save')
    await waitForAlert(page, 'but it may still arrive')

    await pbx1.client.request('putValue', { key: 'guest/3', query: { value: 'mine' } })

    await page.getByText('guest/3 is saved').waitFor()
    expect(await page.getByRole('dialog').count()).toBe(0)
  })

  test('does not claim that a save has failed if it got no response, and the key has changed', async () => {
    await pbx1.client.request('putValue', { key: 'guest/4', query: { value: 'first' } })
    const page = await openPage(pbx1.loginUrl)
    await page.route('**/db/guest/4', async (route) => {
      if (route.request().method() !== 'PUT') return route.continue()
      for (const value of ['mine', 'theirs']) {
        await pbx1.client.request('putValue', { key: 'guest/4', query: { value } })
      }
      return route.abort('connectionreset')
    })
    await edit(page, 'guest/4', 'mine')
    await click(page, 'Save')

    await waitForAlert(page, '"theirs"')
    expect(await textsOf(page, '#value [role=alert]')).toEqual([
      expect.stringMatching(/^It is not known whether that was saved\. This key has changed/),
    ])
  })

  test('names the server that has changed only the expiry of a value', async () => {
    await pbx1.node.set('shared_db', 'guest/5', 'same')
    await pbx1.node.settled()
    const page = await openPage(`${pbx1.loginUrl}/?search=guest/5`)
    const readDetails = (): Promise<string[]> => textsOf(page, '#values li > small')

    await pbx2.node.set('shared_db', 'guest/5', 'same', { ttlMs: hourMs })
    await expect.poll(readDetails).toEqual([expect.stringMatching(/^pbx2 · expires/)])

    await pbx1.node.set('shared_db', 'guest/5', 'same')
    await expect.poll(readDetails).toEqual(['pbx1 · Edit'])
  })

  test('warns a user of the card "Set a state" if another server keeps the lamp on', async () => {
    await pbx2.node.set('device_state', 'Custom:hall', 'INUSE')
    const page = await openPage(pbx1.loginUrl)
    await page.getByLabel('Device', { exact: true }).fill('hall')
    await page.getByLabel('State', { exact: true }).selectOption('Not in use')
    await page.getByRole('button', { name: 'Set', exact: true }).click()

    await page.getByText("Another server's state takes precedence").waitFor()
  })

  test('labels the time of a repeated write as that of the last report', async () => {
    await pbx1.node.set('device_state', 'Custom:stuck', 'INUSE', { time: Date.now() - hourMs })
    await pbx1.node.set('device_state', 'Custom:stuck', 'INUSE')
    const page = await openPage(pbx1.loginUrl)
    await page.locator('[data-device="Custom:stuck"]').click()

    await expect
      .poll(() => textsOf(page, '#explain > div > ul small'))
      .toEqual([expect.stringMatching(/^last reported /)])
    for (const command of [
      ['explain', 'Custom:stuck'],
      ['where', 'Custom:stuck'],
      ['devices', '--server', 'pbx1'],
    ]) {
      expect((await cli([...command, ...pbx1.remoteFlags])).out).toContain('LAST REPORT')
    }
  })

  test('opens no lamp with the second click on "Save"', async () => {
    await pbx1.node.set('device_state', 'Custom:below', 'INUSE')
    await pbx1.node.set('shared_db', 'guest/6', 'text')
    const page = await openPage(pbx1.loginUrl)
    const lamp = (await page.locator('[data-device="Custom:below"]').boundingBox())!
    await edit(page, 'guest/6', 'mine')
    await save(page)

    await page.mouse.move(lamp.x + 20, lamp.y + 20)
    await page.mouse.down({ clickCount: 2 })
    await page.mouse.up({ clickCount: 2 })
    await page.getByRole('button', { name: 'Add a value' }).click()
    await page.getByRole('dialog', { name: 'Add a value' }).waitFor()
    expect(await page.locator('#explain').count()).toBe(0)
  })

  test('opens no lamp with the second click on the backdrop', async () => {
    await pbx1.node.set('device_state', 'Custom:behind', 'INUSE')
    const page = await openPage(pbx1.loginUrl)
    const lamp = (await page.locator('[data-device]').first().boundingBox())!
    await page.getByRole('button', { name: 'Add a value' }).click()
    await page.getByRole('dialog').waitFor()

    await page.mouse.dblclick(lamp.x + 5, lamp.y + 20, { delay: 100 })
    await page.getByRole('button', { name: 'Add a value' }).click({ timeout: 10_000 })
    await page.getByRole('dialog', { name: 'Add a value' }).waitFor()
    expect(await page.locator('#explain').count()).toBe(0)
  })

  test('applies a second click on a switch after the first one', async () => {
    await pbx1.node.set('device_state', 'Custom:gate', 'NOT_INUSE')
    const page = await openPage(pbx1.loginUrl)
    const release = Promise.withResolvers<void>()
    await page.route('**/deviceStates/*', (route) => release.promise.then(() => route.continue()))

    await page.locator('[data-device="Custom:gate"]').click()
    await click(page, 'Ringing')
    await click(page, 'Busy')
    await page.getByText('Switching…').waitFor()
    release.resolve()

    await page.getByText('Switching…').waitFor({ state: 'detached' })
    expect(pbx1.node.get('device_state', 'Custom:gate')).toBe('BUSY')
  })

  test('says in plain words what is wrong with a key or a value', async () => {
    const page = await openPage(pbx1.loginUrl)
    await page.getByRole('button', { name: 'Add a value' }).click()
    for (const [key, value, message] of [
      ['5550105', 'x', 'write a family and a key'],
      ['desk/9', 'x'.repeat(1001), 'a value has at most 1000 characters'],
      ['desk/9', 'x'.repeat(20_000), 'the text is far too long'],
      ['..', 'x', 'write a family and a key'],
    ] as const) {
      await page.getByLabel('Family and key').fill(key)
      await page.getByLabel('Value', { exact: true }).fill(value)
      await click(page, 'Save')
      await waitForAlert(page, `That failed: ${message}`)
    }
  })

  test('ignores the second click of a double click, and a selection that ends outside', async () => {
    await pbx1.node.set('device_state', 'Custom:door', 'INUSE')
    await pbx1.client.request('putValue', { key: 'desk/2', query: { value: 'text' } })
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
