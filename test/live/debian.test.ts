/** The Debian package in a new Debian system without Node.js, which systemd runs. */
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { copyFile, cp, mkdtemp, readFile, rename, rm, stat } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { promisify } from 'node:util'
import { expect, test as anyTest, type TestContext } from 'vitest'
import { buildDebianPackage } from '../bundle.ts'
import { has } from '../machine.ts'
import { example } from '../manual/pages.ts'
import { until } from '../wait.ts'
import { Lan } from '../lan.ts'

const test = anyTest.runIf(has('root', 'ip', 'mmdebstrap'))
const execute = promisify(execFile)

/** Enters a control group of this name. Two systems in one group would end the processes of each other. */
const enterGroup = `set -e
mount -t cgroup2 cgroup2 /mnt
mkdir "/mnt/$1"
echo 0 >"/mnt/$1/cgroup.procs"
umount /mnt
shift
exec "$@"`

/** Removes the group, with those that systemd made in it. */
const removeGroup = `mount -t cgroup2 cgroup2 /mnt
while [ -d "/mnt/$1" ]; do find "/mnt/$1" -depth -type d -exec rmdir {} + || sleep 0.1; done`

/** Makes a directory the root of new namespaces, and starts its systemd. */
const boot = `set -e
mount --bind "$1" "$1" && cd "$1"
mount -t proc proc proc
mount -t sysfs sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount --bind dev dev
pivot_root . mnt && cd / && umount -l mnt
exec env -i container=test /lib/systemd/systemd`

const env = { PATH: '/usr/sbin:/usr/bin:/sbin:/bin', DEBIAN_FRONTEND: 'noninteractive' }

/** Such a system. It ends with the test. */
class DebianSystem {
  readonly #enter: readonly string[]

  private constructor(pid: string) {
    this.#enter = ['--all', '--target', pid, 'sh', '-c']
  }

  static async start(t: TestContext, root: string, host: string): Promise<DebianSystem> {
    const namespaces = ['--mount', '--pid', '--uts', '--ipc', '--fork', '--kill-child', 'sh', '-c', enterGroup, 'sh', host]
    const system = ['unshare', '--cgroup', 'sh', '-c', boot, 'sh', root]
    const outside = spawn('ip', ['netns', 'exec', host, 'unshare', ...namespaces, ...system], { stdio: 'inherit' })
    t.onTestFinished(async () => {
      outside.kill('SIGKILL')
      await once(outside, 'exit')
      await execute('unshare', ['--mount', 'sh', '-c', removeGroup, 'sh', host])
    })
    let pid = ''
    await until(async () => (pid = await readFile(`/proc/${outside.pid}/task/${outside.pid}/children`, 'utf8')) !== '')
    const debian = new DebianSystem(pid.trim())
    await until(() => debian.shows('systemctl is-system-running', 'running'))
    return debian
  }

