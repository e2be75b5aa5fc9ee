/**
 * Runs `lampfield demo --web` in a terminal as an unprivileged user, and drives it with Chromium.
 */
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, readdirSync } from 'node:fs'
import { chromium, type Page } from 'playwright-core'
import { describe, expect, test } from 'vitest'
import { bundle } from '../../support/bundle.ts'
import { bareEnv } from '../../support/home.ts'
import { hasPrerequisites, makeTempDirectory } from '../../support/machine.ts'

const directory = makeTempDirectory()
const nobody = { uid: 65_534, gid: 65_534 }

const textReader = (page: Page, selector: string) => (): Promise<string> =>
  page.locator(selector).innerText()

/**
 * Waits until the web UI shows the given device state and shared value. The demo changes both on
 * each side of a partition.
 */
async function expectShown(page: Page, state: string, value: string): Promise<void> {
  const lamp = page.locator('.lamp[data-device="Custom:lamp"]')
  await expect.poll(() => lamp.getAttribute('data-state')).toBe(state)
  await expect.poll(textReader(page, '#values')).toContain(value)
}

describe('demo --web', () => {
  test.runIf(hasPrerequisites('chromium', 'script', 'pgrep'))(
    'shows a partition, a crash and their recovery, and cleans up on Ctrl-C',
    async (t) => {
      chmodSync(directory, 0o777)
      const command = `exec '${process.execPath}' '${await bundle('src/app/cli/main.ts')}' demo --web`
      const demo = spawn('script', ['-qfec', command, '/dev/null'], {
        env: { ...bareEnv(), TMPDIR: directory, NO_COLOR: '1' },
        ...(process.getuid?.() === 0 && nobody),
      })
      t.onTestFinished(() => void demo.kill('SIGKILL'))
      let output = ''
      demo.stdout.setEncoding('utf8').on('data', (chunk: string) => (output += chunk))
      await expect.poll(() => output).toContain('Keys:')

      const browser = await chromium.launch({ executablePath: '/usr/bin/chromium' })
      t.onTestFinished(() => browser.close())
      const open = async (name: string): Promise<Page> => {
        const page = await browser.newPage()
        await page.goto(new RegExp(`web UI of ${name} is at (\\S+)`).exec(output)![1]!)
        return page
      }
      const pbx1 = await open('pbx1')
      const pbx3 = await open('pbx3')
      await expect.poll(() => pbx1.locator('.lamp[data-device^="PJSIP/"]').count()).toBe(36)
      await expect.poll(textReader(pbx3, '[data-device="PJSIP/101"]')).toContain('Reception')

      demo.stdin.write('p')
      await expectShown(pbx1, 'RINGING', 'Ann')
      await expectShown(pbx3, 'INUSE', 'Bob')
      await expect.poll(textReader(pbx3, '#notices')).toContain('2 servers are unreachable')

      demo.stdin.write('h')
      await expectShown(pbx1, 'RINGINUSE', 'Bob')
      await expectShown(pbx3, 'RINGINUSE', 'Bob')

      demo.stdin.write('k')
      await expectShown(pbx3, 'INUSE', 'Bob')
      demo.stdin.write('r')
      await expectShown(pbx3, 'RINGINUSE', 'Bob')
      await expect.poll(textReader(pbx1, '#agreement')).toBe('3 servers agree')

      await pbx3.getByLabel('Group by').selectOption('Person')
      await expect.poll(textReader(pbx3, '[data-person="102"]')).toContain('Do not disturb')
      await expect.poll(textReader(pbx3, '[data-person="103"]')).toContain('2 new messages')

      demo.stdin.write('\u0003')
      await once(demo, 'exit')
      expect(readdirSync(directory)).toEqual([])
      await expect.poll(() => String(spawnSync('pgrep', ['-f', directory]).stdout)).toBe('')
    },
  )
})
