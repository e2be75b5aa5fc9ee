/** Simulated machines that each have their own network, /etc and /var, and a stand-in for systemd. */
import { execFile } from 'node:child_process'
import { mkdirSync, mkdtempSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, type TestContext } from 'vitest'
import { bundle } from './bundle.ts'
import { cli } from './cli.ts'
import { makeTempDirectory } from './machine.ts'
import { root } from './manual-pages.ts'
import { until } from './wait.ts'

const directory = makeTempDirectory()
const program = await bundle('src/app/cli/main.ts')
const execFileAsync = promisify(execFile)

const stubScripts = {
  lampfield: `exec '${process.execPath}' '${program}' "$@"`,
  // Like systemd, this stub creates the data directory, and blocks until the daemon is ready or has
  // stopped.
  systemctl: `case $1 in
start)
  mkdir -p /var/lib/lampfield
  (lampfield start & echo $! >/var/pid; wait; rm /var/pid) >>/var/log 2>&1 &
  until lampfield members >/dev/null 2>&1; do sleep 0.2; done ;;
stop)
  [ ! -e /var/pid ] || kill "$(cat /var/pid)"
  while [ -e /var/pid ]; do sleep 0.1; done ;;
restart)
  systemctl stop; systemctl start ;;
esac`,
}

/** A simulated machine on which the Lampfield package has just been installed. */
export class Machine {
  readonly #disk: string

  constructor(
    t: TestContext,
    readonly host: string,
  ) {
    this.#disk = mkdtempSync(join(directory, 'disk-'))
    for (const folder of ['bin', 'etc/lampfield', 'var/lib/lampfield', 'var/backups']) {
      mkdirSync(this.path(folder), { recursive: true })
    }
    for (const [name, text] of Object.entries(stubScripts)) {
      writeFileSync(this.path(`bin/${name}`), `#!/bin/sh\n${text}\n`, { mode: 0o755 })
    }
    t.onTestFinished(async () => void (await this.run('systemctl stop lampfield')))
  }

  path(file: string): string {
    return join(this.#disk, file)
  }

  async run(script: string): Promise<string> {
    // The machine's /var would hide a checkout below /var, so mount the checkout into it first.
    const prelude = `mkdir -p "$0$1"; mount --rbind -o ro "$1" "$0$1"
      mount --bind "$0/etc" /etc; mount --rbind "$0/var" /var; PATH="$0/bin:$PATH"`
    const shell = [
      'unshare',
      '--mount',
      'bash',
      '-eo',
      'pipefail',
      '-c',
      `${prelude}\n${script}`,
      this.#disk,
      root,
    ]
    return (await execFileAsync('ip', ['netns', 'exec', this.host, ...shell])).stdout
  }

  /** Waits until this server agrees with the other one and has exactly the given shared values. */
  async untilValuesAre(values: Readonly<Record<string, string>>): Promise<void> {
    const runCli = (...args: string[]) =>
      cli([...args, '--json', '--data-dir', this.path('var/lib/lampfield')])
    await until(async () =>
      (await runCli('check', '--others', '1')).out.includes('"verdict": "agrees"'),
    )
    await expect
      .poll(async () => JSON.parse((await runCli('db', 'show')).out))
      .toEqual(Object.entries(values).map(([key, value]) => ({ key, value })))
  }
}

export async function startCluster(pbx1: Machine, pbx2: Machine): Promise<void> {
  await pbx1.run('lampfield keygen /etc/lampfield/cluster.key')
  await pbx2.run(`cp ${pbx1.path('etc/lampfield/cluster.key')} /etc/lampfield`)
  for (const [name, machine] of Object.entries({ pbx1, pbx2 })) {
    writeFileSync(
      machine.path('etc/lampfield/lampfield.conf'),
      `[general]\nname = ${name}\nkey_file = /etc/lampfield/cluster.key\nhttp = 127.0.0.1:8090\n`,
    )
  }
  await Promise.all([pbx1, pbx2].map((machine) => machine.run('systemctl start lampfield')))
}
