/** New Debian systems without Node.js, which systemd runs in namespaces. */
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { readFile, rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import type { TestContext } from 'vitest'
import { until } from '../wait.ts'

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
export class DebianSystem {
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

/** A new Debian with systemd and these packages in a directory. It is unpacked once, until `node_modules` is removed, and then copied. */
export async function makeDebian(directory: string, suite: string, ...packages: string[]): Promise<void> {
  const unpacked = join(import.meta.dirname, '../../node_modules/.cache', ['debian', suite, ...packages].join('-'))
  if (!existsSync(unpacked)) {
    const small = ['--variant=apt', '--dpkgopt=force-unsafe-io', '--dpkgopt=path-exclude=/usr/share/locale/*']
    await rm(`${unpacked}.new`, { recursive: true, force: true })
    await execute('mmdebstrap', [...small, `--include=${['adduser', 'systemd', ...packages].join()}`, suite, `${unpacked}.new`])
    await rename(`${unpacked}.new`, unpacked)
  }
  await execute('cp', ['--archive', unpacked, directory])
}
