import { execFile, execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { createServer, request } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { promisify } from 'node:util'
import axe from 'axe-core'
import { chromium, type Browser, type BrowserContextOptions, type Page } from 'playwright-core'
import { afterAll, beforeAll, describe, expect, test as anyTest, vi } from 'vitest'
import { fullTest } from '../../support/full-level.ts'
import { NodeWithApi } from '../../support/served-node.ts'
import { hasPrerequisites } from '../../support/machine.ts'
import { NodeProcess } from '../../support/servers.ts'
import { httpToken } from '../../support/http-token.ts'

const test = anyTest.runIf(hasPrerequisites('chromium'))

const root = join(import.meta.dirname, '../../..')
const deviceCount = 20_000
let browser: Browser
let alpha: NodeWithApi
let beta: NodeWithApi
/** Errors that the browser reported, including Content Security Policy violations. */
const errors: string[] = []
/** Asterisk problems that the node `alpha` reports. Tests add messages here to simulate them. */
const problems: string[] = []

beforeAll(async () => {
  browser = await chromium.launch({
    executablePath: '/usr/bin/chromium',
    args: ['--no-sandbox', '--disable-gpu'],
  })
  alpha = await NodeWithApi.start('alpha')
  alpha.node.internals.monitorPlugins.rules.add(() =>
    problems.map((message) => ({ kind: 'asterisk', message })),
  )
  beta = await NodeWithApi.start('beta', [alpha])
})
afterAll(async () => {
  await browser.close()
  await beta[Symbol.asyncDispose]()
  await alpha[Symbol.asyncDispose]()
  expect(errors).toEqual([])
})

async function openPage(url: string, options: BrowserContextOptions = {}): Promise<Page> {
  return visit(await browser.newPage({ viewport: { width: 1440, height: 900 }, ...options }), url)
}

async function visit(page: Page, url: string): Promise<Page> {
  page.on('pageerror', ({ message }) => errors.push(message))
  // Ignore network errors, which the browser logs whenever a test takes a node offline.
  page.on(
    'console',
    (message) =>
      message.type() === 'error' &&
      !message.text().includes('net::ERR') &&
      errors.push(message.text()),
  )
  await page.goto(url)
  return page
}

const lampSelector = (device: string): string => `.lamp[data-device="${device}"]`

describe('the web UI', () => {
  fullTest('works in a browser that blocks local storage', async () => {
    await using page = await browser.newPage()
    await page.addInitScript(
      "Object.defineProperty(window, 'localStorage', { get() { throw new Error('denied') } })",
    )
    await visit(page, alpha.loginUrl)
    await page.locator('#connection', { hasText: 'Live' }).waitFor()
    await page.locator('#theme').click()
    await page.locator('html[data-theme=light]').waitFor()
  })

  test('shows and explains a state that was set in the web UI of another server', async () => {
    const [here, there] = [await openPage(alpha.loginUrl), await openPage(beta.loginUrl)]
    await here.getByLabel('Device', { exact: true }).fill('Custom:door')
    await here.getByLabel('State', { exact: true }).selectOption('Ringing')
    await here.getByRole('button', { name: 'Set', exact: true }).click()
    await there.locator(`${lampSelector('Custom:door')}[data-state=RINGING]`).click()
    const dialog = there.getByRole('dialog')
    await dialog.getByText('Only one server reports it.').waitFor()
    await alpha.node.set('device_state', 'Custom:door', 'INUSE')
    await dialog.locator('h2', { hasText: 'In use' }).waitFor()
    // A server's repeated value appears once.
    await alpha.node.set('device_state', 'Custom:door', 'INUSE')
    await alpha.node.settled()
    // This write appears in the history, although it does not change the combined state.
    await beta.node.set('device_state', 'Custom:door', 'NOT_INUSE')
    await dialog.locator('#history li', { hasText: 'beta' }).waitFor()
    const history = await dialog.locator('#history li').allInnerTexts()
    expect(history.map((line) => line.replace(/\s+/g, ' ').slice(9))).toEqual([
      'beta Not in use',
      'alpha In use',
      'alpha Ringing',
    ])
    await beta.node.unset('device_state', 'Custom:door')
    await Promise.all([here.close(), there.close()])
  })

  test('shows shared values as text, never as markup', async () => {
    const page = await openPage(beta.loginUrl)
    await page.locator(lampSelector('Custom:door')).waitFor()
    await alpha.node.set('shared_db', 'desk/104', '<b>5001</b>')
    await page.locator('#values li', { hasText: 'desk/104 <b>5001</b> alpha' }).waitFor()
    await page.locator('#feed li', { hasText: 'desk/104 <b>5001</b>' }).waitFor()
    await alpha.node.unset('shared_db', 'desk/104')
    await page.locator('#values li', { hasText: 'desk/104' }).waitFor({ state: 'detached' })
    await page.close()
  })

  fullTest('updates the expiry time of an unchanged value', async (t) => {
    let expiresAt = Date.UTC(2031, 11, 24, 18)
    await beta.node.set('shared_db', 'visitor/1', 'lobby')
    const explanation = beta.node.explain('device_state', 'Custom:door')
    vi.spyOn(beta.node, 'list').mockImplementation(() => [
      { key: 'visitor/1', value: 'lobby', expiresAt },
    ])
    vi.spyOn(beta.node, 'explain').mockReturnValue({
      ...explanation,
      entries: explanation.entries.map((entry) => ({ ...entry, expiresAt })),
    })
    t.onTestFinished(() => void vi.restoreAllMocks())
    const page = await openPage(beta.loginUrl, { locale: 'en-US', timezoneId: 'UTC' })
    await page
      .locator('#values li', { hasText: 'visitor/1 lobby beta · expires Dec 24, 2031 18:00:00' })
      .waitFor()
    expiresAt += 60_000
    await page.locator('#values li', { hasText: 'expires Dec 24, 2031 18:01:00' }).waitFor()
    await page.locator(lampSelector('Custom:door')).click()
    await page.getByRole('dialog').getByText('expires Dec 24, 2031 18:00:00').waitFor()
    await beta.node.unset('shared_db', 'visitor/1')
    await page.close()
  })

  fullTest('is accessible on a phone, with a screen reader and in dark mode', async () => {
    for (const options of [
      {},
      { colorScheme: 'dark', viewport: { width: 390, height: 844 } },
    ] as const) {
      const page = await openPage(alpha.loginUrl, options)
      await page.locator(lampSelector('Custom:door')).waitFor()
      expect(await page.evaluate('document.documentElement.scrollWidth - innerWidth')).toBe(0)
      await page.evaluate(axe.source)
      const { violations } = await page.evaluate<{
        violations: { id: string; nodes: { html: string }[] }[]
      }>('axe.run()')
      expect(violations.map(({ id, nodes }) => `${id}: ${nodes[0]?.html}`)).toEqual([])
      await page.close()
    }
  })

  fullTest('stays live in ten tabs of one browser', async () => {
    const context = await browser.newContext()
    const tabs: Page[] = []
    for (let number = 0; number < 10; number += 1) {
      tabs.push(await visit(await context.newPage(), alpha.loginUrl))
    }
    for (const state of ['ONHOLD', 'BUSY'] as const) {
      await beta.node.set('device_state', 'Custom:tabs', state)
      await Promise.all(
        tabs.map((tab) =>
          tab.locator(`${lampSelector('Custom:tabs')}[data-state=${state}]`).waitFor(),
        ),
      )
    }
    await beta.node.unset('device_state', 'Custom:tabs')
    await context.close()
  })

  fullTest('finds one of 20,000 devices by search, by state and by keyboard', async () => {
    await alpha.node.set('device_state', 'Custom:door', 'INUSE')
    for (let number = 0; number < deviceCount; number += 1) {
      void beta.node.set(
        'device_state',
        `PJSIP/${10_000 + number}`,
        number % 100 === 0 ? 'BUSY' : 'NOT_INUSE',
      )
    }
    const page = await openPage(alpha.loginUrl)
    await page.locator('#total', { hasText: (deviceCount + 1).toLocaleString('en') }).waitFor()
    await page.getByRole('button', { name: /^Busy 200$/ }).click()
    await page.keyboard.press('/')
    await page.keyboard.type('2990')
    await expect.poll(() => page.locator('.lamp').count()).toBe(1)
    await page.getByRole('button', { name: /^Busy/ }).click()
    await page.locator('#search').fill('beta PJSIP/*00 busy')
    await page.locator(lampSelector('PJSIP/10000')).waitFor()
    await page.locator(lampSelector('PJSIP/10001')).waitFor({ state: 'detached' })
    await page.locator('#search').fill('')
    await page.getByRole('listbox').focus()
    await page.keyboard.press('End')
    await page.keyboard.press('End')
    await page.keyboard.press('ArrowLeft')
    await page.keyboard.press('Enter')
    await page.getByRole('dialog').getByText('PJSIP/29999').waitFor()
    await page.keyboard.press('Escape')
    await page.getByRole('dialog').waitFor({ state: 'detached' })
    expect(await page.locator('#active-lamp').getAttribute('aria-posinset')).toBe(
      String(deviceCount),
    )
    await page.close()
  })

  fullTest('announces a silent Asterisk, a dead server and a lost connection', async (t) => {
    const gamma = await NodeProcess.start(t, {
      name: 'gamma',
      peers: alpha.node.addresses(),
    })
    await gamma.run(async ({ node }) => {
      await node.set('device_state', 'PJSIP/gamma', 'INUSE')
      await node.set('device_state', 'Custom:door', 'BUSY')
      node.introduce(() => ({ page: 'https://gamma.example/', asterisk: 'silent' }))
    })
    const page = await openPage(alpha.loginUrl)
    problems.push('Asterisk does not answer')
    await page.getByRole('alert').filter({ hasText: 'Asterisk does not answer' }).waitFor()
    await page.locator('#servers [data-status=alive]', { hasText: 'gamma' }).first().waitFor()
    const link = page
      .locator('#servers li', { hasText: 'Asterisk does not answer' })
      .getByRole('link', { name: 'Web UI of gamma' })
    expect(await link.getAttribute('href')).toBe('https://gamma.example/')
    await page.locator('#search').fill('Custom:door')
    await page.getByLabel('Group by').selectOption('Server')
    const servers = page.locator('#field h3')
    await servers.filter({ hasText: 'gamma' }).first().waitFor()
    gamma.signal('SIGKILL')
    await page.getByRole('alert').filter({ hasText: '1 server is unreachable' }).waitFor()
    await page.getByRole('img', { name: '2 servers alive, 1 dead' }).waitFor()
    // The dead server's lamps are greyed out, and clicking the server lists them.
    await page.locator('#servers').getByRole('button', { name: 'gamma', exact: true }).click()
    await page
      .locator(`${lampSelector('PJSIP/gamma')}.past`, { hasText: 'Last known at' })
      .waitFor()
    await expect.poll(() => page.locator('.lamp').count()).toBe(1)
    await page.getByRole('button', { name: 'Forget gamma' }).click()
    await page.getByRole('dialog').getByRole('button', { name: 'Forget gamma' }).click()
    await page.locator(lampSelector('PJSIP/gamma')).waitFor({ state: 'detached' })
    await page
      .getByRole('alert')
      .filter({ hasText: '1 server is unreachable' })
      .waitFor({ state: 'detached' })
    await page.locator('#search').fill('Custom:door')
    // Alpha also reports Custom:door, so the lamp remains, but no longer under gamma's heading.
    await expect
      .poll(() => servers.filter({ hasText: 'gamma' }).count(), { timeout: 10_000 })
      .toBe(0)

    const { port } = new URL(alpha.url)
    await alpha.server.configureHttp(undefined)
    await page.getByRole('alert').filter({ hasText: 'Connection lost' }).waitFor()
    await alpha.server.configureHttp({ host: '127.0.0.1', port: Number(port) })
    await page.locator('#connection', { hasText: 'Live' }).waitFor()
    await page.close()
  })

  fullTest(
    'forgets a server although the node delays the request until it has joined',
    async (t) => {
      await using delta = await NodeWithApi.start('delta')
      const retired = await NodeProcess.start(t, {
        name: 'retired',
        entityId: '02:00:00:00:00:09',
        peers: delta.node.addresses(),
      })
      await using page = await openPage(delta.loginUrl)
      await page.locator('#servers [data-status=alive]', { hasText: 'retired' }).first().waitFor()
      retired.signal('SIGKILL')
      await page.locator('#servers').getByRole('button', { name: 'retired', exact: true }).click()
      await page.getByRole('button', { name: 'Forget retired' }).click()

      const hasJoined = vi.spyOn(delta.node, 'hasJoined').mockReturnValue(false)
      await page.getByRole('dialog').getByRole('button', { name: 'Forget retired' }).click()
      // Outlast the web UI's timeout for ordinary requests.
      await page.waitForTimeout(5000)
      expect(await page.getByRole('dialog').getByRole('alert').allInnerTexts()).toEqual([])
      hasJoined.mockRestore()

      await page.getByText('retired is forgotten').waitFor()
    },
  )

  fullTest('shows three connected daemons in the screenshot', async () => {
    const path = join(alpha.directory, 'screenshot.png')
    const { stdout } = await promisify(execFile)(
      'npx',
      ['tsx', 'test/app/web-ui/screenshot.ts', path],
      { cwd: root },
    )
    expect(stdout).toContain('3 servers alive, 0 dead, 3 connections')
    expect(readFileSync(path).subarray(1, 4).toString()).toBe('PNG')
  })

  fullTest('works under a path behind a proxy', async () => {
    const proxy = createServer((incoming, proxyResponse) => {
      const { method, headers, url = '' } = incoming
      // Rewrite the headers as Apache's reverse proxy does by default.
      const forwarded = {
        ...headers,
        host: new URL(alpha.url).host,
        'x-forwarded-host': headers.host,
      }
      const outgoing = request(
        alpha.url + url.replace('/phones/', '/'),
        { method, headers: forwarded },
        (response) => {
          proxyResponse.writeHead(response.statusCode!, response.rawHeaders)
          response.pipe(proxyResponse)
        },
      )
      outgoing.on('error', () => proxyResponse.destroy())
      incoming.pipe(outgoing)
    }).listen(0, '127.0.0.1')
    await once(proxy, 'listening')
    const page = await openPage(
      `http://anyone:${httpToken}@127.0.0.1:${(proxy.address() as AddressInfo).port}/phones/`,
    )
    await page.getByLabel('Device', { exact: true }).fill('proxy')
    await page.locator('#search').fill('proxy')
    await page.getByRole('button', { name: 'Set', exact: true }).click()
    await page.locator(`${lampSelector('Custom:proxy')}[data-state=INUSE]`).waitFor()
    await page.close()
    proxy.close()
    proxy.closeAllConnections()
  })

  fullTest('asks for the token once, and again after it has changed', async (t) => {
    if (!hasPrerequisites('Xvfb', 'xdotool')) return t.skip()
    const screen = spawn('Xvfb', ['-displayfd', '1', '-nolisten', 'tcp'], {
      stdio: ['ignore', 'pipe', 'ignore'],
    })
    t.onTestFinished(() => void screen.kill())
    const [number] = (await once(screen.stdout, 'data')) as [Buffer]
    const env = { ...process.env, DISPLAY: `:${number.toString().trim()}` }
    const headedBrowser = await chromium.launch({
      executablePath: '/usr/bin/chromium',
      headless: false,
      args: ['--no-sandbox', '--disable-gpu'],
      env,
    })
    const page = await headedBrowser.newPage()
    const tokenFile = join(alpha.directory, 'token')
    const useToken = async (token: string): Promise<void> => {
      writeFileSync(tokenFile, token, { mode: 0o600 })
      await alpha.server.configureHttp({
        host: '127.0.0.1',
        port: Number(new URL(alpha.url).port),
        tokenFile,
      })
    }
    // Ignore the navigation error: Playwright reports the 401 while the browser shows its login
    // dialog.
    const loadPage = (): Promise<unknown> => page.goto(alpha.url).catch(() => {})
    /**
     * Types the token into the browser's login dialog. A dialog that is still opening misses the
     * first keys and leaves the cursor in an unknown place, so each retry reloads to get a new
     * dialog.
     */
    const logIn = async (token: string): Promise<void> => {
      await expect
        .poll(async () => {
          await page.waitForTimeout(1000)
          execFileSync('xdotool', ['type', `anyone\t${token}\n`], { env })
          const loaded = page.locator('#connection').waitFor({ timeout: 5000 })
          return loaded.then(() => 'loaded', loadPage)
        })
        .toBe('loaded')
      await page.locator('#connection', { hasText: 'Live' }).waitFor()
    }
    await useToken('the-first-token-is-secret')
    await loadPage()
    await logIn('the-first-token-is-secret')
    // Wait for the agreement check, which is the last request that the web UI makes while loading.
    await page.locator('#agreement[data-tone]').waitFor()

    // Let the browser fetch the favicon before the token changes. A 401 for it would open a login
    // dialog.
    await page.waitForTimeout(5000)

    await useToken('the-other-token-is-secret')
    // Record the challenges of API responses. They must not offer `Basic`, which opens the login
    // dialog.
    const challenges: (string | undefined)[] = []
    page.on('response', (response) => {
      if (response.status() === 401 && response.url().includes('/api/')) {
        challenges.push(response.headers()['www-authenticate'])
      }
    })
    const logInAgainButton = page.getByRole('button', { name: 'Log in again' })
    await logInAgainButton.waitFor()
    await page.waitForTimeout(3000)
    // The web UI may send two requests at once, but must not keep retrying after a 401.
    expect(challenges.join(' ')).toMatch(/^Bearer( Bearer)?$/)
    // The URL can have a query by now: if a login was only slow, its retry typed into the search box.
    const [challenge] = await Promise.all([
      page.waitForResponse((response) => response.request().isNavigationRequest()),
      logInAgainButton.click({ noWaitAfter: true }),
    ])
    expect(challenge.headers()['www-authenticate']).toMatch(/^Basic /)
    await logIn('the-other-token-is-secret')

    // A token in the URL is used once, and not again after it has been replaced.
    await page.goto(alpha.url.replace('//', '//anyone:the-other-token-is-secret@'))
    await page.locator('#agreement[data-tone]').waitFor()
    await useToken('the-third-token-is-secret')
    await logInAgainButton.click({ noWaitAfter: true })
    await logIn('the-third-token-is-secret')
    expect(await page.evaluate('document.URL')).not.toContain('@')
    await headedBrowser.close()
    await alpha.server.configureHttp({ host: '127.0.0.1', port: Number(new URL(alpha.url).port) })
  })
})
