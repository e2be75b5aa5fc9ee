/** Tests that the commands notice a release that was installed while the node kept running. */
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { build } from 'esbuild'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { programBuildOptions } from '../../../src/packaging/bundle.ts'
import { cli } from '../../support/cli.ts'
import { makeTempDirectory } from '../../support/machine.ts'
import { root } from '../../support/manual-pages.ts'
import { until } from '../../support/wait.ts'

const installation = makeTempDirectory()
const program = join(installation, 'dist/cli/main.js')
const dataDirectory = mkdtempSync(join(installation, 'data-'))

function install(version: string): void {
  writeFileSync(join(installation, 'package.json'), JSON.stringify({ version, type: 'module' }))
}

/** Runs the installed command, and rejects unless it exits with 0. */
async function runInstalled(...args: string[]): Promise<string> {
  const command = [program, ...args, '--data-dir', dataDirectory]
  return (await promisify(execFile)(process.execPath, command)).stdout
}

describe.runIf(process.platform === 'linux')('a node that was started as 1.5.0', () => {
  let stopNode: () => Promise<unknown>

  beforeAll(async () => {
    const entryPoints = [join(root, 'src/app/cli/main.ts')]
    await build({ ...programBuildOptions(), entryPoints, outdir: join(installation, 'dist/cli') })
    symlinkSync(join(root, 'node_modules'), join(installation, 'node_modules'))
    install('1.5.0')

    // Start the node through a relative symbolic link, as `npx` and `npm start` may.
    symlinkSync(program, join(installation, 'lampfield'))
    const flags = ['--no-mdns', '--listen', '127.0.0.1:0', '--http', '127.0.0.1:0']
    const node = spawn(
      process.execPath,
      ['lampfield', 'start', '--data-dir', dataDirectory, ...flags],
      {
        cwd: installation,
        stdio: 'ignore',
      },
    )
    const exit = once(node, 'exit')
    stopNode = () => {
      node.kill('SIGKILL')
      return exit
    }
    await until(async () => (await cli(['check', '--data-dir', dataDirectory])).code === 0)
  })
  afterAll(() => stopNode())

  test.for(['1.10.0', '1.4.0'])('needs a restart once %s is installed', async (version) => {
    install(version)
    const note = `note: Lampfield ${version} is installed, but the node still runs 1.5.0. Run "systemctl restart lampfield".\n`

    expect(await runInstalled('status')).toContain(note)
    expect(await runInstalled('check')).toContain(note)
    expect(JSON.parse(await runInstalled('status', '--json')).conditions).toContainEqual(
      expect.objectContaining({ kind: 'restart-pending', severity: 'note' }),
    )
  })

  test('needs no restart while the same release is installed', async () => {
    install('1.5.0')
    expect(await runInstalled('status')).not.toContain('restart')
  })

  test('is not compared with the command when it is queried with --node', async () => {
    install('1.10.0')
    const { page } = JSON.parse(await runInstalled('status', '--json'))
    const tokenFile = join(dataDirectory, 'http.token')
    const status = await runInstalled('status', '--node', page, '--token-file', tokenFile)
    expect(status).toContain('1.5.0')
    expect(status).not.toContain('restart')
  })

  test('is not compared with the command of another installation', async () => {
    const { code, out } = await cli(['status', '--data-dir', dataDirectory])
    expect([code, out]).toEqual([0, expect.stringContaining('Lampfield 1.5.0')])
    expect(out).not.toContain('restart')
  })
})
