import { spawnSync } from 'node:child_process'
import { mkdtempSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import config from '../vitest.config.ts'
import { makeTempDirectory } from './machine.ts'
import { root } from './manual-pages.ts'

const directory = makeTempDirectory()

/** Runs a single test with the given body, and with the settings of `npm test`. */
function runQuickTest(body: string): { status: number | null; stderr: string } {
  const project = mkdtempSync(join(directory, 'project-'))
  const [quick] = config.test!.projects as [{ test: object }]
  const settings = { ...quick.test, include: ['only.test.js'], globals: true }
  writeFileSync(
    join(project, 'vitest.config.mjs'),
    `export default ${JSON.stringify({ test: settings })}`,
  )
  writeFileSync(join(project, 'only.test.js'), `test('passes', async () => {\n${body}\n})\n`)

  const vitest = join(root, 'node_modules/vitest/vitest.mjs')
  return spawnSync(process.execPath, [vitest, 'run'], { cwd: project, encoding: 'utf8' })
}

describe('npm test', () => {
  test('fails on a line from the console, a warning, a file descriptor or a child process', () => {
    const { status, stderr } = runQuickTest(`
      console.log('from the console')
      process.emitWarning('from a warning')
      require('node:fs').writeSync(1, 'from a file descriptor\\n')
      require('node:child_process').execSync('echo from a child', { stdio: 'inherit' })
      await new Promise(setImmediate)`)

    const [, strayLines] = stderr.split('must print nothing')
    for (const source of ['the console', 'a warning', 'a file descriptor', 'a child']) {
      expect(strayLines, stderr).toContain(`from ${source}`)
    }
    expect(status).toBe(1)
  })

  test('passes if it only says why a test is skipped', () => {
    const { status, stderr } = runQuickTest(
      `process.stderr.write('skipped, because this is missing: root\\n')`,
    )

    expect(status, stderr).toBe(0)
  })
})
