/** Runs the script with which the Debian package decides whether it may replace another release. */
import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { hasPrerequisites } from '../support/machine.ts'
import { root } from '../support/manual-pages.ts'

const runPreinst = (...args: string[]) =>
  spawnSync('sh', [join(root, 'src/packaging/preinst'), ...args], { encoding: 'utf8' })

describe.runIf(process.platform === 'linux' && hasPrerequisites('dpkg'))('the package', () => {
  test('refuses to replace 3.0, and names the release to install first', () => {
    expect(runPreinst('upgrade', '3.0.0')).toMatchObject({
      status: 1,
      stderr: expect.stringContaining('Install release 4.0 first'),
    })
  })

  test.for([['install'], ['upgrade', '4.0.0']])('accepts %s %s', (args) => {
    expect(runPreinst(...args)).toMatchObject({ status: 0, stderr: '' })
  })
})
