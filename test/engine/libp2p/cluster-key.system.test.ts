/** Tests who gets in with the default settings, on hosts that each have a home directory. */
import { execFile, spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, chownSync, mkdtempSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { describe, test, type TestContext } from 'vitest'
import { generateKeyFile } from '../../../src/engine/model/key-file.ts'
import { bundle } from '../../support/bundle.ts'
import { bareEnv } from '../../support/home.ts'
import { Lan } from '../../support/lan.ts'
import { hasPrerequisites, makeTempDirectory } from '../../support/machine.ts'
import { toTuple } from '../../support/tuple.ts'

const directory = makeTempDirectory()
const [program, library] = await Promise.all([
  bundle('src/app/cli/main.ts'),
  bundle('src/index.ts'),
])
const nobody = 65_534

/** An ordinary user with an empty home directory. */
class User {
  readonly home = mkdtempSync(join(directory, 'home-'))
  /** Everything that the user's background processes have printed. */
  output = ''

  constructor(
    readonly test: TestContext,
    readonly host: string,
  ) {
    chmodSync(directory, 0o755)
    chownSync(this.home, nobody, nobody)
  }

  spawn(...nodeArgs: string[]): ChildProcess {
    const child = spawn('ip', this.#argsFor(nodeArgs), { env: this.#env })
    this.test.onTestFinished(() => void child.kill('SIGKILL'))
    for (const stream of [child.stdout, child.stderr]) {
      stream.setEncoding('utf8').on('data', (text: string) => (this.output += text))
    }
    return child
  }

  async run(...args: string[]): Promise<string> {
    const options = { env: this.#env }
    const { stdout } = await promisify(execFile)('ip', this.#argsFor([program, ...args]), options)
    return stdout.trim()
  }

  get #env(): NodeJS.ProcessEnv {
    return { ...bareEnv(), HOME: this.home, LAMPFIELD_DATA_DIR: join(this.home, 'data') }
  }

  #argsFor(nodeArgs: readonly string[]): string[] {
    const asUser = ['setpriv', `--reuid=${nobody}`, `--regid=${nobody}`, '--clear-groups']
    return ['netns', 'exec', this.host, ...asUser, process.execPath, ...nodeArgs]
  }
}

const createUsers = (t: TestContext): [User, User] =>
  toTuple(
    2,
    new Lan(t, 2).hosts.map((host) => new User(t, host)),
  )

const startApplication = (user: User): ChildProcess =>
  user.spawn(
    '--input-type=module',
    '--eval',
    `const node = (await import(${JSON.stringify(library)})).createNode({})
    await node.start()
    await node.until(() => node.members().length === 4)
    console.log('four members')`,
  )

describe
  .runIf(hasPrerequisites('root', 'ip', 'setpriv'))
  .concurrent('with default settings', () => {
    test('two machines share nothing, name the remedy, and connect after it', async (t) => {
      const [ann, bob] = createUsers(t)
      ann.spawn(program, 'start')
      const bobsNode = bob.spawn(program, 'start')

      await t.expect
        .poll(() => ann.output)
        .toMatch(/10\.77\.0\.2 has a different.*lampfield invite/)
      await t.expect
        .poll(() => bob.output)
        .toMatch(/10\.77\.0\.1 has a different.*lampfield invite/)
      await ann.run('set', 'Custom:lamp', 'INUSE')
      t.expect(JSON.parse(await bob.run('members', '--json'))).toHaveLength(1)

      t.expect(await bob.run('join', await ann.run('invite'))).toContain('restart the node')
      bobsNode.kill()
      await once(bobsNode, 'exit')
      bob.spawn(program, 'start')

      await t.expect.poll(() => bob.run('get', 'Custom:lamp')).toBe('INUSE')
    })

    test('a key that a start with sudo has left is not replaced by another', async (t) => {
      const [ann] = createUsers(t)
      const keyFile = join(ann.home, '.lampfield.key')
      writeFileSync(keyFile, generateKeyFile(), { mode: 0o600 })

      const [code] = await once(ann.spawn(program, 'start'), 'close')
      t.expect(code).not.toBe(0)
      t.expect(ann.output).toContain(`sudo chown ${nobody} ${keyFile}`)

      chownSync(keyFile, nobody, nobody)
      ann.spawn(program, 'start')
      await t.expect.poll(() => ann.run('status')).toContain('joined')
      t.expect(readdirSync(join(ann.home, 'data'))).not.toContain('.lampfield.key')
    })

    test('programs that start at once get one key, and warn of another account', async (t) => {
      const [ann, bob] = createUsers(t)
      for (let count = 0; count < 4; count += 1) startApplication(ann)

      await t.expect.poll(() => ann.output.match(/four members/g)).toHaveLength(4)
      t.expect(readdirSync(ann.home)).toEqual(['.lampfield.key'])

      startApplication(bob)
      for (const user of [ann, bob]) {
        await t.expect
          .poll(() => user.output)
          .toMatch(/Warning: .* different cluster key.*clusterKey/)
      }
    })
  })
