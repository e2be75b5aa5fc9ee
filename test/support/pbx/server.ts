/**
 * Test servers that run Debian's real Asterisk and the current Lampfield build, each in its own
 * namespaces.
 */
import { execFile, spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmdirSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { bundle, releasesDirectory } from '../bundle.ts'
import { Lan, type Lifetime } from '../lan.ts'
import { until } from '../wait.ts'
import { debianWithAsterisk } from './debian-roots.ts'
import { AmiClient } from './manager.ts'

const execFileAsync = promisify(execFile)
const repository = join(import.meta.dirname, '../../..')

/** The Debian release and Asterisk configuration from which a test server is built. */
export interface PbxTemplate {
  /** The codename of a Debian release that includes Asterisk, such as `bullseye`. */
  readonly suite: string
  /** Files to write to /etc/asterisk, by name. All other files keep Debian's defaults. */
  readonly files: Readonly<Record<string, string>>
}

/**
 * Makes a directory the root file system of the new namespaces. Changes go to an in-memory overlay,
 * and disappear with the namespaces. The repository is at /srv, and earlier releases keep their path.
 */
const boot = `set -e
root=$1 repository=$2 node=$3 scratch=$4 releases=$5
mount -t tmpfs tmpfs "$scratch"
mkdir "$scratch/upper" "$scratch/work" "$scratch/root"
mount -t overlay overlay -o "lowerdir=$root,upperdir=$scratch/upper,workdir=$scratch/work" "$scratch/root"
cd "$scratch/root"
mount -t proc proc proc
mount --rbind /dev dev
mount --bind "$repository" srv
mkdir -p "$releases" ".$releases"
mount --bind -o ro "$releases" ".$releases"
touch usr/bin/node
mount --bind "$node" usr/bin/node
pivot_root . mnt
cd /
umount -l mnt
echo ready
sleep infinity &
wait`

/**
 * A `systemctl` stub that starts and stops the daemon with the same signals as the systemd unit.
 */
const systemctl = `#!/bin/sh
end() {
  pid=$(cat /run/lampfield.pid) && kill -"$1" "$pid" && while kill -0 "$pid"; do sleep 0.02; done
}
begin() {
  setsid lampfield start </dev/null >>/var/log/lampfield 2>&1 &
  echo $! >/run/lampfield.pid
}
case $1 in
  start) begin ;;
  stop) end TERM ;;
  restart) end USR2; begin ;;
  show) echo LoadState=loaded; echo "MainPID=$(cat /run/lampfield.pid)" ;;
esac 2>/dev/null`

/** The default key of root on every test server, as if it had been copied between them. */
const pbxClusterKey = '5a'.repeat(32)

const manager = `[general]
enabled = yes
bindaddr = 127.0.0.1
[test]
secret = test
read = all
write = all
`

/**
 * A test server with Asterisk and Lampfield installed. It is killed when its `Lifetime` finishes.
 */
export class PbxServer {
  readonly name: string
  /** The ID of the first process in the server's namespaces, for `nsenter --all --target`. */
  readonly pid: string
  #manager: AmiClient | undefined

  private constructor(name: string, pid: string) {
    this.name = name
    this.pid = pid
  }

  /** Boots the server without starting Asterisk. */
  static async boot(
    lifetime: Lifetime,
    host: string,
    root: string,
    name: string,
  ): Promise<PbxServer> {
    const scratch = mkdtempSync(join(tmpdir(), 'lampfield-boot-'))
    const namespaces = ['--mount', '--pid', '--uts', '--ipc', '--fork', '--kill-child']
    const command = [
      'netns',
      'exec',
      host,
      'unshare',
      ...namespaces,
      'sh',
      '-c',
      boot,
      'sh',
      root,
      repository,
      process.execPath,
      scratch,
      releasesDirectory,
    ]
    const namespaceProcess = spawn('ip', command, { stdio: ['ignore', 'pipe', 'inherit'] })
    lifetime.onTestFinished(async () => {
      namespaceProcess.kill('SIGKILL')
      if (namespaceProcess.exitCode === null && namespaceProcess.signalCode === null) {
        await once(namespaceProcess, 'exit')
      }
    })
    // Wait until the boot script has switched the root. A command sent earlier would run on the
    // test machine's own file system.
    const failed = once(namespaceProcess, 'exit').then(() =>
      Promise.reject(new Error(`the system of ${name} did not start`)),
    )
    await Promise.race([once(namespaceProcess.stdout, 'data'), failed]).finally(() =>
      rmdirSync(scratch),
    )
    const pid = await readFile(
      `/proc/${namespaceProcess.pid}/task/${namespaceProcess.pid}/children`,
      'utf8',
    )
    return new PbxServer(name, pid.trim())
  }

  /** Runs a shell command on the server and returns its output. Rejects if the command fails. */
  async run(command: string): Promise<string> {
    const { stdout } = await execFileAsync(
      'nsenter',
      ['--all', '--target', this.pid, 'sh', '-c', command],
      { env },
    )
    return stdout.trim()
  }

  /** Starts a background process on the server, which is killed with the server at the latest. */
  spawn(command: readonly string[]): ChildProcess {
    return spawn('nsenter', ['--all', '--target', this.pid, ...command], {
      stdio: ['pipe', 'pipe', 'ignore'],
      env,
    })
  }

  async write(path: string, text: string): Promise<void> {
    const child = this.spawn(['sh', '-c', `cat >'${path}'`])
    child.stdin!.end(text)
    await once(child, 'exit')
  }

  /** Starts Asterisk, waits until it has fully booted, and connects to its manager interface. */
  async startAsterisk(): Promise<void> {
    // Drain the console output, because Asterisk would block once the pipe is full.
    this.spawn(['asterisk', '-f', '-U', 'asterisk', '-G', 'asterisk']).stdout!.resume()
    await until(() =>
      this.run('asterisk -rx "core waitfullybooted"').then(
        (text) => text.includes('fully booted'),
        () => false,
      ),
    )
    this.#manager = await AmiClient.connect(
      this.spawn(['bash', '-c', 'exec 3<>/dev/tcp/127.0.0.1/5038; cat <&3 & exec cat >&3']),
    )
  }

  /**
   * Kills Asterisk with SIGKILL and waits until it is gone, because a new one would not start until
   * then.
   */
  async killAsterisk(): Promise<void> {
    await this.run(
      'kill -9 $(cat /run/asterisk/asterisk.pid); while asterisk -rx "core show version"; do sleep 0.02; done >/dev/null 2>&1',
    )
  }

  /** The connection to the Asterisk Manager Interface, which `startAsterisk` opens. */
  get manager(): AmiClient {
    return this.#manager!
  }

  /** Runs an Asterisk console command and returns its output. */
  console(command: string): Promise<string> {
    return this.manager.command(command)
  }

  /**
   * Returns `DEVICE_STATE()` for a device, which is the state that this server's hints and queues
   * see.
   */
  device(name: string): Promise<string> {
    return this.manager.get(`DEVICE_STATE(${name})`)
  }
}

