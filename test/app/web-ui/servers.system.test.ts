/** Tests what the web UI says about servers that report the same lamp, stop, die or join. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import type { Page } from 'playwright-core'
import { describe, expect, onTestFinished, test } from 'vitest'
import { formatConditions } from '../../../src/engine/model/condition.ts'
import { hasPrerequisites } from '../../support/machine.ts'
import { NodeWithApi, skipSearchForServers } from '../../support/served-node.ts'
import { NodeProcess } from '../../support/servers.ts'
import { textsOf, useBrowser } from './browser.ts'

skipSearchForServers()
const openPage = useBrowser()

function createDataDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), 'lampfield-data-'))
  onTestFinished(() => rmSync(directory, { recursive: true, force: true }))
  return directory
}

const filterOf = (page: Page): Promise<unknown> =>
  page.evaluate("getComputedStyle(document.querySelector('.field')).filter")

describe.runIf(hasPrerequisites('chromium'))('the web UI', () => {
  test('names the server whose report decides a lamp, whenever the page was opened', async () => {
    await using pbx1 = await NodeWithApi.start('pbx1')
    await using pbx2 = await NodeWithApi.start('pbx2', [pbx1])
    const url = `${pbx1.loginUrl}/?group=server&search=PJSIP`
    const earlyPage = await openPage(url)
    const report = async ({ node }: NodeWithApi, state: 'INUSE' | 'RINGING' | 'NOT_INUSE') => {
      await node.set('device_state', 'PJSIP/100', state)
      await node.settled()
    }

    await report(pbx1, 'INUSE')
    await report(pbx2, 'RINGING')
    await report(pbx2, 'NOT_INUSE')
    for (const page of [earlyPage, await openPage(url)]) {
      await expect
        .poll(() => textsOf(page, '#feed li > span'))
        .toEqual([
          'PJSIP/100 In use pbx1',
          'PJSIP/100 Ringing, in use pbx2',
          'PJSIP/100 In use pbx1',
        ])
      expect(await textsOf(page, '#field > h3')).toEqual(['pbx1 1'])
    }

    // The lamp passes to pbx2 without a change of its state.
    await report(pbx2, 'INUSE')
    await report(pbx1, 'NOT_INUSE')
    await expect.poll(() => textsOf(earlyPage, '#field > h3')).toEqual(['pbx2 1'])
  })

  test('finds a person under each server that reaches one of her phones', async () => {
    await using pbx1 = await NodeWithApi.start('pbx1')
    await using pbx2 = await NodeWithApi.start('pbx2', [pbx1])
    for (const [number, name, stateOnPbx2] of [
      [101, 'Ann', 'NOT_INUSE'],
      [102, 'Bo', 'UNAVAILABLE'],
    ] as const) {
      await pbx1.node.set('shared_db', `cidname/${number}`, name)
      await pbx1.node.set('device_state', `PJSIP/${number}`, 'INUSE')
      await pbx2.node.set('device_state', `PJSIP/99${number}`, stateOnPbx2)
    }
    await pbx2.node.settled()

    const page = await openPage(`${pbx1.loginUrl}/?group=person&search=pbx2`)
    await expect.poll(() => textsOf(page, '.lamp .name')).toEqual(['Ann'])
  })

  test('keeps the people of a stopped server, and lists only the turns of a switch', async () => {
    const options = { latestDevices: ['Custom:night'] }
    await using pbx2 = await NodeWithApi.start('pbx2', [], {}, options)
    await using pbx1 = await NodeWithApi.start(
      'pbx1',
      [pbx2],
      {},
      { ...options, dataDirectory: createDataDirectory() },
    )
    await pbx1.node.set('shared_db', 'cidname/101', 'Ann')
    await pbx1.node.set('device_state', 'PJSIP/101', 'INUSE')
    await pbx1.node.set('mwi', '101@default', { newMessages: 2, oldMessages: 0 })
    await pbx1.node.set('device_state', 'Custom:night', 'INUSE')
    await pbx1.node.settled()
    await pbx2.node.set('device_state', 'Custom:night', 'NOT_INUSE')
    await pbx2.node.settled()

    await pbx1.node.stop()
    const page = await openPage(`${pbx2.loginUrl}/?group=person`)
    await expect
      .poll(() => textsOf(page, '.lamp.past'))
      .toEqual([expect.stringMatching(/^Ann 101 · Last known at .* 2 new messages$/)])

    await pbx1.node.start()
    await pbx1.node.set('device_state', 'PJSIP/101', 'NOT_INUSE')
    await page.locator('[data-person="101"]:not(.past)').waitFor()
    await page.locator('[data-device="Custom:night"]').click()
    await expect
      .poll(async () => (await textsOf(page, '#history li')).map((line) => line.slice(9)))
      .toEqual(['pbx2 Not in use', 'pbx1 In use'])
  })

  test('keeps the people of a stopped server across a restart of its own node', async () => {
    const nodeOptions = { dataDirectory: createDataDirectory() }
    const first = await NodeWithApi.start('pbx1', [], {}, nodeOptions)
    await using pbx2 = await NodeWithApi.start(
      'pbx2',
      [first],
      {},
      { dataDirectory: createDataDirectory() },
    )
    await pbx2.node.set('shared_db', 'cidname/201', 'Bo')
    await pbx2.node.set('device_state', 'PJSIP/201', 'INUSE')
    await pbx2.node.settled()
    // A node saves the servers that it knows at its next heartbeat.
    await setTimeout(1500)
    await pbx2.node.stop()
    const page = await openPage(`${first.loginUrl}/?group=person`)
    const greyPerson = page.locator('.page.live [data-person="201"].past')
    await greyPerson.waitFor()

    const port = Number(new URL(first.url).port)
    await first[Symbol.asyncDispose]()
    await using second = await NodeWithApi.start('pbx1', [], {}, nodeOptions)
    await second.server.configureHttp({ host: '127.0.0.1', port })
    await page.locator('#feed').getByText('Events before this time are missing').waitFor()
    await greyPerson.waitFor()
    expect(await textsOf(page, '#missing-lamps')).toEqual([])

    const newPage = await openPage(`${second.loginUrl}/?group=person`)
    const note = newPage.getByText('The people of pbx2 are missing')
    await note.waitFor()
    await newPage.locator('#servers li', { hasText: 'pbx2 left' }).getByText('Forget').click()
    await newPage.getByRole('dialog').getByRole('button', { name: 'Forget pbx2' }).click()
    await note.waitFor({ state: 'detached' })
    await greyPerson.waitFor({ state: 'detached' })
  })

  test('dates a turn that it has missed by its write, and tells an expiry from a user', async () => {
    const options = { latestDevices: ['Custom:night'] }
    await using pbx2 = await NodeWithApi.start('pbx2', [], {}, options)
    await pbx2.node.set('device_state', 'Custom:night', 'INUSE')
    const { time } = pbx2.node.explain('device_state', 'Custom:night').entries[0]!
    await setTimeout(1100)
    await using pbx1 = await NodeWithApi.start('pbx1', [pbx2], {}, options)

    const page = await openPage(pbx1.loginUrl, { timezoneId: 'UTC' })
    await page.locator('[data-device="Custom:night"]').click()
    await expect
      .poll(() => textsOf(page, '#history li'))
      .toEqual([
        expect.stringMatching(/^Changes made on pbx2 until .* may be missing\.$/),
        `${new Date(time).toISOString().slice(11, 19)} pbx2 In use`,
      ])

    const latestTurn = async (): Promise<string> =>
      (await textsOf(page, '#history li'))[0]!.slice(9)
    await page.getByRole('dialog').getByRole('button', { name: 'Clear on all servers' }).click()
    await expect.poll(latestTurn).toBe('pbx1 cleared it')
    await pbx2.node.set('device_state', 'Custom:night', 'BUSY', { ttlMs: 200 })
    await expect.poll(latestTurn).toBe('expired')
    await page.keyboard.press('Escape')

    await page.getByLabel('Device', { exact: true }).fill('night')
    await page.getByRole('button', { name: 'Set', exact: true }).click()
    await page.getByText('Custom:night is set: In use.').waitFor()
    await page.getByRole('button', { name: 'Clear on all servers' }).click()
    await page.getByText('Custom:night is cleared.').waitFor()
  })

  test('lists a server once that has crashed under another name', async (t) => {
    const nodeOptions = { dataDirectory: createDataDirectory() }
    const first = await NodeWithApi.start('pbx1', [], {}, nodeOptions)
    const entityId = '02:00:00:00:00:02'
    const typo = await NodeProcess.start(t, {
      name: 'pxb2',
      entityId,
      peers: first.node.addresses(),
    })
    await first.node.until(() => first.node.members().length === 2)
    // A node saves the servers that it knows at its next heartbeat.
    await setTimeout(1500)
    typo.signal('SIGKILL')
    await first.node.until(() => first.node.members().some(({ status }) => status === 'dead'))
    await using pbx2 = await NodeWithApi.start('pbx2', [first], {}, { entityId })
    await setTimeout(1500)
    await pbx2.node.stop()
    await first[Symbol.asyncDispose]()

    await using second = await NodeWithApi.start('pbx1', [], {}, nodeOptions)
    const page = await openPage(second.loginUrl)
    await expect.poll(() => textsOf(page, '#servers li > b')).toEqual(['pbx1', 'pbx2'])
  })

  test('compares again as soon as a relayed server is connected', async () => {
    await using pbx1 = await NodeWithApi.start('pbx1')
    await using pbx2 = await NodeWithApi.start('pbx2', [pbx1])
    const page = await openPage(pbx1.loginUrl)
    const relayed = (await pbx1.client.request('listMembers')).map((member) => ({
      ...member,
      connected: false,
    }))
    const members = [
      { entity: pbx2.node.entity, name: 'pbx2', verdict: 'unreachable', findings: [] },
    ]
    const check = { agreed: true, members, alarms: [], notes: [] }
    await page.route('**/members', (route) => route.fulfill({ json: relayed }))
    await page.route('**/check', (route) => route.fulfill({ json: check }))
    await page.locator('#agreement', { hasText: '1 not compared' }).waitFor({ timeout: 8000 })

    await page.unrouteAll()
    await page.locator('#agreement', { hasText: '2 servers agree' }).waitFor({ timeout: 8000 })
  })

  test('turns DND off without making an unreachable person look free', async () => {
    await using pbx1 = await NodeWithApi.start('pbx1')
    await pbx1.node.set('shared_db', 'cidname/101', 'Ann')
    await pbx1.node.set('device_state', 'PJSIP/101', 'UNAVAILABLE')
    await pbx1.node.set('device_state', 'Custom:DND101', 'BUSY')
    const page = await openPage(`${pbx1.loginUrl}/?group=person`)

    await page.locator('[data-person="101"]').click()
    await page.getByRole('button', { name: 'Custom:DND101' }).click()
    await page.getByRole('button', { name: 'Off' }).click()

    await page.locator('[data-person="101"][data-state=UNAVAILABLE]').waitFor()
    expect(pbx1.node.get('device_state', 'Custom:DND101')).toBe('UNAVAILABLE')
  })

  test('marks a restart, and then offers to forget a missing server', async (t) => {
    const nodeOptions = { dataDirectory: createDataDirectory() }
    const first = await NodeWithApi.start('pbx1', [], {}, nodeOptions)
    const pbx3 = await NodeProcess.start(t, {
      name: 'pbx3',
      entityId: '02:00:00:00:00:03',
      peers: first.node.addresses(),
    })
    await pbx3.run(async ({ node }) => {
      await node.set('device_state', 'PJSIP/300', 'INUSE')
      for (const mailbox of ['300@default', '300@device', '301@default']) {
        await node.set('mwi', mailbox, { newMessages: 1, oldMessages: 0 })
      }
    })
    const page = await openPage(first.loginUrl)
    await page.locator('#mailboxes li', { hasText: '301@default' }).waitFor()
    pbx3.signal('SIGKILL')
    const banner = page.getByRole('alert').filter({ hasText: '1 server is unreachable' })
    await banner.waitFor()
    const [remedy] = formatConditions(first.node.conditions())
    expect(await banner.innerText()).toContain(remedy)

    await page.getByRole('button', { name: 'Hide sidebar' }).click()
    await page.locator('#servers').waitFor({ state: 'hidden' })
    await banner.getByRole('link', { name: 'list of servers' }).click()
    await page.locator('#servers').waitFor({ timeout: 10_000 })

    const port = Number(new URL(first.url).port)
    await first[Symbol.asyncDispose]()
    await expect.poll(() => filterOf(page)).toBe('grayscale(1)')
    expect(await textsOf(page, '#values li')).toEqual(['Not known at the moment.'])

    await using second = await NodeWithApi.start('pbx1', [], {}, nodeOptions)
    await second.server.configureHttp({ host: '127.0.0.1', port })
    await page.locator('#feed').getByText('Events before this time are missing').waitFor()
    await page.locator('#servers li', { hasText: 'pbx3 missing' }).waitFor()
    await page.locator('.page.live [data-device="PJSIP/300"].past').waitFor()
    expect(await textsOf(page, '#mailboxes li > small')).toEqual(['pbx3', 'pbx3'])

    // The empty mailbox of a replacement does not save the counts.
    await second.node.set('mwi', '301@default', { newMessages: 0, oldMessages: 0 }, { time: 0 })
    await page.getByRole('button', { name: 'Forget pbx3' }).click()
    await page.getByText('deletes the voicemail counts of 2 mailboxes').waitFor()
    await page.getByRole('dialog').getByRole('button', { name: 'Forget pbx3' }).click()
    await banner.waitFor({ state: 'detached' })
    expect(second.node.list('mwi')).toEqual([])
  })

  test('keeps no token in its URL, and greys its lamps when the token is replaced', async () => {
    await using pbx1 = await NodeWithApi.start('pbx1')
    const page = await openPage(pbx1.loginUrl)
    expect(await filterOf(page)).toBe('none')
    expect(await page.evaluate('document.URL')).toBe(`${pbx1.url}/`)

    const tokenFile = join(pbx1.directory, 'other-token')
    writeFileSync(tokenFile, 'the-other-token-is-secret', { mode: 0o600 })
    const port = Number(new URL(pbx1.url).port)
    await pbx1.server.configureHttp({ host: '127.0.0.1', port, tokenFile })

    await page.getByRole('button', { name: 'Log in again' }).waitFor()
    expect(await filterOf(page)).toBe('grayscale(1)')
    const refusal = await fetch(pbx1.url, { headers: { accept: 'text/html' } })
    expect(await refusal.text()).toMatch(
      /^The token is missing or wrong.*lampfield status.*http\.token/s,
    )
  })

  test('agrees with the check soon after a difference has ended', async () => {
    await using pbx1 = await NodeWithApi.start('pbx1')
    await using pbx2 = await NodeWithApi.start('pbx2', [pbx1])
    const page = await openPage(pbx1.loginUrl)
    // This is what the check reports while a new server is fetching the values.
    const findings = ["its lasting values in shared_db differ from this node's"]
    const members = [{ entity: pbx2.node.entity, name: 'pbx2', verdict: 'differs', findings }]
    const json = { agreed: false, members, alarms: [], notes: [] }
    await page.route('**/check', (route) => route.fulfill({ json }))
    await page.locator('#agreement').click()
    await page.locator('#agreement', { hasText: 'Servers differ' }).waitFor()

    await page.unroute('**/check')
    await page.locator('#agreement', { hasText: '2 servers agree' }).waitFor({ timeout: 8000 })
  })

  test('does not say that servers agree if there is no other', async () => {
    await using pbx1 = await NodeWithApi.start('pbx1')
    const page = await openPage(pbx1.loginUrl)
    await page.locator('#agreement').click()
    await page.getByRole('dialog', { name: 'No other server is known' }).waitFor()

    await using pbx2 = await NodeWithApi.start('pbx2', [pbx1])
    await page.getByRole('dialog', { name: 'All reachable servers agree' }).waitFor()
    await pbx2.node.stop()
    await page.getByRole('dialog', { name: 'No other server is running' }).waitFor()
  })

  test('keeps the buttons of the legend in place, and takes both clicks of a quick pair', async () => {
    await using pbx1 = await NodeWithApi.start('pbx1')
    await pbx1.node.set('device_state', 'PJSIP/100', 'NOT_INUSE')
    const page = await openPage(pbx1.loginUrl)
    const idle = page.locator('.legend').getByRole('button', { name: 'Not in use' })
    const position = await idle.boundingBox()

    await pbx1.node.set('device_state', 'PJSIP/100', 'RINGING')
    await page.locator('.legend').getByRole('button', { name: 'Ringing' }).waitFor()
    expect((await idle.boundingBox())?.x).toBe(position?.x)

    await idle.dblclick({ delay: 100 })
    expect(await idle.getAttribute('aria-pressed')).toBe('false')
  })

  test('opens a cleared switch, and keeps its buttons in place while it is turned', async () => {
    await using pbx1 = await NodeWithApi.start('pbx1', [], {}, { latestDevices: ['Custom:night'] })
    await pbx1.node.set('device_state', 'Custom:night', 'INUSE')
    await pbx1.node.unset('device_state', 'Custom:night')
    const page = await openPage(pbx1.loginUrl)
    const dialog = page.getByRole('dialog')

    await page.getByLabel('Device', { exact: true }).fill('night')
    await page.getByRole('button', { name: 'Details' }).click()
    await dialog.getByText('cleared it').waitFor()

    const busy = dialog.getByRole('button', { name: 'Busy' })
    const position = await busy.boundingBox()
    await busy.click()
    await dialog.locator('#history li', { hasText: 'Busy' }).waitFor()
    expect(await busy.boundingBox()).toEqual(position)
  })

  test('shows the search field with the tab "Lamps" on a phone', async () => {
    await using pbx1 = await NodeWithApi.start('pbx1')
    const page = await openPage(pbx1.loginUrl, { viewport: { width: 390, height: 600 } })

    for (const name of ['Hints', 'Lamps']) await page.getByRole('link', { name }).click()

    expect((await page.locator('#search').boundingBox())!.y).toBeGreaterThan(0)
  })

  test('names the setting that keeps a state from Asterisk', async () => {
    const sentence = 'pbx1 does not send this state to its Asterisk because of "devices_out = ^$".'
    await using pbx1 = await NodeWithApi.start('pbx1', [], { explainExclusion: () => sentence })
    await pbx1.node.set('device_state', 'PJSIP/101', 'INUSE')
    const page = await openPage(pbx1.loginUrl)

    await page.locator('[data-device="PJSIP/101"]').click()

    await expect
      .poll(() => textsOf(page, '#explain .rule'))
      .toEqual(['Only one server reports it.', sentence])
  })

  test('keeps the search field in place when the result of the check changes', async () => {
    await using pbx1 = await NodeWithApi.start('pbx1')
    await using pbx2 = await NodeWithApi.start('pbx2', [pbx1])
    const page = await openPage(pbx1.loginUrl)
    await page.getByText('2 servers agree').waitFor()
    const position = await page.locator('#search').boundingBox()

    await pbx2.node.stop()
    await page.getByText('Single server').waitFor()

    expect(await page.locator('#search').boundingBox()).toEqual(position)
  })
})
