/** Tests that Lampfield says what to do on a system where it cannot run as it is installed. */
import { spawnSync } from 'node:child_process'
import {
  chmodSync,
  cpSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  realpathSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { transformSync } from 'esbuild'
import { describe, expect, test, type TestContext } from 'vitest'
import { cli } from '../support/cli.ts'
import { makeTempDirectory } from '../support/machine.ts'
import { read, root } from '../support/manual-pages.ts'

const directory = makeTempDirectory()

describe('the launcher', () => {
  const { bin, scripts } = JSON.parse(read('package.json'))
  const launcherFiles = [bin.lampfield, 'src/app/cli/check-node.cjs']

  /** Runs a command in a checkout whose Node.js claims to have the given version. */
  function runWithNode(version: string, command: string, bundle = 'console.log(process.argv[2])') {
    const checkout = mkdtempSync(join(directory, 'checkout-'))
    const otherFiles = ['package.json', 'src/app/cli/run-bundle.cjs']
    for (const path of [...launcherFiles, ...otherFiles]) {
      cpSync(join(root, path), join(checkout, path))
    }
    mkdirSync(join(checkout, 'dist/cli'), { recursive: true })
    writeFileSync(join(checkout, 'dist/cli/main.js'), bundle)
    writeFileSync(
      join(checkout, 'version.cjs'),
      `Object.defineProperty(process.versions, 'node', { value: '${version}' })`,
    )

    const { status, stdout, stderr } = spawnSync('sh', ['-c', command], {
      cwd: checkout,
      env: { PATH: process.env['PATH'], NODE_OPTIONS: '--require ./version.cjs' },
      encoding: 'utf8',
    })
    return { status, stdout, stderr }
  }

  test.for([
    ['8.16.0', `${bin.lampfield} status`],
    ['20.19.0', `${bin.lampfield} status`],
    ['25.9.0', scripts.start],
    ['22.12.0', scripts.build],
    ['24.24.0', scripts.pretest],
  ])('refuses Node.js %s in one sentence, in %s', ([version, command]) => {
    expect(runWithNode(version, command)).toEqual({
      status: 2,
      stdout: '',
      stderr: expect.stringMatching(
        `^lampfield: Node.js 26 or later is needed, but this is ${version}: .*"npm run deb".*\n$`,
      ),
    })
  })

  test.for(['26.0.0', '100.0.0'])('accepts Node.js %s', (version) => {
    expect(runWithNode(version, `${bin.lampfield} status`)).toEqual({
      status: 0,
      stdout: 'status\n',
      stderr: '',
    })
  })

  test('names the command that builds a checkout without dist', () => {
    expect(runWithNode('26.0.0', `rm -r dist; ${bin.lampfield} status`)).toEqual({
      status: 2,
      stdout: '',
      stderr: expect.stringMatching(
        /^lampfield: the program is not built: run "npm ci && npm run build" in \S+\/checkout-\w+\n$/,
      ),
    })
  })

  test('behaves as if dist/cli/main.js had been run', () => {
    const bundle = 'console.log(process.argv[1]); await new Promise(() => {})'

    expect(runWithNode('26.0.0', bin.lampfield, bundle)).toMatchObject({
      status: 13,
      stdout: expect.stringMatching(/\/dist\/cli\/main\.js\n$/),
    })
  })

  test.for(launcherFiles)('has only ES5 syntax in %s', (path) => {
    const compileFor = (target: string): string => transformSync(read(path), { target }).code
    expect(compileFor('es5')).toBe(compileFor('esnext'))
  })
})

describe.runIf(process.platform === 'linux' && process.arch === 'x64')('an old C library', () => {
  const prebuild = 'prebuilds/linux-x64/classic-level.node'
  const binary = readFileSync(join(root, 'node_modules/classic-level', prebuild), 'latin1')
  const minorVersions = binary.match(/(?<=GLIBC_2\.)\d+/g)!.map(Number)

  // The dynamic linker refuses a module that asks for a version that does not exist, just as it
  // refuses the real module on an old system.
  test.for([
    ['GLIBC_2.14', 'GLIBC_9.14'],
    ['GLIBCXX_3.4.21', 'GLIBCXX_9.4.21'],
  ] as const)(
    'that lacks %s is named, with the version that the store needs',
    ([real, missing]) => {
      const copy = mkdtempSync(join(directory, 'level-'))
      mkdirSync(join(copy, 'prebuilds/linux-x64'), { recursive: true })
      writeFileSync(join(copy, prebuild), binary.replaceAll(real, missing), 'latin1')

      const script = `import { openLevel } from './src/engine/storage/level.ts'
      await openLevel('${copy}/store', 'utf8').catch((error) => console.log(error.message))`
      const { stdout } = spawnSync(
        process.execPath,
        ['--import', 'tsx', '--input-type=module', '--eval', script],
        { cwd: root, env: { CLASSIC_LEVEL_PREBUILD: copy }, encoding: 'utf8' },
      )

      expect(stdout).toContain(missing)
      expect(stdout).toContain(`the C library glibc 2.${Math.max(...minorVersions)} or later`)
      expect(stdout).not.toContain('esbuild')
    },
  )
})

describe('lampfield systemd', () => {
  const ownName = spawnSync('id', ['-un'], { encoding: 'utf8' })
  /** An existing account that does not own the files that these tests create. */
  const otherUser = ownName.stdout.trim() === 'nobody' ? 'daemon' : 'nobody'

  /** Makes the CLI believe that it was started from a new installation, and returns its files. */
  function install(t: TestContext) {
    // Avoid TMPDIR, which on macOS is private and behind a symbolic link.
    const home = mkdtempSync(join(realpathSync('/tmp'), 'lampfield-home-'))
    t.onTestFinished(() => rmSync(home, { recursive: true }))
    const node = join(home, 'bin/node')
    const script = join(home, 'main.js')
    mkdirSync(join(home, 'bin'))
    for (const file of [node, script]) writeFileSync(file, '')
    for (const path of [home, join(home, 'bin'), node, script]) chmodSync(path, 0o755)

    const { execPath, argv } = process
    Object.assign(process, { execPath: node, argv: [node, script] })
    t.onTestFinished(() => void Object.assign(process, { execPath, argv }))
    return { home, node, script }
  }

  test.for([otherUser, 'not-created-yet'])(
    'warns that the user %s cannot reach a Node.js in a private home directory',
    async (user, t) => {
      const { home, node } = install(t)
      chmodSync(home, 0o700)

      expect(await cli(['systemd', '--user', user])).toEqual({
        code: 0,
        out: expect.stringContaining(`ExecStart="${node}"`),
        err: expect.stringContaining(
          `warning: the service cannot run ${node}, because the user ${user} has no access to ${home}: install Node.js`,
        ),
      })
    },
  )

  test('warns that the user cannot read Lampfield itself', async (t) => {
    const { script } = install(t)
    chmodSync(script, 0o700)

    expect((await cli(['systemd', '--user', otherUser])).err).toContain(`no access to ${script}`)
  })

  test('does not warn if the user has access', async (t) => {
    install(t)
    expect((await cli(['systemd', '--user', otherUser])).err).toBe('')
  })

  // In a container, a user ID often has no account, and so no name that a unit could use.
  test.runIf(ownName.status === 0)('does not warn the owner of a private directory', async (t) => {
    const { home } = install(t)
    chmodSync(home, 0o700)

    expect((await cli(['systemd', '--user', ownName.stdout.trim()])).err).toBe('')
  })
})
