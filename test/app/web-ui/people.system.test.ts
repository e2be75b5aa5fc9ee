/** Tests the web UI's view by person, with the devices that FreePBX reports for its users. */
import axe from 'axe-core'
import { chromium, type Browser, type BrowserContextOptions, type Page } from 'playwright-core'
import { afterAll, beforeAll, describe, expect, test as anyTest } from 'vitest'
import type { DeviceState } from '../../../src/index.ts'
import { parseHint } from '../../../src/pbx/states/hint.ts'
import { fullTest } from '../../support/full-level.ts'
import { hasPrerequisites } from '../../support/machine.ts'
import { example, read } from '../../support/manual-pages.ts'
import { NodeWithApi } from '../../support/served-node.ts'
import { NodeProcess } from '../../support/servers.ts'
import { textsOf } from './browser.ts'

const test = anyTest.runIf(hasPrerequisites('chromium'))

const widestName = 'W'.repeat(24)
const names = { 101: widestName, 102: 'Émile', 103: 'Tom <i>Lee</i>', 104: 'ann', 105: 'Zoë' }
const devices: Record<string, DeviceState> = {
  'PJSIP/101': 'NOT_INUSE',
  'Custom:DND101': 'BUSY',
  'Custom:DEVDND101': 'BUSY',
  'Custom:CF101': 'BUSY',
  'Queue:400_pause_Local/101@from-queue/n': 'INUSE',
  'PJSIP/102': 'NOT_INUSE',
  'PJSIP/99102': 'INUSE',
  'Custom:DND102': 'UNAVAILABLE',
  'Custom:CF102': 'NOT_INUSE',
  'PJSIP/103': 'NOT_INUSE',
  'PJSIP/104': 'INUSE',
  'PJSIP/desk': 'ONHOLD',
  'Custom:103': 'INUSE',
  'PJSIP/200': 'NOT_INUSE',
}
const [, wallQuery = ''] = /wall:TOKEN@pbx1:8090\/(.*)`/.exec(read('src/manual/web-ui.md'))!
let browser: Browser
let pbx1: NodeWithApi

beforeAll(async () => {
  browser = await chromium.launch({ executablePath: '/usr/bin/chromium' })
  const hints = new Map([['104@default', parseHint('PJSIP/desk&PJSIP/mobile')]])
  pbx1 = await NodeWithApi.start('pbx1', [], { hints: () => hints })
  for (const [number, name] of Object.entries(names)) {
    await pbx1.node.set('shared_db', `cidname/${number}`, name)
  }
  for (const [device, state] of Object.entries(devices)) {
    await pbx1.node.set('device_state', device, state)
  }
  for (const mailbox of ['101@default', '101@device']) {
    await pbx1.node.set('mwi', mailbox, { newMessages: 12, oldMessages: 1 })
  }
})
afterAll(async () => {
  await browser.close()
  await pbx1[Symbol.asyncDispose]()
})

async function openPage(query = '', options: BrowserContextOptions = {}): Promise<Page> {
  const page = await browser.newPage(options)
  await page.goto(`${pbx1.loginUrl}/${wallQuery}${query}`)
  await page.locator('[data-person="104"][data-state=ONHOLD]').waitFor()
  await page.locator('.note', { hasText: '12 new' }).waitFor()
  return page
}

describe('the view by person', () => {
  test('shows people by name, and then the devices of no one', async () => {
    await using page = await openPage()
    expect(await textsOf(page, '.lamp')).toEqual([
      'ann 104 · On hold',
      'Émile 102 · In use',
      'Tom <i>Lee</i> 103 · Not in use',
      `${widestName} 101 · Busy Do not disturb Forwarding Paused 12 new messages`,
      'PJSIP/200 Not in use',
      'Custom:103 In use',
    ])
  })

  test('is searched and filtered by state', async () => {
    await using page = await openPage()
    for (const [text, name] of [
      ['emile', names[102]],
      ['tom', names[103]],
      ['99102', names[102]],
      ['dnd', names[101]],
      ['Custom:CF102', names[102]],
      ['pbx1 on hold', names[104]],
    ] as const) {
      await page.locator('#search').fill(text)
      await expect.poll(() => textsOf(page, '.lamp .name')).toEqual([name])
    }

    await page.locator('#search').fill('')
    await page.getByRole('button', { name: /^Busy 1$/ }).click()
    await expect.poll(() => textsOf(page, '.lamp .name')).toEqual([names[101]])
  })

  test('finds a person and her phone by the same words', async () => {
    await using page = await openPage()
    for (const group of ['Person', 'Kind']) {
      await page.getByLabel('Group by').selectOption(group)
      for (const [text, expected] of [
        ['on a call', [names[102], names[104]]],
        ['voicemail', [names[101]]],
        ['do not disturb', [names[101]]],
        ['new messages', [names[101]]],
      ] as const) {
        await page.locator('#search').fill(text)
        await expect
          .poll(async () => new Set(await textsOf(page, '.lamp .name')))
          .toEqual(new Set(expected))
      }
    }
  })

  fullTest(
    'leads by keyboard to the devices of a person, to an explanation, and back',
    async () => {
      await using page = await openPage()
      await page.getByRole('listbox').focus()
      for (const key of ['Home', 'ArrowRight', 'Enter']) await page.keyboard.press(key)
      await page.getByRole('dialog', { name: 'Émile' }).waitFor()
      expect(await textsOf(page, '#person li')).toEqual([
        'PJSIP/102 Not in use',
        'PJSIP/99102 In use',
        'Custom:DND102 Unavailable',
        'Custom:CF102 Not in use',
      ])

      for (const key of ['Tab', 'Tab', 'Enter']) await page.keyboard.press(key)
      await page.getByRole('dialog', { name: 'PJSIP/99102' }).getByText('Only one server').waitFor()
      await page.keyboard.press('Escape')
      await expect.poll(() => textsOf(page, ':focus')).toEqual(['PJSIP/99102'])
      await page.keyboard.press('Escape')
      await page.locator('#field:focus').waitFor()
    },
  )

  fullTest.for([
    { density: 'normal', colorScheme: 'light', width: 320 },
    { density: 'dense', colorScheme: 'dark', width: 1920 },
  ] as const)(
    'fits a name of 24 letters with all its notes, and is accessible at $width pixels',
    async ({ density, colorScheme, width }) => {
      await using page = await openPage(`&density=${density}`, {
        colorScheme,
        viewport: { width, height: 900 },
      })
      const overflowing =
        await page.evaluate(`[...document.querySelectorAll('body, .lamp, .lamp :is(.name, .details, .note)')]
      .filter((box) => box.scrollWidth > box.clientWidth || box.scrollHeight > box.clientHeight + 1)
      .map((box) => box.innerText)`)
      expect(overflowing).toEqual([])

      const findViolations = 'axe.run().then(({ violations }) => violations)'
      await page.evaluate(axe.source)
      expect(await page.evaluate(findViolations)).toEqual([])
      await page.locator('[data-person="101"]').click()
      await page.getByRole('dialog').waitFor()
      expect(await page.evaluate(findViolations)).toEqual([])
    },
  )

  fullTest('says how to import names until there is one', async () => {
    await using fresh = await NodeWithApi.start('fresh')
    await fresh.node.set('device_state', 'PJSIP/101', 'INUSE')
    await using page = await browser.newPage()
    await page.goto(`${fresh.loginUrl}/${wallQuery}`)
    const command = page.getByText(example('web-ui.md', 'extensions.csv'))
    await command.waitFor()

    await fresh.node.set('shared_db', 'cidname/101', 'Ann')
    await page.locator('[data-person="101"]').waitFor()
    expect(await command.count()).toBe(0)
  })

  fullTest('does not advise an import when all phones are gone', async () => {
    await using fresh = await NodeWithApi.start('fresh')
    await fresh.node.set('shared_db', 'cidname/101', 'Ann')
    await fresh.node.set('device_state', 'Custom:night', 'INUSE')
    await fresh.node.set('device_state', 'PJSIP/101', 'INUSE')
    await using page = await browser.newPage()
    await page.goto(`${fresh.loginUrl}/${wallQuery}`)
    await page.locator('[data-person="101"]').waitFor()

    await fresh.node.unset('device_state', 'PJSIP/101')
    await page.locator('[data-person="101"]').waitFor({ state: 'detached' })
    expect(await page.locator('#import-help').count()).toBe(0)
  })

  fullTest('shares its names with the other views and the feed', async () => {
    await using page = await openPage()
    await page.getByLabel('Group by').selectOption('Kind')
    await page.locator('#search').fill('emile')
    await expect
      .poll(() => textsOf(page, '.lamp'))
      .toEqual([
        'Émile PJSIP/102 Not in use',
        'Émile PJSIP/99102 In use',
        'Émile Custom:CF102 Not in use',
        'Émile Custom:DND102 Unavailable',
      ])
    expect(await textsOf(page, '#feed li > span')).toContain('Émile PJSIP/99102 In use pbx1')
  })

  fullTest('shows the last known state of a person on a dead server', async (t) => {
    const peers = pbx1.node.addresses()
    const pbx2 = await NodeProcess.start(t, { name: 'pbx2', peers })
    await pbx2.run(({ node }) => node.set('device_state', 'PJSIP/105', 'INUSE'))
    await using page = await openPage()
    await page.locator('[data-person="105"][data-state=INUSE]').waitFor()

    pbx2.signal('SIGKILL')
    await page.getByRole('alert').filter({ hasText: '1 server is unreachable' }).waitFor()
    await page.getByRole('button', { name: 'Last known 1' }).click()
    // A search for a state finds only those who are known to be in it.
    await page.locator('#search').fill('pbx2 in use')
    await expect.poll(() => textsOf(page, '.lamp')).toEqual([])
    await page.locator('#search').fill('pbx2 last known')
    await expect
      .poll(() => textsOf(page, '.lamp'))
      .toEqual([expect.stringMatching(/^Zoë 105 · Last known at/)])
  })
})

test('a mailbox and its alias are listed and counted once while their counts are equal', async () => {
  await using fresh = await NodeWithApi.start('fresh')
  const counts = { newMessages: 1, oldMessages: 0 }
  await fresh.node.set('mwi', '102@default', counts)
  await fresh.node.set('mwi', '102@device', { ...counts, newMessages: 2 })
  await using page = await browser.newPage()
  await page.goto(fresh.loginUrl)
  const shownTexts = () => textsOf(page, '#mailboxes h2 small, #mailboxes li > b')
  await expect.poll(shownTexts).toEqual(['2, 2 with new messages', '102@default', '102@device'])

  await fresh.node.set('mwi', '102@device', counts)
  await expect.poll(shownTexts).toEqual(['1, 1 with new messages', '102@default'])

  await page.goto(`${fresh.loginUrl}/?search=102@device`)
  await expect.poll(shownTexts).toEqual(['1, 1 with new messages', '102@default'])
})

test('a search for a server finds the mailbox whose alias that server has written', async () => {
  await using alpha = await NodeWithApi.start('alpha')
  await using beta = await NodeWithApi.start('beta', [alpha])
  const counts = { newMessages: 1, oldMessages: 0 }
  await alpha.node.set('mwi', '102@default', counts)
  await alpha.node.set('mwi', '103@default', counts)
  await beta.node.set('mwi', '102@device', counts)
  await using page = await browser.newPage()
  await page.goto(`${alpha.loginUrl}/?search=beta`)

  await expect.poll(() => textsOf(page, '#mailboxes li > b')).toEqual(['102@default'])
})
