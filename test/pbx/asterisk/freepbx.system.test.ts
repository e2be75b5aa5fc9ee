/**
 * Checks that several FreePBX servers behave like one after `lampfield asterisk setup`, and that
 * FreePBX's "Apply Config" does not undo that.
 */
import { execFileSync } from 'node:child_process'
import { beforeAll, describe, expect, test } from 'vitest'
import { buildDebianPackage, bundleRevision } from '../../support/bundle.ts'
import { hasPrerequisites } from '../../support/machine.ts'
import { sleep, until } from '../../support/wait.ts'
import {
  firewallRules,
  freepbx,
  generatedFiles,
  installPackage,
  resetPermissionsCommand,
  type FreepbxOptions,
} from '../../support/pbx/freepbx.ts'
import { revisions } from '../../support/releases.ts'
import { fileLifetime } from '../../support/pbx/lifetime.ts'
import { notifyMailboxCommand } from '../../support/pbx/plain-asterisk.ts'
import { startPbxServers, type PbxServer } from '../../support/pbx/server.ts'

const berlin = { extensions: [100, 101, 300], route: '_2XX' }
const paris = { extensions: [200, 201, 300], route: '_1XX' }

describe.runIf(hasPrerequisites('root', 'ip', 'mmdebstrap', 'nft'))(
  'two servers with FreePBX',
  () => {
    const lifetime = fileLifetime()
    let [a, b]: PbxServer[] = []
    let outputs: string[] = []
    let before = ''
    let packageFile = ''

    const fileChecksumsOf = (server: PbxServer): Promise<string> =>
      server.run('cd /etc && find asterisk lampfield -type f | sort | xargs md5sum')
    /** Simulates "Apply Config": FreePBX regenerates its files and reloads Asterisk. */
    async function applyConfig(
      server: PbxServer,
      options: FreepbxOptions = server === a ? berlin : paris,
    ): Promise<void> {
      for (const [name, text] of Object.entries(generatedFiles(options))) {
        await server.write(`/etc/asterisk/${name}`, text)
      }
      await server.console('core reload')
    }
    /**
     * Returns the BLF state that a phone on this server sees for a number, such as `Idle` or
     * `InUse`. A number without a hint is `Unknown`.
     */
    const lamp = async (server: PbxServer, number: string): Promise<string> =>
      (await server.manager.action('ExtensionState', { Exten: number, Context: 'from-internal' }))[
        'StatusText'
      ] ?? ''
    const untilLampIs = (server: PbxServer, number: string, state: string): Promise<void> =>
      until(async () => (await lamp(server, number)) === state)
    /** Originates a call, either into the dialplan (`Local/...`) or to a phone (`PJSIP/...`). */
    const call = (server: PbxServer, channel: string, seconds = 1): Promise<unknown> =>
      server.manager.action('Originate', {
        Channel: channel,
        Application: 'Wait',
        Data: String(seconds),
        Async: 'true',
      })
    /** Calls the main number, and returns where the day/night switch routed the call. */
    async function dayNightRouteOf(server: PbxServer): Promise<string> {
      await server.manager.action('Setvar', { Variable: 'ROUTED', Value: 'nowhere' })
      await call(server, 'Local/10@from-internal')
      await until(async () => (await server.manager.get('ROUTED')) !== 'nowhere')
      return server.manager.get('ROUTED')
    }
    /**
     * Waits until all earlier device state changes on `from` have reached `to`. Changes replicate
     * in order, so it is enough to toggle a marker device and wait for that.
     */
    async function untilReplicated(from: PbxServer, to: PbxServer): Promise<void> {
      await from.console('devstate change Custom:marker INUSE')
      await until(async () => (await to.device('Custom:marker')) === 'INUSE')
      await from.console('devstate change Custom:marker NOT_INUSE')
      await until(async () => (await to.device('Custom:marker')) === 'NOT_INUSE')
    }

    beforeAll(async () => {
      ;[a, b] = await startPbxServers(lifetime, [freepbx(berlin), freepbx(paris)])
      packageFile = (await buildDebianPackage()).uncompressed
      for (const server of [a!, b!]) await installPackage(server, packageFile)
      await a!.run(
        "printf 'username = node\\npassword = secret\\n' >>/etc/lampfield/lampfield.conf",
      )
      before = await fileChecksumsOf(a!)
      // The setup asks a second question if Asterisk polls its mailboxes. Answering yes means that
      // the servers share their voicemail storage.
      outputs = [
        await a!.run('yes | lampfield asterisk setup'),
        await b!.run('yes | lampfield asterisk setup'),
      ]
      await applyConfig(a!)
      await applyConfig(b!)
    })

    test('phones watch the extensions of the other server', async () => {
      expect(outputs[1]).toContain('Hints are shared with pbx1.')
      await untilLampIs(a!, '200', 'Idle')
      await call(b!, 'PJSIP/200', 3)
      await untilLampIs(a!, '200', 'InUse')
      await untilLampIs(a!, '200', 'Idle')
      await b!.console('devstate change Custom:DND201 INUSE')
      await untilLampIs(a!, '201', 'InUse')
    })

    test('local numbers keep their hints and routes', async () => {
      const hint = async (number: string) =>
        (await a!.manager.action('ExtensionState', { Exten: number, Context: 'from-internal' }))[
          'Hint'
        ]
      expect(await hint('100')).toBe('PJSIP/100&Custom:DND100,CustomPresence:100')
      expect(await hint('701')).toBe('park:701@parkedcalls')
      expect(await hint('800')).toBe('confbridge:800')
      await call(a!, 'Local/200@from-internal')
      await until(async () => (await a!.manager.get('CARRIED')) === '200')
    })

    test('each server has its own switches, parking slots, page groups and trunks', async () => {
      expect(outputs[0]).not.toContain('To keep them local')
      await call(a!, 'Local/*2810@from-internal')
      await untilLampIs(a!, '*2810', 'InUse')
      for (const device of ['TC1', 'PAGE700']) {
        await a!.console(`devstate change Custom:${device} INUSE`)
      }
      await call(a!, 'PJSIP/carrier', 30)
      await until(async () => (await a!.device('PJSIP/carrier')) === 'INUSE')
      await a!.manager.action('Originate', {
        Channel: 'PJSIP/101',
        Application: 'Park',
        Async: 'true',
      })
      await untilLampIs(a!, '701', 'InUse')
      await untilReplicated(a!, b!)
      expect(await lamp(b!, '701')).toBe('Idle')
      expect(await lamp(b!, '*2810')).toBe('Idle')
      for (const device of ['TC1', 'PAGE700']) {
        expect(await b!.device(`Custom:${device}`)).toBe('UNKNOWN')
      }
      expect(await b!.device('PJSIP/carrier')).toBe('NOT_INUSE')
      await call(a!, 'Local/*2810@from-internal')
      await untilLampIs(a!, '*2810', 'Idle')
    })

    test('a queue skips a busy remote agent, unless her node is down', async () => {
      await a!.write(
        '/etc/asterisk/queues_post_custom.conf',
        '[400](+)\nmember => Local/201@from-queue/n,0,Ann,hint:201@lampfield\n',
      )
      await a!.console('queue reload all')
      await b!.console('devstate change Custom:DND201 NOT_INUSE')
      const annStatus = async (): Promise<string> =>
        /Ann .*/.exec(await a!.console('queue show 400'))?.[0] ?? ''
      await until(async () => (await annStatus()).includes('Not in use'))
      await call(b!, 'PJSIP/201', 3)
      await until(async () => (await annStatus()).includes('In use'))
      await until(async () => (await annStatus()).includes('Not in use'))
      await b!.run('systemctl stop')
      await untilLampIs(a!, '201', 'Unavailable')
      expect(await annStatus()).toContain('Not in use')
      await b!.run('systemctl start')
      await untilLampIs(a!, '201', 'Idle')
    })

    test('the MWI lamp goes off on all servers when the message is played on one', async () => {
      const untilMwiIs = (state: string): Promise<void> =>
        until(async () => {
          const states = await Promise.all(
            [a!, b!].flatMap((server) => [
              server.device('MWI:300@default'),
              server.device('MWI:300@device'),
            ]),
          )
          return states.every((deviceState) => deviceState === state)
        })
      const report = (server: PbxServer, messages: number): Promise<string> =>
        server.run(notifyMailboxCommand(messages, 0, ['300-default', '300-device']))
      await report(a!, 0)
      await untilMwiIs('NOT_INUSE')
      await report(b!, 1)
      await untilMwiIs('INUSE')
      await report(a!, 0)
      await untilMwiIs('NOT_INUSE')
      await sleep(1000)
      await untilMwiIs('NOT_INUSE')
    })

    test('all servers route calls by a shared day/night switch', async () => {
      for (const server of [a!, b!]) {
        await server.run(
          "printf '[reducers]\\nlatest = Custom:DAYNIGHT10\\n' >>/etc/lampfield/lampfield.conf; systemctl restart lampfield",
        )
      }
      await until(async () =>
        (await a!.run('lampfield check --others 1 || true')).includes('all agree'),
      )
      await call(a!, 'Local/*2810@from-internal')
      await untilLampIs(b!, '*2810', 'InUse')
      await until(async () => (await dayNightRouteOf(b!)) === 'night')
      await call(b!, 'Local/*2810@from-internal')
      await untilLampIs(a!, '*2810', 'Idle')
      await until(async () => (await dayNightRouteOf(a!)) === 'day')

      // Toggle the switch on the second server while the first server's daemon is down.
      await a!.run('systemctl stop lampfield')
      await call(b!, 'Local/*2810@from-internal')
      await untilLampIs(b!, '*2810', 'InUse')
      expect(await dayNightRouteOf(a!)).toBe('day')
      await a!.run('systemctl start lampfield')
      await until(async () => (await dayNightRouteOf(a!)) === 'night')
      await untilLampIs(a!, '*2810', 'InUse')
    })

    test('a duplicate extension on two servers is reported', async () => {
      expect(outputs[1]).toMatch(/note: PJSIP\/300 .*pbx1, pbx2/)
      await until(async () => (await a!.run('lampfield explain PJSIP/300')).includes('pbx1, pbx2'))
      expect(await a!.run('lampfield explain PJSIP/200')).not.toContain('pbx1, pbx2')
      expect(await b!.run('lampfield asterisk setup --dry-run 2>&1')).toContain('note: PJSIP/300')
    })

    test('a server behind the FreePBX firewall is reported with the remedy', async () => {
      const enableFirewall = (server: PbxServer, trusted?: string): void =>
        void execFileSync('nsenter', [
          '--net',
          '--target',
          server.pid,
          'nft',
          firewallRules(trusted),
        ])
      enableFirewall(a!)
      enableFirewall(b!)
      const output = await b!.run('lampfield asterisk setup')
      // Open the firewall before asserting, so that a failure does not spread to the next tests.
      enableFirewall(a!, '10.77.0.2')
      expect(output, JSON.stringify(output)).toMatch(
        /alarm: .*10\.77\.0\.1:4001 was discovered but cannot be reached/,
      )
      expect(output).toContain('Connectivity > Firewall > Networks')
      await until(async () =>
        (await b!.run('lampfield check --others 1 || true')).includes('all agree'),
      )
    })

    test('a change of the SIP port causes no problem', async () => {
      await applyConfig(b!, { ...paris, port: 5160 })
      await b!.killAsterisk()
      await b!.startAsterisk()
      await until(async () =>
        (await b!.run('lampfield asterisk status || true')).includes('asterisk: 127.0.0.1:5160'),
      )
      expect(await b!.run('lampfield asterisk status')).not.toContain('problem')
      expect(await b!.run('lampfield asterisk setup')).toContain('Hints are shared with pbx1.')
      expect(await b!.run('lampfield asterisk status')).not.toContain('problem')
    })

    const upgrade = (): Promise<string> =>
      a!.run(
        `DEBIAN_FRONTEND=noninteractive apt install -y --reinstall /srv/${packageFile} </dev/null`,
      )

    test('the password of the node stays private when FreePBX resets the permissions', async () => {
      await a!.run(resetPermissionsCommand)

      const file = '/etc/asterisk/pjsip_lampfield.conf'
      expect(await a!.run(`grep -c ^password= ${file}; stat -c '%a %U' ${file}`)).toBe(
        '1\n600 asterisk',
      )
      expect(await upgrade()).not.toContain('run again')
    })

    test.for(['0.7'] as const)(
      'apt, status and check ask a server with the dialplan of %s to run the setup again',
      async (release) => {
        const program = await bundleRevision(revisions[release])
        await a!.run(`node ${program} asterisk setup --yes`)
        expect(await upgrade()).toContain('The setup must run again')
        for (const command of ['status', 'asterisk status', 'check']) {
          expect(await a!.run(`lampfield ${command} || true`)).toMatch(
            /must run again.*extensions_lampfield.conf/,
          )
        }
        await a!.run('lampfield asterisk setup')
        expect(await a!.run('lampfield asterisk status')).not.toContain('problem')
      },
    )

    test('asterisk status asks for no setup when the members of ring groups have changed', async () => {
      for (const ringGroupMembers of [[100, 101], []]) {
        await applyConfig(a!, { ...berlin, ringGroupMembers })
        expect(await a!.run('lampfield asterisk status')).not.toContain('problem')
      }
    })

    test('the custom dialplan loads after a restore that lacks the generated files', async () => {
      const custom = '/etc/asterisk/extensions_custom.conf'
      await a!.run(
        `printf '[office]\\nexten => 1,1,Answer()\\n' >>${custom}; rm /etc/asterisk/*_lampfield.conf`,
      )
      await a!.console('dialplan reload')
      expect(await a!.run('asterisk -rx "dialplan show office"')).toContain('Answer()')
      await a!.run(`sed -i '/office/,$d' ${custom}; lampfield asterisk setup --yes`)
      await untilLampIs(a!, '200', 'Idle')
    })

    describe('--undo, after the other server has turned off the night mode that this one set', () => {
      let output = ''

      beforeAll(async () => {
        await a!.console('devstate change Custom:DAYNIGHT10 INUSE')
        await until(async () => (await dayNightRouteOf(b!)) === 'night')
        await untilReplicated(a!, b!)
        await call(b!, 'Local/*2810@from-internal')
        await until(async () => (await dayNightRouteOf(a!)) === 'day')

        await a!.run(
          "sed -i '/reducers/,$d' /etc/lampfield/lampfield.conf; echo >/etc/asterisk/queues_post_custom.conf -n",
        )
        output = await a!.run('lampfield asterisk setup --undo')
      })

      test('restores all files', async () => {
        expect(output).toContain('not connected any more')
        expect(await fileChecksumsOf(a!)).toBe(before)
        expect(await lamp(a!, '200')).toBe('Unknown')
      })

      test('leaves the night lamp off, also after a restart of Asterisk', async () => {
        // Wait before killing Asterisk, because it saves its database only once a second.
        await sleep(2000)
        await a!.killAsterisk()
        await a!.startAsterisk()

        expect(await dayNightRouteOf(a!)).toBe('day')
        expect(await lamp(a!, '*2810')).toBe('Idle')
      })
    })

    describe('apt remove without --undo', () => {
      const remove = (): Promise<string> => b!.run('apt-get remove -y lampfield </dev/null')

      test('warns of queue members that become invalid, and of shared switches', async () => {
        await b!.console(
          'queue add member Local/100@from-queue/n to 400 penalty 0 as Bob state_interface hint:100@lampfield',
        )

        const output = await remove()

        expect(output).toMatch(/In the queue 400, the member Bob .* will be invalid/)
        expect(output).toContain('note: A shared switch')
      })

      test('succeeds while Asterisk is down, and says that it could not check', async () => {
        await b!.killAsterisk()
        await b!.run(`dpkg --install /srv/${packageFile}`)

        expect(await remove()).toContain('The queues were not checked')
      })
    })
  },
)
