/**
 * Upgrades the Debian package from earlier releases to the current one, on servers with Asterisk.
 */
import { execFile } from 'node:child_process'
import { copyFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { describe, expect, test, type TestContext } from 'vitest'
import { version } from '../../src/engine/version.ts'
import { buildDebianPackage, buildDebianPackageOf } from '../support/bundle.ts'
import { Lan } from '../support/lan.ts'
import { hasPrerequisites, makeTempDirectory } from '../support/machine.ts'
import { example, root } from '../support/manual-pages.ts'
import { DebianSystem, debianWithAsterisk } from '../support/pbx/debian.ts'
import { lastRelease, supportedReleases, revisions, type Release } from '../support/releases.ts'
import { sleep } from '../support/wait.ts'

/** The release that each server starts with. */
const releases = [...supportedReleases, lastRelease]
const lampCount = 100 * releases.length

const directory = makeTempDirectory()
const execFileAsync = promisify(execFile)

/** Dialplan hints for all devices: 100 to 199 belong to pbx1, 200 to 299 to pbx2, and so on. */
const hints = Array.from(
  { length: lampCount },
  (_, index) => `exten => ${100 + index},hint,Custom:${100 + index}\n`,
)
const asteriskFiles = {
  'pjsip.conf': '[udp]\ntype = transport\nprotocol = udp\nbind = 0.0.0.0\n',
  'modules.conf': '[modules]\nautoload = yes\nnoload = chan_sip.so\n',
  'extensions.conf': `[default]\n${hints.join('')}#tryinclude lookup.conf\n`,
  'manager.conf':
    '[general]\nenabled = yes\nbindaddr = 127.0.0.1\n[test]\nsecret = test\nread = call\n',
}

/** Builds the packages of the earlier releases and of the current source. */
async function buildPackages(): Promise<void> {
  for (const release of releases) {
    await copyFile(
      await buildDebianPackageOf(revisions[release]),
      join(directory, `${release}.deb`),
    )
  }
  const { uncompressed } = await buildDebianPackage()
  await copyFile(join(root, uncompressed), join(directory, 'today.deb'))
}

async function startEarlierServer(
  t: TestContext,
  host: string,
  number: number,
  release: Release,
): Promise<DebianSystem> {
  const debian = join(directory, `pbx${number}`)
  await execFileAsync('cp', ['--archive', await debianWithAsterisk('bullseye'), debian])
  await execFileAsync('cp', [`${release}.deb`, 'today.deb', join(debian, 'srv')], {
    cwd: directory,
  })
  await writeFile(join(debian, 'etc/hostname'), `pbx${number}`)
  const changes = Array.from(
    { length: 100 },
    (_, index) => `devstate change Custom:${100 * number + index} INUSE = yes\n`,
  )
  const files = { ...asteriskFiles, 'cli.conf': `[startup_commands]\n${changes.join('')}` }
  for (const [name, text] of Object.entries(files)) {
    await writeFile(join(debian, 'etc/asterisk', name), text)
  }

  const system = await DebianSystem.start(t, debian, host)
  await system.run(`set -e; apt-get install -y /srv/${release}.deb </dev/null
    sed -i '/^\\[general\\]/a http = 8090' /etc/lampfield/lampfield.conf
    lampfield asterisk setup --yes`)
  return system
}

/** Starts two servers at a time. More would starve each other, and the tests that run beside. */
async function startEarlierServers(
  t: TestContext,
  hosts: readonly string[],
): Promise<DebianSystem[]> {
  const systems: DebianSystem[] = []
  for (let first = 0; first < hosts.length; first += 2) {
    const indexes = [first, first + 1].filter((index) => index < hosts.length)
    const starts = indexes.map((index) =>
      startEarlierServer(t, hosts[index]!, index + 1, releases[index]!),
    )
    systems.push(...(await Promise.all(starts)))
  }
  return systems
}

/** Tries an upgrade that must be refused without touching the node, and returns the message. */
async function readRefusal(system: DebianSystem): Promise<string> {
  const describeNode = (): Promise<string> =>
    system.run(`systemctl show -p MainPID -p ActiveState lampfield; lampfield --version
      dpkg-query --show --showformat '\${Status} \${Version}' lampfield`)

  const before = await describeNode()
  const message = await system.run('! apt-get install -y /srv/today.deb </dev/null 2>&1')
  expect(await describeNode()).toBe(before)
  return message
}

/** Returns the commands that a refusal prints on lines of their own. */
const commandsIn = (refusal: string): string[] => refusal.match(/(?<=^ {7})\S.*?(?=\r*$)/gm) ?? []

/** Follows the printed steps that give the earlier release a cluster key. */
async function addKey([first, ...others]: readonly DebianSystem[]): Promise<void> {
  await first!.run('systemctl stop lampfield')
  const [startCommand] = /systemctl start lampfield/.exec(await readRefusal(first!))!
  await first!.run(startCommand)
  await expect.poll(() => first!.run('lampfield members')).toContain('pbx2')

  const refusal = await readRefusal(first!)
  expect(refusal).toContain('has no cluster key')
  const [invite, joinCommand] = commandsIn(refusal)
  const invitation = await first!.run(`echo y | ${invite}`)
  for (const system of others) await system.run(`echo ${invitation} | ${joinCommand}`)
}

/** Follows the printed steps that add an HTTP token, with a dialplan as the client. */
async function addToken(system: DebianSystem): Promise<void> {
  const refusal = await readRefusal(system)
  expect(refusal).not.toContain('cluster key')
  const commands = commandsIn(refusal)
  expect(`${commands.join('\n')}\n`).toBe(
    example('upgrade.md', 'urandom') +
      example('upgrade.md', 'install -o asterisk') +
      example('upgrade.md', 'http_token_file = token'),
  )

  const clearToken = example('upgrade.md', 'Set(CURLOPT(userpwd)=)').trim()
  expect(refusal).toContain(example('upgrade.md', 'CURLOPT').trim())
  expect(refusal).toContain(clearToken)

  const [generate, copy, ...requireToken] = commands
  const dialplan = `[lookup]
exten => s,1,NoOp()
${/ same => .*\)/.exec(refusal)![0]}
 same => n,Set(GLOBAL(found)=\${CURL(http://127.0.0.1:8090/db/desk/104)})
 ${clearToken}`
  await system.run(`set -e; ${generate}; ${copy}
    echo '${dialplan}' >/etc/asterisk/lookup.conf; asterisk -rx 'dialplan reload'
    lampfield db put desk 104 Ann`)
  await expectDialplanLookup(system)
  await system.run(requireToken.join(' && '))
  await expectDialplanLookup(system)
}

async function expectDialplanLookup(system: DebianSystem): Promise<void> {
  await system.run(`asterisk -rx 'dialplan set global found nothing'
    asterisk -rx 'channel originate Local/s@lookup application NoOp'`)
  await expect.poll(() => system.run("asterisk -rx 'dialplan show globals'")).toContain('found=Ann')
}

/**
 * Restarts the service once with a 10 s delay, so that it announces a longer downtime for the
 * upgrade.
 *
 * During an upgrade it is the earlier release that announces the downtime: twice its last restart
 * time, and at least 5 s. That minimum is too short on a loaded machine, and the new package cannot
 * change it.
 */
async function restartSlowly(system: DebianSystem): Promise<void> {
  const dropIns = '/run/systemd/system/lampfield.service.d'
  await system.run(`set -e; mkdir -p ${dropIns}
    printf '[Service]\\nExecStartPre=/bin/sleep 10\\n' >${dropIns}/slow.conf
    systemctl daemon-reload; systemctl restart lampfield; rm ${dropIns}/slow.conf`)
}

/**
 * Restarts the service while three busy processes per core slow it down to a quarter of its speed.
 */
async function restartUnderLoad(system: DebianSystem): Promise<void> {
  await system.run(`for each in $(seq $((3 * $(nproc)))); do timeout 60 yes >/dev/null & busy="$busy $!"; done
    systemctl restart lampfield; kill $busy`)
}

/**
 * Starts watching hint changes over AMI. Returns a function that lists the extensions changed
 * since.
 */
async function watchLamps(system: DebianSystem): Promise<() => string[]> {
  const login = String.raw`Action: Login\r\nUsername: test\r\nSecret: test\r\n\r\n`
  const events = system.spawn(
    `bash -c 'exec 3<>/dev/tcp/127.0.0.1/5038; printf "${login}" >&3; cat <&3'`,
  )
  await expect.poll(events).toContain('Authentication accepted')
  return () => events().match(/(?<=^Exten: )\d+/gm) ?? []
}

describe.runIf(hasPrerequisites('root', 'ip', 'mmdebstrap'))(
  `an upgrade of the package on servers with ${releases.join(', ')}`,
  () => {
    test(
      `waits for a key and a token, and then changes none of ${lampCount} lamps, nor does a restart under load`,
      { timeout: 300_000 * (1 + releases.length) },
      async (t) => {
        await buildPackages()
        const { hosts } = new Lan(t, releases.length)
        const systems = await startEarlierServers(t, hosts)
        await expect.poll(() => systems[0]!.run('lampfield members')).toContain('pbx2')
        await addKey(systems)
        for (const system of systems) await addToken(system)
        await Promise.all(systems.map(restartSlowly))

        for (const system of systems) {
          await expect
            .poll(() => system.run('asterisk -rx "core show hints" | grep -c State:InUse'))
            .toBe(String(lampCount))
        }
        const watchers = await Promise.all(systems.map(watchLamps))

        for (const system of systems) {
          await system.run('apt-get install -y /srv/today.deb </dev/null')
          await expect
            .poll(() => system.run(`lampfield check --others ${releases.length - 1}`))
            .toContain('all agree')
          expect(await system.run('lampfield status || true')).toContain(version)
          await expectDialplanLookup(system)
          // Wait for more than 5 s, after which a restarted bridge withdraws the states it
          // considers stale.
          await sleep(7000)
          const counts = watchers.map((changedLamps) => changedLamps().length)
          expect(counts, await system.run('journalctl --unit lampfield --lines 30')).toEqual(
            releases.map(() => 0),
          )
        }

        await restartUnderLoad(systems[0]!)
        await sleep(7000)

        await systems[0]!.run('asterisk -rx "devstate change Custom:100 RINGING"')
        for (const changedLamps of watchers) await expect.poll(changedLamps).toEqual(['100'])
      },
    )
  },
)
