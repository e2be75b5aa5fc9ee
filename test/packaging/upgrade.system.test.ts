/**
 * Upgrades the Debian package from earlier releases to the current one, on servers with Asterisk.
 */
import { execFile } from 'node:child_process'
import { copyFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { describe, expect, test, type TestContext } from 'vitest'
import { version } from '../../src/engine/basics/version.ts'
import { buildDebianPackage, buildDebianPackageOf } from '../support/bundle.ts'
import { Lan } from '../support/lan.ts'
import { hasPrerequisites, makeTempDirectory } from '../support/machine.ts'
import { root } from '../support/manual-pages.ts'
import { debianWithAsterisk } from '../support/pbx/debian-roots.ts'
import { DebianSystem } from '../support/pbx/debian.ts'
import { lastRelease, supportedReleases, revisions, type Release } from '../support/releases.ts'
import { sleep } from '../support/wait.ts'

/** The release that each server starts with. */
const releases = [...supportedReleases, lastRelease]
const lampCount = 100 * releases.length

const setupCommand = 'lampfield asterisk setup --yes'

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
    ${setupCommand}`)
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

/** Lets the first server invite the others. */
async function formCluster([first, ...others]: readonly DebianSystem[]): Promise<void> {
  const invitation = await first!.run('echo y | lampfield invite')
  for (const system of others) await system.run(`echo ${invitation} | lampfield join`)
}

/** Adds a dialplan that looks up a shared value with the node's generated token. */
async function addDialplanLookup(system: DebianSystem): Promise<void> {
  const dialplan = `[lookup]
exten => s,1,Set(CURLOPT(userpwd)=asterisk:\${FILE(/etc/asterisk/token)})
 same => n,Set(GLOBAL(found)=\${CURL(http://127.0.0.1:8090/db/desk/104)})`
  await system.run(`set -e; tr -d '\\n' </var/lib/lampfield/http.token >/etc/asterisk/token
    echo '${dialplan}' >/etc/asterisk/lookup.conf; asterisk -rx 'dialplan reload'
    lampfield db put desk 104 Ann`)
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

/**
 * Runs one more node on `system` until all servers know it, kills it, and forgets it on `system`.
 * Every server must then have dropped it.
 */
async function forgetLostServer(
  system: DebianSystem,
  systems: readonly DebianSystem[],
  number: number,
): Promise<void> {
  const name = `lost${number}`
  const expectAllList = async (status: RegExp): Promise<void> => {
    for (const each of systems) {
      await expect.poll(() => each.run(`lampfield members | grep ${name} || true`)).toMatch(status)
    }
  }

  await system.run(`systemd-run --unit ${name} lampfield --data-dir /var/tmp/${name} start \
    --config /dev/null --key-file /etc/lampfield/cluster.key \
    --name ${name} --entity-id 02:00:00:00:00:0${number}`)
  await expectAllList(/alive/)
  await system.run(`systemctl kill --signal KILL ${name}`)
  await expectAllList(/dead/)
  await system.run(`lampfield forget ${name}`)
  await expectAllList(/^$/)
}

describe.runIf(hasPrerequisites('root', 'ip', 'mmdebstrap'))(
  `an upgrade of the package on servers with ${releases.join(', ')}`,
  () => {
    test(
      `changes none of ${lampCount} lamps, nor does a forget, a restart under load or a downgrade`,
      { timeout: 300_000 * (1 + releases.length) },
      async (t) => {
        await buildPackages()
        const { hosts } = new Lan(t, releases.length)
        const systems = await startEarlierServers(t, hosts)
        await formCluster(systems)
        for (const system of systems) await addDialplanLookup(system)
        await Promise.all(systems.map(restartSlowly))

        for (const system of systems) {
          await expect
            .poll(() => system.run('asterisk -rx "core show hints" | grep -c State:InUse'))
            .toBe(String(lampCount))
        }
        const watchers = await Promise.all(systems.map(watchLamps))

        async function install(system: DebianSystem, name: string, shownVersion: string) {
          const output = await system.run(`set -e
            apt-get install -y --allow-downgrades /srv/${name}.deb </dev/null
            lampfield status || true`)
          if (output.includes('lampfield asterisk setup')) await system.run(setupCommand)
          await expect
            .poll(() => system.run(`lampfield check --others ${releases.length - 1}`))
            .toContain('all agree')
          expect(await system.run('lampfield status')).toContain(shownVersion)
          expect(await system.run('lampfield members')).not.toContain('lost')
          await expectDialplanLookup(system)
          // Wait for more than 5 s, after which a restarted bridge withdraws the states it
          // considers stale.
          await sleep(7000)
          const counts = watchers.map((changedLamps) => changedLamps().length)
          expect(counts, await system.run('journalctl --unit lampfield --lines 30')).toEqual(
            releases.map(() => 0),
          )
        }

        let lostCount = 0
        async function forgetFromEachSide(): Promise<void> {
          for (const system of [systems[0]!, systems.at(-1)!]) {
            lostCount += 1
            await forgetLostServer(system, systems, lostCount)
          }
        }

        for (const system of systems) {
          await install(system, 'today', version)
          if (system === systems[0]) await forgetFromEachSide()
        }
        await systems[0]!.run(`set -e; ${setupCommand}
          sed -i '/^\\[general\\]/a moved_from = 0123-4567\\nread_channel = rooms' /etc/lampfield/lampfield.conf`)
        await restartUnderLoad(systems[0]!)
        await sleep(7000)

        for (const system of systems) await system.run('lampfield backup /var/backups/lampfield')
        for (const [index, release] of releases.entries()) {
          await install(systems[index]!, release, `${release}.`)
          if (index === 0) await forgetFromEachSide()
        }

        await systems[0]!.run('asterisk -rx "devstate change Custom:100 RINGING"')
        for (const changedLamps of watchers) await expect.poll(changedLamps).toEqual(['100'])
      },
    )
  },
)
