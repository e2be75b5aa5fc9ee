/**
 * Runs one scenario, with a crash and a corrupted store, against every form in which Lampfield
 * ships.
 */
import { execFile, spawn } from 'node:child_process'
import { hash } from 'node:crypto'
import { once } from 'node:events'
import {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  watch,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { describe, expect, test, type TestContext } from 'vitest'
import { buildDebianPackage } from '../support/bundle.ts'
import { Lan } from '../support/lan.ts'
import { isFullLevel } from '../support/level.ts'
import { hasPrerequisites, makeTempDirectory } from '../support/machine.ts'
import { read, root } from '../support/manual-pages.ts'
import { debianRoot } from '../support/pbx/debian-roots.ts'
import { bareEnv } from '../support/home.ts'

const directory = makeTempDirectory()
const env = { ...bareEnv(), PATH: `${process.env['PATH']}:/usr/sbin:/sbin` }
const execFileAsync = promisify(execFile)
const shell = (script: string, ...args: string[]) =>
  execFileAsync('sh', ['-ec', script, 'sh', ...args])

interface Installation {
  /** The command and arguments that run `lampfield`. */
  readonly command: readonly string[]
  /** The root directory of the `lampfield` process, as a path on the test machine. */
  readonly system: string
  /** A directory that the `lampfield` process can write to, as a path inside its own root. */
  readonly volume: string
}

async function installPackage(workDirectory: string): Promise<string> {
  const system = join(workDirectory, 'root')
  const script = 'cp --archive "$1" "$2"; cp "$3" "$2/l.deb"; chroot "$2" dpkg --install /l.deb'
  const { uncompressed } = await buildDebianPackage()
  await shell(script, await debianRoot('bookworm'), system, join(root, uncompressed))
  return system
}

/**
 * Describes how to run a command in a Debian chroot as the user `lampfield`, with the root file
 * system writable or read-only.
 */
function inSystem(system: string, mode: 'rw' | 'ro', program: readonly string[]): Installation {
  const volume = '/var/lib/lampfield'
  const script = `mount --bind ${system} ${system}
    mount --bind ${system}${volume} ${system}${volume}
    mount -t proc proc ${system}/proc
    mount -o remount,bind,${mode} ${system}
    exec env HOME=${volume} chroot --userspec lampfield:lampfield ${system} "$@"`
  return { command: ['unshare', '--mount', 'sh', '-ec', script, 'sh', ...program], system, volume }
}

const installers: Record<string, (workDirectory: string) => Promise<Installation>> = {
  async 'the Debian package'(workDirectory) {
    const system = await installPackage(workDirectory)
    await shell('chroot "$1" install -d -o lampfield /var/lib/lampfield', system)
    return inSystem(system, 'rw', ['lampfield'])
  },

  async 'the files of the image, with a read-only root'(workDirectory) {
    const system = await installPackage(workDirectory)
    const dockerfile = read('src/packaging/Dockerfile')
    await shell('cp "$(command -v tini-static)" "$1/usr/bin/tini"', system)
    for (const [, step] of dockerfile.matchAll(/^RUN (?!apt-get)(.*)/gm)) {
      await execFileAsync('chroot', [system, 'sh', '-c', step!])
    }
    return inSystem(system, 'ro', JSON.parse(/^ENTRYPOINT (.*)/m.exec(dockerfile)![1]!))
  },

  async 'the npm tarball'(workDirectory) {
    // Pack from a copy of the source, because packing rebuilds `dist`, which other tests are using.
    const script = `mkdir "$2/source" "$2/app"
      cd "$1"; cp -r src package.json tsconfig.json LICENSE "$2/source"
      cd "$2/source"; ln -s "$1/node_modules"; npm pack --pack-destination ../app
      cd ../app; rm -r ../source; echo {} >package.json
      npm install --prefer-offline --no-audit --no-fund ./lampfield-*.tgz`
    await shell(script, root, workDirectory)
    return {
      command: [join(workDirectory, 'app/node_modules/.bin/lampfield')],
      system: '/',
      volume: workDirectory,
    }
  },
}

function createServer(
  t: TestContext,
  host: string,
  name: string,
  { command, system, volume }: Installation,
) {
  const data = join(volume, name)
  const files = join(system, data)
  mkdirSync(files)
  chmodSync(files, 0o777)
  writeFileSync(join(files, 'hook'), `#!/bin/sh\ntouch "${data}/$2=$4"\n`, { mode: 0o755 })
  writeFileSync(join(files, 'conf'), `[hooks]\non_change = ${data}/hook\n`)

  const argsOf = (commandLine: string) => [
    'netns',
    'exec',
    host,
    ...command,
    '--data-dir',
    data,
    ...commandLine.split(' '),
  ]
  return {
    files,
    async run(commandLine: string, input = ''): Promise<string> {
      const running = execFileAsync('ip', argsOf(commandLine), { env, cwd: '/', maxBuffer: 1e8 })
      running.child.stdin!.end(input)
      return (await running).stdout
    },
    async fetch(path: string): Promise<string> {
      const token = readFileSync(join(files, 'http.token'), 'utf8').trim()
      const curl = ['curl', '--fail', '--user', `:${token}`, `http://127.0.0.1:8090${path}`]
      return (await execFileAsync('ip', ['netns', 'exec', host, ...curl], { env })).stdout
    },
    async start() {
      const commandLine = `start --name ${name} --config ${data}/conf --http 127.0.0.1:8090`
      const child = spawn('ip', argsOf(commandLine), { env, cwd: '/' })
      const closed = once(child, 'close')
      const crash = async (): Promise<void> => {
        if (child.exitCode !== null || child.signalCode !== null) return
        // Kill the child processes too, because in the container image the daemon runs under tini.
        const childPids = readFileSync(`/proc/${child.pid}/task/${child.pid}/children`, 'utf8')
        for (const pid of childPids.match(/\d+/g) ?? []) process.kill(Number(pid), 'SIGKILL')
        child.kill('SIGKILL')
        await closed
      }
      t.onTestFinished(crash)

      let log = ''
      for (const stream of [child.stdout, child.stderr]) stream.on('data', (part) => (log += part))
      await expect.poll(() => log).toContain('the web UI is at')
      return {
        log: () => log,
        crash,
        async stop(): Promise<void> {
          child.kill()
          expect(await closed, log).toEqual([0, null])
        },
      }
    },
  }
}

/**
 * Enough incompressible values to make LevelDB write a table file, which it first does after 4 MB.
 */
const values = Array.from({ length: 6000 }, (_, number) => {
  const parts = Array.from({ length: 10 }, (_, part) =>
    hash('sha512', `${number} ${part}`, 'base64url'),
  )
  return `v${parts.join('')}`
})
const csv = `key,value\n${values.map((value, number) => `book/${number},${value}\n`).join('')}`

const tablesIn = (store: string): string[] =>
  readdirSync(store).flatMap((file) => (file.endsWith('.ldb') ? join(store, file) : []))

async function untilFirstTable(store: string): Promise<void> {
  const watcher = watch(store)
  while (tablesIn(store).length === 0) await once(watcher, 'change')
  watcher.close()
}

function flipBitOf(value: string, store: string): void {
  for (const table of tablesIn(store)) {
    const bytes = readFileSync(table)
    const part = value.slice(400, 420)
    for (let at = bytes.indexOf(part); at >= 0; at = bytes.indexOf(part)) bytes[at]! ^= 1
    writeFileSync(table, bytes)
  }
}

describe.runIf(hasPrerequisites('root', 'ip', 'mmdebstrap', 'tini', 'curl'))('invariant 18', () => {
  // The other forms install the Debian package, which the gate leaves to `debian.system.test.ts`.
  test.for(
    Object.entries(installers).filter(([form]) => isFullLevel || form === 'the npm tarball'),
  )(
    '%s: a node replicates after a crash and a flipped bit',
    { timeout: 900_000 },
    async ([, install], t) => {
      const installation = await install(mkdtempSync(join(directory, 'i-')))
      const { hosts } = new Lan(t, 2)
      const a = createServer(t, hosts[0]!, 'a', installation)
      const b = createServer(t, hosts[1]!, 'b', installation)
      const store = join(b.files, 'store')
      const [healthy, firstIncarnation] = await Promise.all([a.start(), b.start()])
      await expect.poll(() => b.run('check --others 1')).toContain('all agree')

      await Promise.all([
        untilFirstTable(store).then(firstIncarnation.crash),
        a.run('db import -', csv),
      ])
      const afterCrash = await b.start()
      await expect.poll(() => b.run('check --others 1')).toContain('all agree')
      await afterCrash.stop()

      flipBitOf(values[7]!, store)
      const afterDamage = await b.start()
      await expect.poll(afterDamage.log).toMatch(/damaged records.*book\/7"/)
      expect(afterDamage.log()).not.toContain('could not be tested')

      await a.run('set Custom:door INUSE')
      await expect.poll(() => existsSync(join(b.files, 'Custom:door=INUSE'))).toBe(true)
      expect(await b.fetch('/')).toContain('page/main.js')
      expect(await b.fetch('/page/main.js')).not.toBe('')

      const exported = new Set((await b.run('db export')).match(/v[\w-]{860}/g))
      expect(values.findIndex((value) => !exported.has(value))).toBe(-1)
      await afterDamage.stop()
      await healthy.stop()
    },
  )
})
