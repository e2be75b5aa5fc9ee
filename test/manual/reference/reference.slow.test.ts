/**
 * Checks that the generated pages in src/manual/reference match the current daemon and library.
 * `npm run manual` regenerates them.
 */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { startNode } from '../../support/cli.ts'
import { freePort, makeTempDirectory } from '../../support/machine.ts'
import { until } from '../../support/wait.ts'
import { root } from '../../support/manual-pages.ts'
import { alarmsPage, commandsPage, httpPage, metricsPage, settingsPage } from './pages.ts'
import { advancedLibraryPage, exportedNames, libraryPage, listedNames } from './library-pages.ts'
import { fetchWithToken } from '../../support/http-token.ts'

const directory = makeTempDirectory()
const expectPage = (name: string, text: string): Promise<void> =>
  expect(text, 'this page is out of date: run "npm run manual"').toMatchFileSnapshot(
    join(root, 'src/manual/reference', name),
  )

describe('the generated reference is up to date', () => {
  test('for commands', () => expectPage('commands.md', commandsPage()))

  test('for settings', () => expectPage('settings.md', settingsPage()))

  test('for alarms', () => expectPage('alarms.md', alarmsPage()))

  test('for the library', async () => {
    expect(listedNames.toSorted(), 'give each export one task in library-pages.ts').toEqual(
      exportedNames.toSorted(),
    )
    await expectPage('library.md', libraryPage())
    await expectPage('library-advanced.md', advancedLibraryPage())
  })

  test('for routes and metrics', async (t) => {
    // Enable the Asterisk bridge, so that its metrics are listed too. No Asterisk has to be
    // running.
    const config = join(directory, 'lampfield.conf')
    writeFileSync(
      config,
      `[asterisk]\nmode = bridge\nsip_listen = ${await freePort()}\nasterisk = ${await freePort()}\n`,
    )
    const node = await startNode(join(directory, 'data'), [
      '--config',
      config,
      '--http',
      '127.0.0.1:0',
    ])
    t.onTestFinished(async () => void (await node.stop('SIGKILL')))
    await until(() => node.log().includes('the web UI is at'))
    const [url] = /http:\/\/[\d.:]+/.exec(node.log())!
    await expectPage(
      'http.md',
      httpPage(await (await fetchWithToken(`${url}/api/v1/openapi.json`)).json()),
    )
    await expectPage(
      'metrics.md',
      metricsPage(await (await fetchWithToken(`${url}/metrics`)).text()),
    )
  })
})
