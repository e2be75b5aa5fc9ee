/** Tests the names that the web UI takes from the phone book, and its use as a wall display. */
import { execSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import axe from 'axe-core'
import { chromium, type Browser, type BrowserContextOptions, type Page } from 'playwright-core'
import { afterAll, beforeAll, describe, expect, test as anyTest } from 'vitest'
import { parseHint } from '../../../src/pbx/states/hint.ts'
import { cli } from '../../support/cli.ts'
import { fullDescribe, fullTest } from '../../support/full-level.ts'
import { hasPrerequisites } from '../../support/machine.ts'
import { example } from '../../support/manual-pages.ts'
import { NodeWithApi } from '../../support/served-node.ts'

const test = anyTest.runIf(hasPrerequisites('chromium'))

const oddNames = { 103: '<img src=x><b>Jo</b>', 104: 'מחסן ראשי 2', 105: 'W'.repeat(1000) }
const hints = new Map([
  ['101@default', parseHint('PJSIP/desk&PJSIP/mobile')],
  ['600@default', parseHint('PJSIP/101&PJSIP/102')],
  ['8102@default', parseHint('PJSIP/102')],
])
let browser: Browser
let pbx1: NodeWithApi
let pbx2: NodeWithApi

beforeAll(async () => {
  browser = await chromium.launch({ executablePath: '/usr/bin/chromium' })
  pbx1 = await NodeWithApi.start('pbx1', [], { hints: () => hints })
  pbx2 = await NodeWithApi.start('pbx2', [pbx1])
  for (let number = 101; number <= 106; number += 1) {
    await pbx1.node.set('device_state', `PJSIP/${number}`, 'INUSE')
    await pbx1.node.set('mwi', `${number}@default`, { newMessages: 1, oldMessages: 0 })
  }
  for (const [number, name] of Object.entries(oddNames)) {
    await pbx1.node.set('shared_db', `cidname/${number}`, name)
  }

  const file = join(pbx1.directory, 'extensions.csv')
  writeFileSync(file, 'extension,password,name\n101,4711,Reception\n102,,Sales 1\n')
  const [, ...words] = example('web-ui.md', 'extensions.csv').trim().split(' ')
  await cli([...words.with(words.indexOf('extensions.csv'), file), '--data-dir', pbx1.directory])
})
afterAll(async () => {
  await browser.close()
  await pbx2[Symbol.asyncDispose]()
  await pbx1[Symbol.asyncDispose]()
})

async function openPage(query = '', options: BrowserContextOptions = {}): Promise<Page> {
  const page = await browser.newPage(options)
  await page.goto(`${pbx1.loginUrl}/${query}`)
  await page.getByRole('option', { name: /^Reception PJSIP\/101:? In use$/ }).waitFor()
  await page.locator('#hints .name').first().waitFor()
  await page.locator('#mailboxes .name').first().waitFor()
  return page
}

const lamp = (number: number | string): string => `.lamp[data-device="PJSIP/${number}"]`

async function textsOf(page: Page, selector: string): Promise<string[]> {
  const texts = await page.locator(selector).allInnerTexts()
  return texts.map((text) => text.replaceAll(/\s+/g, ' '))
}

describe('a name from the phone book', () => {
  test('is shown and found on lamps, mailboxes and hints', async () => {
    await using page = await openPage()
    expect(await textsOf(page, '#hints .name')).toEqual(['Reception', 'Sales 1'])

    await page.locator('#search').fill('recep')
    await expect.poll(() => textsOf(page, '.lamp')).toEqual(['Reception PJSIP/101 In use'])
    for (const card of ['#mailboxes', '#hints']) {
      expect(await textsOf(page, `${card} li`)).toEqual([
        expect.stringMatching(/^Reception 101@default/),
      ])
    }
    await expect
      .poll(() => textsOf(page, '#feed li b'))
      .toEqual(['people/101', '101@default', 'PJSIP/101'])
  })

  fullTest('follows a change on another server', async () => {
    await using page = await openPage()
    for (const name of ['Gate', 'Warehouse']) {
      await pbx2.client.request('putValue', { key: 'cidname/106', query: { value: name } })
      await expect.poll(() => textsOf(page, lamp(106))).toEqual([`${name} PJSIP/106 In use`])
    }

    await pbx2.node.unset('shared_db', 'cidname/106')
    await expect.poll(() => textsOf(page, lamp(106))).toEqual(['PJSIP/106 In use'])
  })

  fullTest('is a tooltip in the dense view', async () => {
    await using page = await openPage('?density=dense')
    expect(await textsOf(page, lamp(101))).toEqual(['101'])
    expect(await page.getAttribute(lamp(101), 'title')).toBe('Reception\nPJSIP/101: In use')
  })

  test('stays text, in the direction of its script', async () => {
    await using page = await openPage()
    for (const [number, name] of Object.entries(oddNames)) {
      expect(await textsOf(page, lamp(number))).toEqual([`${name} PJSIP/${number} In use`])
    }
    expect(await textsOf(page, '.lamp :dir(rtl)')).toEqual([oddNames[104]])
  })

  fullTest.for([
    { density: 'normal', colorScheme: 'dark', width: 320 },
    { density: 'dense', colorScheme: 'light', width: 1440 },
  ] as const)(
    'fits and is accessible in the $density view',
    async ({ density, colorScheme, width }) => {
      await using page = await openPage(`?density=${density}`, {
        colorScheme,
        viewport: { width, height: 900 },
      })
      const overflowing = await page.evaluate(`[...document.querySelectorAll('html, .lamp, li')]
      .filter((element) => element.scrollWidth > element.clientWidth)
      .map((element) => element.innerText)`)
      expect(overflowing).toEqual([])

      await page.evaluate(axe.source)
      expect(await page.evaluate('axe.run().then(({ violations }) => violations)')).toEqual([])
    },
  )
})

fullDescribe('a wall display', () => {
  test('is not translated by the browser, which would freeze its texts', async () => {
    await using page = await openPage()
    expect(await page.evaluate("document.querySelector('.lamp').translate")).toBe(false)
  })

  test("can have any of the manual's tokens in its URL", () => {
    for (const commands of [example('web-ui.md', 'urandom'), example('containers.md', 'urandom')]) {
      const [generate] = /head .*urandom.*?(?= \| install| > token)/.exec(commands)!
      const tokens = execSync(`for i in $(seq 20); do ${generate}; done`, { encoding: 'utf8' })
      expect(tokens).toMatch(/^(\w{16,}\n){20}$/)
    }
  })
})