  /** Resolves with the output of a shell command, and rejects if it fails. */
  async run(command: string): Promise<string> {
    return (await execute('nsenter', [...this.#enter, command], { env })).stdout.trim()
  }

  /** Whether a shell command succeeds, with this text in its output. */
  shows(command: string, text: string): Promise<boolean> {
    return this.run(command).then(
      (output) => output.includes(text),
      () => false,
    )
  }

  /** Starts a shell command that runs until the system ends. Returns a function for its output so far. */
  spawn(command: string): () => string {
    const child = spawn('nsenter', [...this.#enter, command], { stdio: ['ignore', 'pipe', 'inherit'], env })
    let output = ''
    child.stdout.setEncoding('utf8').on('data', (part: string) => (output += part))
    return () => output
  }
}

const root = join(import.meta.dirname, '../..')

/** A new Debian with systemd in this directory. It is unpacked once, until `node_modules` is removed, and then copied. */
async function makeDebian(directory: string): Promise<void> {
  const unpacked = join(root, 'node_modules/.cache/debian-bookworm')
  if (!existsSync(unpacked)) {
    const small = ['--variant=apt', '--include=adduser,systemd', '--dpkgopt=force-unsafe-io', '--dpkgopt=path-exclude=/usr/share/locale/*']
    await execute('mmdebstrap', [...small, 'bookworm', `${unpacked}.new`])
    await rename(`${unpacked}.new`, unpacked)
  }
  await execute('cp', ['--archive', unpacked, directory])
}

/**
 * Builds the package, `next.deb` with a higher version and another sample of the configuration, and `earlier.deb` with the scripts and the
 * configuration file of release 0.2.
 */
async function buildPackages(directory: string): Promise<void> {
  expect(example('install.md', 'npm run deb')).toBe('npm ci && npm run deb\n')
  const file = join(root, await buildDebianPackage())
  expect((await stat(file)).size).toBeLessThan(45_000_000)
  await copyFile(file, join(directory, 'first.deb'))
  const script = `set -e
cd "$1"
dpkg-deb --raw-extract first.deb next
sed -i 's/^Version: .*/Version: 99/' next/DEBIAN/control
echo '; Another comment.' >>next/usr/share/lampfield/lampfield.conf
dpkg-deb -Znone --build next next.deb
sed -i 's/^Version: .*/Version: 0.2.0~/' next/DEBIAN/control
for script in postinst prerm postrm; do git -C "$2" show 0348c29:src/packaging/$script >next/DEBIAN/$script; done
mkdir -p next/etc/lampfield
git -C "$2" show 0348c29:src/packaging/lampfield.conf >next/etc/lampfield/lampfield.conf
echo /etc/lampfield/lampfield.conf >next/DEBIAN/conffiles
dpkg-deb -Znone --build next earlier.deb`
  await execute('sh', ['-c', script, 'sh', directory, root])
}

test('a new Debian system installs, upgrades, removes and purges Lampfield', { timeout: 900_000 }, async (t) => {
  const { hosts } = new Lan(t, 1)
  const directory = await mkdtemp(join(tmpdir(), 'lampfield-debian-'))
  t.onTestFinished(() => rm(directory, { recursive: true, force: true, maxRetries: 5 }))
  const debian = join(directory, 'root')
  await Promise.all([makeDebian(debian), buildPackages(directory)])
  for (const name of ['first.deb', 'next.deb', 'earlier.deb']) await rename(join(directory, name), join(debian, 'srv', name))
  // A server of release 0.1 ran here.
  await cp(join(import.meta.dirname, '../promises/data-0.1'), join(debian, 'var/lib/lampfield'), { recursive: true })
  const system = await DebianSystem.start(t, debian, hosts[0]!)
  // As from a script: a question would end the installation.
  const install = (name: string): Promise<string> => system.run(`apt-get install -y /srv/${name}.deb 2>&1 </dev/null`)

  const installation = example('install.md', 'apt install')
  expect(example('README.md', 'apt install')).toBe(installation + example('asterisk.md', 'asterisk setup'))
  const first = `cd /srv && cp first.deb lampfield_1.deb && ${installation.trim()} -y 2>&1 </dev/null && rm lampfield_1.deb`
  expect(await system.run(first)).toContain('lampfield asterisk setup')
  expect(await system.run('ls /usr/share/doc/lampfield/manual')).toContain('install.md')
  expect(await system.run('systemctl is-active lampfield; systemctl is-enabled lampfield; command -v node || echo no Node.js')).toBe(
    'active\nenabled\nno Node.js',
  )
  expect(await system.run('lampfield members; lampfield devices')).toMatch(/02:11:22:33:44:55[^]*Custom:door +RINGING\nCustom:night +INUSE/)

  // A second node of another user would have the same entity ID, and replace the states of the service.
  expect(await system.run("su -s /bin/sh nobody -c 'lampfield start' 2>&1 || true")).toMatch(
    /\/var\/lib\/lampfield\/store.* cannot be used .*--data-dir/,
  )

  const second = '--data-dir /var/tmp/second'
  system.spawn(`lampfield ${second} start --name second`)
  await until(() => system.shows('lampfield members', 'second'))
  await system.run('lampfield set Custom:door INUSE')
  await until(() => system.shows(`lampfield ${second} get Custom:door`, 'INUSE'))
  const changes = system.spawn(`lampfield ${second} watch --json`)

  const changeName = "sed -i 's/^.general.$/&\\nname = first/' /etc/lampfield/lampfield.conf"
  await system.run(`${changeName} && systemctl reload lampfield`)
  await until(() => system.shows('journalctl --unit lampfield', 'the node must be restarted for name'))
  await install('next')
  await until(() => system.shows('lampfield check --others 1', 'all agree'))
  await until(() => system.shows(`lampfield ${second} members`, 'first'))
  expect(changes(), 'no lamp changes during an upgrade').toBe('')

  await system.run('apt-get remove -y lampfield')
  await until(() => changes().includes('"after":null'))
  expect(await system.run('ls /etc/lampfield /var/lib/lampfield; ls /usr/lib/lampfield 2>&1 || true')).toMatch(
    /lampfield.conf[^]*No such file/,
  )
  await system.run('apt-get purge -y lampfield')
  expect(await system.run("find / -xdev -name '*lampfield*'")).toBe('')

  // The package of release 0.2 asked about a changed configuration, and would have failed here.
  await install('earlier')
  await system.run(changeName)
  await system.run('lampfield systemd >/etc/systemd/system/lampfield.service')
  expect(await install('next')).toContain('rm /etc/systemd/system/lampfield.service')
  expect(await system.run('cat /etc/lampfield/lampfield.conf; ls /etc/lampfield')).toMatch(/\nname = first\n[^]*\nlampfield\.conf$/)
  await system.run('rm /etc/systemd/system/lampfield.service && systemctl daemon-reload && systemctl restart lampfield')

  // A fault that lasts is no reason to start ten times a second.
  await system.run('systemctl stop lampfield && rm /var/lib/lampfield/store/CURRENT && systemctl start --no-block lampfield')
  await until(() => system.shows('journalctl --unit lampfield', 'the store in /var/lib/lampfield/store is damaged'))
  await setTimeout(2000)
  expect(await system.run('systemctl show --property NRestarts --value lampfield')).toBe('0')
  await system.run('apt-get purge -y lampfield')
  expect(await system.run("find / -xdev -name '*lampfield*'")).toBe('')
})
