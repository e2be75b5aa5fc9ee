/**
 * Follows the manual's page on backup, on simulated machines that each have their own network, /etc
 * and /var.
 */
import { execFile } from 'node:child_process'
import { mkdirSync, mkdtempSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { describe, expect, test, type TestContext } from 'vitest'
import { bundle } from '../../support/bundle.ts'
import { cli } from '../../support/cli.ts'
import { fullTest } from '../../support/full-level.ts'
import { Lan } from '../../support/lan.ts'
import { hasPrerequisites, makeTempDirectory } from '../../support/machine.ts'
import { example, root } from '../../support/manual-pages.ts'
import { toTuple } from '../../support/tuple.ts'
import { until } from '../../support/wait.ts'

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
esac`,
}

/** A simulated machine on which the Lampfield package has just been installed. */
class Machine {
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

async function startCluster(pbx1: Machine, pbx2: Machine): Promise<void> {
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

/** The manual's command for an import, with the oldest export in place of its example. */
const importOldestExport = example('backup.md', 'db import /var').replace(
  /\S*2031-12-24.csv/,
  () => '"$(ls -tr /var/backups/lampfield-values-* | head -1)"',
)

const backUp = example('backup.md', 'lampfield backup "')
const restore = example('backup.md', '-xzf /var/backups/lampfield.tar.gz')

describe("the manual's page on backup", () => {
  test.runIf(hasPrerequisites('root', 'ip', 'unshare', 'mount', 'tar'))(
    'restores servers from a backup that stops no node',
    async (t) => {
      const machines = new Lan(t, 2).hosts.map((host) => new Machine(t, host))
      const [pbx1, pbx2] = toTuple(2, machines)
      const runOnBoth = (script: string): Promise<string[]> =>
        Promise.all(machines.map((machine) => machine.run(script)))
      const loseDisk = 'systemctl stop lampfield; rm -r /etc/lampfield/* /var/lib/lampfield/*'
      const listStates = 'lampfield devices --json; lampfield mailboxes --json'
      const saved = { 'cidname/100': 'Ann', 'desk/1': '007' }

      await startCluster(pbx1, pbx2)
      await pbx2.run(`lampfield db put desk 1 007; lampfield db put cidname 100 Ann
lampfield set Custom:door INUSE; lampfield mwi set 100 2
lampfield keygen /var/lib/lampfield/.lampfield.key`)
      await pbx1.untilValuesAre(saved)

      const states = await pbx2.run(listStates)
      const pids = await runOnBoth('cat /var/pid')
      await pbx1.run("touch -d '40 days ago' /var/backups/lampfield{-values-old.csv,.tar.gz.~1~}")
      await pbx1.run(example('backup.md', 'db export'))
      await runOnBoth(backUp)
      expect(await runOnBoth('cat /var/pid')).toEqual(pids)
      expect(await pbx1.run('stat -c %a /var/backups/*')).toBe('600\n600\n')

      const printSecrets = 'cd /var/lib/lampfield; cat .lampfield.key http.token'
      const secrets = await pbx2.run(printSecrets)
      await pbx2.run(`${loseDisk}\n${restore}`)
      expect(await pbx2.run(printSecrets)).toBe(secrets)
      await pbx2.untilValuesAre(saved)
      expect(await pbx2.run('lampfield mwi get 100')).toBe('2 new, 0 old\n')
      expect(await pbx1.run('lampfield get Custom:door')).toBe('INUSE\n')

      await runOnBoth(loseDisk)
      await runOnBoth(restore)
      await pbx1.untilValuesAre(saved)
      expect(await pbx1.run(listStates)).toBe(states)

      await runOnBoth('systemctl stop lampfield; rm -r /var/lib/lampfield')
      await runOnBoth('systemctl start lampfield')
      await pbx1.untilValuesAre({})
      // An export of the empty cluster must not replace the good one.
      await pbx1.run(example('backup.md', 'db export'))
      await pbx1.run(importOldestExport.replace(' desk', ''))
      await pbx2.untilValuesAre(saved)
      expect(await pbx2.run(listStates)).toBe('[]\n[]\n')
    },
  )

  fullTest.runIf(hasPrerequisites('root', 'ip', 'unshare', 'mount', 'tar'))(
    'has working steps for changes since the backup, and for new hardware',
    async (t) => {
      const machines = new Lan(t, 3).hosts.map((host) => new Machine(t, host))
      const [pbx1, pbx2, spare] = toTuple(3, machines)
      const runOnBoth = (script: string): Promise<unknown> =>
        Promise.all([pbx1, pbx2].map((machine) => machine.run(script)))
      await startCluster(pbx1, pbx2)
      await pbx1.run('lampfield db put desk 1 007')
      await pbx2.run(
        'lampfield db put desk 2 old; lampfield db put desk 3 old; lampfield set Custom:door INUSE; lampfield mwi set 100 2',
      )
      const saved = { 'desk/1': '007', 'desk/2': 'old', 'desk/3': 'old' }
      await pbx1.untilValuesAre(saved)
      await pbx2.untilValuesAre(saved)

      await pbx1.run(example('backup.md', 'db export'))
      await runOnBoth(backUp)
      expect(
        await pbx1.run('stat -c %a /var/backups/lampfield.tar.gz; head -1 /var/backups/*.csv'),
      ).toBe('600\n\ufeffkey,value,expires\n')

      // Restoring one server brings back its own device states, but not shared values that were
      // deleted or overwritten since the backup.
      await pbx2.run('lampfield unset Custom:door')
      await pbx1.run(
        'lampfield db del desk 2; lampfield db put desk 3 new; lampfield db put desk 4 new',
      )
      const later = { 'desk/1': '007', 'desk/3': 'new', 'desk/4': 'new' }
      await pbx2.untilValuesAre(later)
      await pbx2.run(restore)
      await pbx2.untilValuesAre(later)
      await pbx1.untilValuesAre(later)
      expect(await pbx2.run('lampfield get Custom:door')).toBe('INUSE\n')

      await pbx1.run(importOldestExport)
      await pbx2.untilValuesAre({ ...saved, 'desk/4': 'new' })

      // A failed export must leave the previous export file intact. Restoring all servers brings
      // back everything in the backup.
      await pbx1.run('lampfield db deltree desk')
      await pbx2.untilValuesAre({})
      await runOnBoth('systemctl stop lampfield')
      await expect(pbx1.run(example('backup.md', 'db export'))).rejects.toMatchObject({ code: 1 })
      expect(await pbx1.run('cat /var/backups/lampfield-values-*.csv')).toContain('desk/1')
      await runOnBoth(restore)
      await pbx1.untilValuesAre(saved)
      await pbx2.untilValuesAre(saved)

      // A server that lost its data directory and has no backup gets the values from the other
      // server.
      await pbx1.run(
        'systemctl stop lampfield; rm -r /var/lib/lampfield; systemctl start lampfield',
      )
      await pbx1.untilValuesAre(saved)

      await pbx2.run(`systemctl stop lampfield\n${backUp}`)
      await spare.run(
        `systemctl start lampfield; cp ${pbx2.path('var/backups/lampfield.tar.gz')} /var/backups\n${restore}`,
      )
      await spare.untilValuesAre(saved)
      await pbx1.untilValuesAre(saved)
      expect(await pbx1.run(example('backup.md', 'lampfield forget'))).toMatch(
        /pbx2 +left[^]*all agree\n$/,
      )
      expect(
        await pbx1.run(
          'lampfield members | grep -c pbx2; lampfield get Custom:door; lampfield mwi get 100',
        ),
      ).toBe('1\nINUSE\n2 new, 0 old\n')
    },
  )

  fullTest.runIf(hasPrerequisites('root', 'ip', 'unshare', 'mount'))(
    'correctly says that deletions reach a new cluster only through a merge',
    async (t) => {
      const machines = new Lan(t, 3).hosts.map((host) => new Machine(t, host))
      const [production, testSystem, merged] = toTuple(3, machines)
      await production.run(`lampfield keygen /etc/lampfield/cluster.key
printf '[general]\\ncluster = office\\nkey_file = cluster.key\\n' >/etc/lampfield/lampfield.conf
systemctl start lampfield; lampfield db put desk 1 real; lampfield db put desk 2 real`)
      await testSystem.run(`systemctl start lampfield
lampfield db put desk 1 x; lampfield db del desk 1; lampfield db put desk 3 test`)
      const invitation = await production.run('lampfield invite')

      const joinEmptyScript = example('backup.md', 'lampfield join')
      await testSystem.run(`{ ${joinEmptyScript} } <<<'${invitation}'
systemctl stop lampfield; systemctl start lampfield`)
      await testSystem.untilValuesAre({ 'desk/1': 'real', 'desk/2': 'real' })

      await testSystem.run(`systemctl stop lampfield; cd /var/lib/lampfield
rm -r store; mv before-join-*/store store; systemctl start lampfield`)
      await production.untilValuesAre({ 'desk/1': 'real', 'desk/2': 'real', 'desk/3': 'test' })

      await merged.run(`systemctl start lampfield; lampfield db put desk 1 x; lampfield db del desk 1
lampfield join --merge <<<'${invitation}'
systemctl stop lampfield; systemctl start lampfield`)
      await production.untilValuesAre({ 'desk/2': 'real', 'desk/3': 'test' })
    },
  )
})
