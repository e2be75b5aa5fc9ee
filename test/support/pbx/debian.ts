/** New Debian systems without Node.js, which systemd runs in namespaces. */
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import {
  accessSync,
  constants,
  existsSync,
  mkdirSync,
  mkdtempSync,
  renameSync,
  rmSync,
} from 'node:fs'
import { readFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import type { TestContext } from 'vitest'
import { until } from '../wait.ts'

const execFileAsync = promisify(execFile)

/**
 * Enters a control group of this name. Two systems in one group would end the processes of each
 * other.
 */
const enterCgroupScript = `set -e
mount -t cgroup2 cgroup2 /mnt
mkdir "/mnt/$1"
echo 0 >"/mnt/$1/cgroup.procs"
umount /mnt
shift
exec "$@"`

/** Removes the group, with those that systemd made in it. */
const removeCgroupScript = `mount -t cgroup2 cgroup2 /mnt
while [ -d "/mnt/$1" ]; do find "/mnt/$1" -depth -type d -exec rmdir {} + || sleep 0.1; done`

/** Makes a directory the root of new namespaces, and starts its systemd. */
const bootScript = `set -e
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
  readonly #nsenterArgs: readonly string[]

  private constructor(pid: string) {
    this.#nsenterArgs = ['--all', '--target', pid, 'sh', '-c']
  }

  static async start(t: TestContext, root: string, host: string): Promise<DebianSystem> {
    const namespaces = [
      '--mount',
      '--pid',
      '--uts',
      '--ipc',
      '--fork',
      '--kill-child',
      'sh',
      '-c',
      enterCgroupScript,
      'sh',
      host,
    ]
    const system = ['unshare', '--cgroup', 'sh', '-c', bootScript, 'sh', root]
    const namespaceProcess = spawn(
      'ip',
      ['netns', 'exec', host, 'unshare', ...namespaces, ...system],
      {
        stdio: 'inherit',
      },
    )
    t.onTestFinished(async () => {
      namespaceProcess.kill('SIGKILL')
      await once(namespaceProcess, 'exit')
      await execFileAsync('unshare', ['--mount', 'sh', '-c', removeCgroupScript, 'sh', host])
    })
    let pid = ''
    await until(
      async () =>
        (pid = await readFile(
          `/proc/${namespaceProcess.pid}/task/${namespaceProcess.pid}/children`,
          'utf8',
        )) !== '',
    )
    const debian = new DebianSystem(pid.trim())
    await until(() => debian.outputIncludes('systemctl is-system-running', 'running'))
    return debian
  }

  /** Resolves with the output of a shell command, and rejects if it fails. */
  async run(command: string): Promise<string> {
    return (await execFileAsync('nsenter', [...this.#nsenterArgs, command], { env })).stdout.trim()
  }

  /** Whether a shell command succeeds, with this text in its output. */
  outputIncludes(command: string, text: string): Promise<boolean> {
    return this.run(command).then(
      (output) => output.includes(text),
      () => false,
    )
  }

  /**
   * Starts a shell command that runs until the system ends. Returns a function for its output so
   * far.
   */
  spawn(command: string): () => string {
    const child = spawn('nsenter', [...this.#nsenterArgs, command], {
      stdio: ['ignore', 'pipe', 'inherit'],
      env,
    })
    let output = ''
    child.stdout.setEncoding('utf8').on('data', (chunk: string) => (output += chunk))
    return () => output
  }
}

/** Unpacked systems are kept here between runs, because this takes minutes. */
const cacheDirectory =
  process.env['LAMPFIELD_TEST_CACHE'] ??
  join(isWritable('/var/cache') ? '/var/cache' : tmpdir(), 'lampfield-test')

function isWritable(directory: string): boolean {
  try {
    accessSync(directory, constants.W_OK)
    return true
  } catch {
    return false
  }
}

const withSystemd = (packages: readonly string[]): string[] => ['adduser', 'systemd', ...packages]
const rootOf = (suite: string, packages: readonly string[]): string =>
  join(cacheDirectory, [suite, ...withSystemd(packages)].join('+'))

/**
 * The directory of a new Debian with systemd and these packages. It is never changed, so all tests
 * share it.
 */
export async function debianRoot(suite: string, packages: readonly string[] = []): Promise<string> {
  const [allPackages, root] = [withSystemd(packages), rootOf(suite, packages)]
  if (existsSync(root)) return root
  mkdirSync(cacheDirectory, { recursive: true })
  const temporaryDirectory = mkdtempSync(join(cacheDirectory, 'part-'))
  process.stderr.write(`unpacking Debian ${suite} into ${root}, once\n`)
  const excludeOptions = ['locale', 'man'].map(
    (name) => `--dpkgopt=path-exclude=/usr/share/${name}/*`,
  )
  try {
    await execFileAsync('mmdebstrap', [
      '--variant=minbase',
      `--include=${allPackages.join()}`,
      '--dpkgopt=force-unsafe-io',
      ...excludeOptions,
      suite,
      temporaryDirectory,
    ])
    renameSync(temporaryDirectory, root)
  } finally {
    rmSync(temporaryDirectory, { recursive: true, force: true })
  }
  return root
}

const pbxPackages = ['asterisk', 'iproute2']
export const debianWithAsterisk = (suite: string): Promise<string> => debianRoot(suite, pbxPackages)

/** Whether servers with Asterisk can start without a download. */
export const hasAsterisk = (suite: string): boolean =>
  existsSync(process.env['ASTERISK_ROOT'] ?? rootOf(suite, pbxPackages))
