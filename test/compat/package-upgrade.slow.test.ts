/**
 * Runs the script with which the Debian package decides whether it may replace a node of 1.7, and
 * today's `invite` beside such a node, which npm leaves running.
 * `packaging/upgrade.system.test.ts` follows the printed steps on real servers.
 */
import { spawn, spawnSync } from 'node:child_process'
import { mkdtempSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test, type TestContext } from 'vitest'
import { bundleRevision } from '../support/bundle.ts'
import { cli } from '../support/cli.ts'
import { bareEnv } from '../support/home.ts'
import { freePort, hasPrerequisites, makeTempDirectory } from '../support/machine.ts'
import { root } from '../support/manual-pages.ts'
import { revisions } from '../support/releases.ts'

const directory = makeTempDirectory()

/** Starts a lone node of 1.7 with these settings, and returns the environment of its commands. */
async function startEarlierNode(t: TestContext, settings: string) {
  const server = mkdtempSync(join(directory, 'server-'))
  const program = join(server, 'lampfield')
  const script = `exec '${process.execPath}' '${await bundleRevision(revisions['1.7'])}' "$@"`
  writeFileSync(program, `#!/bin/sh\n${script}\n`, { mode: 0o755 })
  writeFileSync(join(server, 'token'), 'a'.repeat(32), { mode: 0o600 })

  const config = join(server, 'lampfield.conf')
  const common = 'data_dir = data\nmdns = no\nlisten = 127.0.0.1:0'
  writeFileSync(config, `[general]\n${common}\n${settings}\n`, 'latin1')
  const env = { ...bareEnv(), PATH: `${server}:${process.env['PATH']}`, LAMPFIELD_CONFIG: config }

  const node = spawn(program, ['start'], { env, stdio: 'ignore' })
  t.onTestFinished(() => void node.kill('SIGKILL'))
  await expect.poll(() => spawnSync(program, ['members'], { env }).status).toBe(0)
  return env
}

async function tryUpgrade(t: TestContext, settings: string) {
  const env = await startEarlierNode(t, settings)
  const args = [join(root, 'src/packaging/preinst'), 'upgrade', '1.7.0']
  return spawnSync('sh', args, { env, encoding: 'utf8' })
}

describe.runIf(process.platform === 'linux' && hasPrerequisites('dpkg'))('the package', () => {
  test('replaces a lone node whose HTTP clients already send the read-only token', async (t) => {
    const http = `http = 127.0.0.1:${await freePort()}\nhttp_read_token_file = token`
    const harmless = 'admit = known\npeer = ""\nname = pbx1 ; Büro'
    expect(await tryUpgrade(t, `${http}\n${harmless}`)).toMatchObject({ status: 0, stderr: '' })
  })

  test('names each line with which the new release would not start', async (t) => {
    const settings = 'key_file = none\ncoalesce_ms = 5\nname = Büro\n[asterisk]\ndevices_in = ""'
    const { status, stderr } = await tryUpgrade(t, settings)

    expect(status).toBe(1)
    expect(stderr.match(/(?<=lampfield\.conf:)\d+/g)).toEqual(['5', '6', '7', '9'])
  })
})

describe.runIf(process.platform === 'linux')('invite', () => {
  test('asks for a restart of a node that has no key', async (t) => {
    const env = await startEarlierNode(t, '')

    expect(await cli(['invite', '--config', env.LAMPFIELD_CONFIG])).toMatchObject({
      code: 1,
      out: '',
      err: expect.stringContaining('still runs Lampfield 1.7.0, and has no cluster key. Restart'),
    })
  })
})