const env = {
  PATH: '/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin',
  HOME: '/root',
  // All servers share the compiled code, because they run the same commands many times.
  NODE_COMPILE_CACHE: '/srv/node_modules/.cache/node',
}

/**
 * Starts one server per template on a shared LAN. Asterisk is started unless `startsAsterisk` is
 * false. Lampfield is installed, but not started.
 */
export async function startPbxServers(
  lifetime: Lifetime,
  templates: readonly PbxTemplate[],
  hosts: readonly string[] = new Lan(lifetime, templates.length).hosts,
  startsAsterisk = true,
): Promise<PbxServer[]> {
  const program = (await bundle('src/app/cli/main.ts')).slice(repository.length)
  const roots: string[] = []
  for (const { suite } of templates) {
    roots.push(process.env['ASTERISK_ROOT'] ?? (await debianWithAsterisk(suite)))
  }
  return Promise.all(
    templates.map(async ({ files }, index) => {
      const name = `pbx${index + 1}`
      const server = await PbxServer.boot(lifetime, hosts[index]!, roots[index]!, name)
      await server.run(
        `hostname ${name}; mkdir -p /run/asterisk /etc/lampfield; chown asterisk: /run/asterisk`,
      )
      // Write /etc/hosts as Debian's installer does. Asterisk resolves its own host name at
      // startup, and would otherwise wait half a minute for DNS.
      await server.write('/etc/hosts', `127.0.0.1 localhost\n127.0.1.1 ${name}\n`)
      await server.write('/usr/local/bin/lampfield', `#!/bin/sh\nexec node /srv${program} "$@"\n`)
      await server.write('/usr/local/bin/systemctl', systemctl)
      await server.run(`umask 077; echo ${pbxClusterKey} >/root/.lampfield.key`)
      for (const [file, text] of Object.entries({ 'manager.conf': manager, ...files })) {
        await server.write(`/etc/asterisk/${file}`, text)
      }
      await server.run('chmod +x /usr/local/bin/*; chown -R asterisk: /etc/asterisk')
      if (startsAsterisk) await server.startAsterisk()
      return server
    }),
  )
}
