/** Gives the tests of a file one browser, in which they open the web UI. */
import { chromium, type Browser, type BrowserContextOptions, type Page } from 'playwright-core'
import { afterAll, expect, onTestFinished } from 'vitest'

/** Returns a function that opens a page for the current test, and waits until the page is live. */
export function useBrowser(): (url: string, options?: BrowserContextOptions) => Promise<Page> {
  let browser: Browser | undefined
  afterAll(() => browser?.close())

  return async (url, options) => {
    browser ??= await chromium.launch({ executablePath: '/usr/bin/chromium' })
    const page = await browser.newPage({ viewport: { width: 1280, height: 900 }, ...options })
    const errors: string[] = []
    page.on('pageerror', ({ message }) => errors.push(message))
    onTestFinished(async () => {
      await page.close()
      expect(errors).toEqual([])
    })

    await page.goto(url)
    await page.locator('.page.live').waitFor()
    return page
  }
}

export async function textsOf(page: Page, selector: string): Promise<string[]> {
  const texts = await page.locator(selector).allInnerTexts()
  return texts.map((text) => text.replaceAll(/\s+/g, ' ').trim())
}
