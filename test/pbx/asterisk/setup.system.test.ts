/**
 * Runs `lampfield asterisk setup` against realistic Asterisk configurations. The setup must either
 * succeed, or change nothing and print the line that the administrator has to add.
 */
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { statSync } from 'node:fs'
import { text } from 'node:stream/consumers'
import { beforeAll, describe, expect, test } from 'vitest'
import { fullDescribe, fullTest } from '../../support/full-level.ts'
import { atFullLevel } from '../../support/level.ts'
import { hasPrerequisites } from '../../support/machine.ts'
import { toTuple } from '../../support/tuple.ts'
import { until } from '../../support/wait.ts'
import { fileLifetime } from '../../support/pbx/lifetime.ts'
import { plainAsterisk } from '../../support/pbx/plain-asterisk.ts'
import { startPbxServers, type PbxServer } from '../../support/pbx/server.ts'

type Files = Readonly<Record<string, string | undefined>>

const transport = (name: string, bind: string, protocol = 'udp'): string =>
  `[${name}]\ntype=transport\nprotocol=${protocol}\nbind=${bind}\n`
const udp = transport('udp', '0.0.0.0')
const phones = '[phone](!)\ntype=endpoint\n[100](phone)\n[101](phone)\n'
const trunk = '[trunk]\ntype=identify\nendpoint=100\nmatch=192.0.2.1\n'
const modules = (...lines: string[]): string => `[modules]\n${lines.join('\n')}\n`

/** A realtime database backend for res_config_curl, which contains only the endpoint 100. */
const databaseScript = `require('http').createServer((request, response) => {
  let body = ''
  request.on('data', (part) => (body += part)).on('end', () => {
    const isAsked = request.url.startsWith('/endpoints/') && /^id(=100|.*LIKE=%25)$/.test(body)
    response.end(isAsked ? 'id=100&context=phones\\n' : '')
  })
}).listen(8099, '127.0.0.1', () => console.log('ready'))`
const realtimeFiles = (more = ''): Files => ({
  'extconfig.conf': `[settings]\n${['endpoints', 'identifies', 'publishes'].map((table) => `ps_${table} => curl,http://127.0.0.1:8099/${table}\n`).join('')}`,
  'sorcery.conf': `[res_pjsip]\nendpoint=realtime,ps_endpoints\n[res_pjsip_endpoint_identifier_ip]\nidentify=realtime,ps_identifies\n${more}`,
  // A leftover endpoint in the file, which Asterisk ignores because it reads them from the
  // database.
  'pjsip.conf': `${udp}[retired]\ntype=endpoint\n`,
})

/**
 * Replaces Asterisk's console for the listings recorded in /var/tmp/listings, and logs each request
 * for them. The first output of `$COMMAND` lacks the lines that match `$LOST`, as if Asterisk had
 * given up on a slow reader. The real console would also lose lines at random on a busy machine.
 */
const lossyConsoleScript = `#!/bin/sh
[ -f "/var/tmp/listings/$2" ] || exec /usr/sbin/asterisk "$@"
echo "$2" >>/var/tmp/commands
[ "$2" = "$COMMAND" ] && [ "$(grep -cx "$2" /var/tmp/commands)" = 1 ] || exec cat "/var/tmp/listings/$2"
grep -v "$LOST" "/var/tmp/listings/$2"`

describe.runIf(hasPrerequisites('root', 'ip', 'mmdebstrap', 'setfacl', 'nft'))('the setup', () => {
  const lifetime = fileLifetime()
  let server: PbxServer
  let other: PbxServer
  let hasChanSip = false

  async function restartAsterisk(): Promise<void> {
    await server.killAsterisk()
    await server.startAsterisk()
  }
  async function writeFiles(files: Files): Promise<void> {
    for (const [name, content] of Object.entries(files)) {
      if (name.startsWith('../')) await server.run('mkdir /etc/lampfield')
      await (content === undefined
        ? server.run(`rm /etc/asterisk/${name}`)
        : server.write(`/etc/asterisk/${name}`, content))
    }
  }
  /**
   * Resets the server to Debian's default configuration plus `files`, with no trace of Lampfield.
   */
  async function resetServer(files: Files): Promise<void> {
    await server.run(
      'systemctl stop; rm -rf /etc/asterisk /etc/lampfield; cp -a /var/tmp/asterisk /etc/; : >/var/log/asterisk/messages',
    )
    await writeFiles({ 'pjsip.conf': udp + phones, ...files })
    await restartAsterisk()
  }
  /** Returns the checksum, owner and mode of every configuration file. */
  const snapshotFiles = (): Promise<string> =>
    server.run(
      'cd /etc; for f in asterisk lampfield; do find $f -type f -exec md5sum {} + -printf "%p %u %m\\n"; done 2>/dev/null | sort',
    )
  /** Runs a shell command, and returns its output followed by `exit N`. */
  const runWithExitCode = (command: string): Promise<string> =>
    server.run(`${command} 2>&1; echo "exit $?"`)
  const loadedObjects = async (): Promise<string[]> =>
    `${await server.run('asterisk -rx "pjsip list endpoints"; asterisk -rx "pjsip show transports"')}\n`
      .split('\n')
      .filter((line) => /^ ?(Endpoint|Transport): +[^< ]/.test(line) && !line.includes('lampfield'))

  let lampCount = 0
  async function expectStatesReplicate(): Promise<void> {
    for (const [from, to] of [
      [server, other],
      [other, server],
    ] as const) {
      const lamp = `Custom:lamp${++lampCount}`
      await from.console(`devstate change ${lamp} INUSE`)
      await until(async () => (await to.device(lamp)) === 'INUSE')
    }
  }

  /**
   * Asserts that the setup connects Asterisk, that Asterisk keeps its endpoints and transports
   * across a restart, and that `--undo` restores the original files.
   */
  async function expectSetupWorks(afterRestart = async (): Promise<void> => {}): Promise<void> {
    const [files, objects] = [await snapshotFiles(), await loadedObjects()]
    expect(await runWithExitCode('lampfield asterisk setup --yes')).toMatch(
      /Asterisk is connected[^]*exit 0$/,
    )
    await expectStatesReplicate()
    expect(await runWithExitCode('lampfield asterisk status')).toMatch(/exit 0$/)
    await restartAsterisk()
    expect(await loadedObjects()).toEqual(objects)
    await expectStatesReplicate()
    await afterRestart()
    expect(await runWithExitCode('lampfield asterisk setup --undo')).toMatch(/exit 0$/)
    expect(await snapshotFiles()).toBe(files)
    expect(await server.console('pjsip list endpoints')).not.toContain('lampfield')
  }

  /**
   * Asserts that the setup refuses and changes nothing, and that setup and status both print
   * `remedy`.
   */
  async function expectSetupRefuses(remedy: RegExp): Promise<void> {
    const [files, objects] = [await snapshotFiles(), await loadedObjects()]
    const output = await runWithExitCode('lampfield asterisk setup --yes')
    expect(output).toMatch(remedy)
    expect(output).toMatch(/Nothing was changed.\nexit 1$/)
    expect(await runWithExitCode('lampfield asterisk status')).toMatch(remedy)
    expect([await snapshotFiles(), await loadedObjects()]).toEqual([files, objects])
  }

  beforeAll(async () => {
    ;[server, other] = toTuple(2, await startPbxServers(lifetime, [plainAsterisk, plainAsterisk]))
    hasChanSip = (await server.console('module show like chan_sip')).includes('Running')
    await server.run('cp -a /etc/asterisk /var/tmp/')
    await Promise.all([
      other.run('lampfield asterisk setup --yes'),
      once(server.spawn(['node', '-e', databaseScript]).stdout!, 'data'),
    ])
  })

  test.each<[string, Files]>([
    [
      'Asterisk on the port of the node',
      { 'pjsip.conf': transport('udp', '0.0.0.0:5070') + phones },
    ],
    ...atFullLevel<[string, Files]>(
      [
        'TCP only, and modules that are switched off',
        {
          'pjsip.conf': transport('tcp', '0.0.0.0', 'tcp') + phones,
          'modules.conf': modules(
            'autoload=yes',
            'noload => res_pjsip_publish_asterisk.so',
            'noload=res_pjsip_outbound_publish.so',
          ),
        },
      ],
      [
        'a database, and a password',
        {
          ...realtimeFiles(),
          '../lampfield/lampfield.conf': '[asterisk]\nusername = node\npassword = secret\n',
        },
      ],
      [
        'a wildcard that includes its file',
        { 'pjsip.conf': `${udp}#include pjsip_*.conf\n`, 'pjsip_phones.conf': phones },
      ],
      ['endpoints in a database', realtimeFiles()],
      [
        'access lists, and a trunk for all addresses',
        {
          'pjsip.conf': `${udp}${phones}[acl]\ntype=acl\nacl=office\ndeny=0.0.0.0/0.0.0.0\npermit=10.0.0.0/8,127.0.0.1\n[+49]\ntype=identify\nendpoint=100\nmatch=0.0.0.0/0`,
          'acl.conf': '; B\u00fcro\r\n[office]\r\ndeny=0.0.0.0/0\r\npermit=10.77.0.0/24\r\n',
        },
      ],
      [
        'two transports on different addresses',
        {
          'pjsip.conf': transport('udp', '10.77.0.1') + transport('provider', '127.0.0.5') + phones,
        },
      ],
    ),
  ])('works with %s', async (_, files) => {
    await resetServer(files)
    await expectSetupWorks()
  })

  fullTest.for<[string, Files]>([
    ['no pjsip.conf', { 'pjsip.conf': undefined }],
    [
      'no module of pjsip',
      {
        'pjsip.conf': '',
        'modules.conf': modules('autoload=no', 'load=chan_sip.so', 'load=func_devstate.so'),
      },
    ],
  ])('leaves port 5060 to chan_sip on a server with %s', async ([, files], { skip }) => {
    skip(!hasChanSip, 'Asterisk has had no chan_sip since version 21')
    await resetServer(files)
    await expectSetupWorks(async () => {
      expect(await server.console('pjsip show transports')).not.toContain(':5060')
      expect(await server.run('ss -lun; cat /var/log/asterisk/messages')).toMatch(
        /^(?![^]*Failed to bind)[^]*0\.0\.0\.0:5060/,
      )
    })
  })

  fullTest(
    'reports a transport that would take the port of chan_sip at the next start',
    async ({ skip }) => {
      skip(!hasChanSip, 'Asterisk has had no chan_sip since version 21')
      await resetServer({ 'pjsip.conf': '' })
      await writeFiles({ 'pjsip.conf': `; New\n${udp}` })
      await expectSetupRefuses(
        /\[udp\] at \/etc\/asterisk\/pjsip.conf:2 does not run, because port 5060 is taken/,
      )
    },
  )

  fullTest(
    'changes nothing if pjsip.conf would not reproduce the running configuration',
    async () => {
      await resetServer({})
      await writeFiles({ 'pjsip.conf': `${udp}${phones}[101]\ntype=endpoint\n` })
      await expectSetupRefuses(
        /\[101\] is defined at \/etc\/asterisk\/pjsip.conf:8 and at \/etc\/asterisk\/pjsip.conf:9/,
      )
      await writeFiles({ 'pjsip.conf': `${udp}${phones}#include branch.conf\n` })
      await expectSetupRefuses(/pjsip.conf:9 includes branch.conf, which does not exist/)
      await writeFiles({ 'pjsip.conf': udp + phones.replace('[101]', ';[101]') })
      await expectSetupRefuses(/Asterisk runs with the endpoint 101, which/)
      await writeFiles({ 'pjsip.conf': `${udp}${phones}direct_madia=no\n` })
      const files = await snapshotFiles()
      expect(await runWithExitCode('lampfield asterisk setup --yes')).toMatch(
        /has restored all files[^]*gone after a restart[^]*direct_madia[^]*exit 1$/,
      )
      expect(await snapshotFiles()).toBe(files)
    },
  )

  fullTest(
    'finds an invalid option although the console truncates endpoint and log names',
    async () => {
      const endpoint = `${udp}[trunk-to-the-branch-office-in-frankfurt-am-main.sip.example.com]\ntype=endpoint\n`
      await resetServer({
        'pjsip.conf': endpoint,
        'logger.conf': '[logfiles]\nWarnings-and-errors.log => notice,warning,error\n',
      })
      await writeFiles({ 'pjsip.conf': `${endpoint}direct_madia=no\n` })
      expect(await runWithExitCode('lampfield asterisk setup --yes')).toMatch(
        /gone after a restart[^]*direct_madia[^]*exit 1$/,
      )
    },
  )

  fullTest('prints working remedies for settings that need a restart of Asterisk', async () => {
    const anonymous = `${udp}[global]\ntype=global\nendpoint_identifier_order=username,anonymous,ip\n[anonymous]\ntype=endpoint\n`
    const files = {
      ...realtimeFiles(),
      'sorcery.conf': '[res_pjsip_outbound_publish]\noutbound-publish=realtime,ps_publishes\n',
    }
    await resetServer({ ...files, 'pjsip.conf': anonymous })
    const output = await runWithExitCode('lampfield asterisk setup --yes')
    const [, mapping] =
      /add "(.+)" to \[res_pjsip_outbound_publish\] of \/etc\/asterisk\/sorcery.conf/.exec(
        output,
      ) ?? []
    const [, order] = /write "(.+)" at \/etc\/asterisk\/pjsip.conf:7/.exec(output) ?? []
    expect([mapping, order], output).not.toContain(undefined)
    await writeFiles({
      'sorcery.conf': `${files['sorcery.conf']}${mapping}\n`,
      'pjsip.conf': anonymous.replace(/endpoint_identifier_order.*/, order!),
    })
    await restartAsterisk()
    expect(await runWithExitCode('lampfield asterisk setup --yes')).toMatch(/exit 0$/)
    await expectStatesReplicate()
  })

  fullTest('asks for confirmation only on its first run', async () => {
    await resetServer({
      'pjsip.conf': transport('udp', '10.77.0.1') + phones,
      'voicemail.conf': '[general]\npollmailboxes=yes\n',
    })
    const files = await snapshotFiles()
    expect(await runWithExitCode('lampfield asterisk setup --dry-run')).toMatch(
      /pjsip.conf: add "#tryinclude pjsip_lampfield.conf"[^]*exit 0$/,
    )
    expect(await runWithExitCode('echo n | lampfield asterisk setup')).toMatch(
      /Nothing was changed.\nexit 1$/,
    )
    expect(await snapshotFiles()).toBe(files)
    expect(await runWithExitCode('yes | lampfield asterisk setup')).toMatch(
      /same voicemail storage[^]*\nexit 0$/,
    )
    expect(await server.run('lampfield settings')).toMatch(/mailbox_storage +shared/)
    expect(await runWithExitCode('lampfield asterisk setup --dry-run')).toBe(
      'No file needs a change.\nexit 0',
    )

    await server.write('/var/tmp/provider', transport('provider', '127.0.0.5'))
    await server.run(
      'cd /etc/asterisk; cat pjsip.conf >>/var/tmp/provider; cat /var/tmp/provider >pjsip.conf',
    )
    await restartAsterisk()
    expect(await runWithExitCode('lampfield asterisk status')).toMatch(
      /"lampfield asterisk setup" must run again[^]*exit 1$/,
    )
    expect(await runWithExitCode('lampfield asterisk setup')).toMatch(/exit 0$/)
    await expectStatesReplicate()
    expect(await server.run('lampfield settings')).toMatch(/mailbox_storage +shared/)
  })

  fullTest('works with a memory cache that hides endpoints from their list', async () => {
    const sources = [
      'endpoint=config,pjsip.conf,criteria=type=endpoint',
      // Without any option, `memory_cache` crashes Asterisk 22.
      'endpoint/cache=memory_cache,maximum_objects=100',
      'endpoint=realtime,ps_endpoints',
    ]
    // Once the file has an endpoint, such as Lampfield's own, Asterisk lists only cached endpoints
    // and no longer queries the database.
    await resetServer({
      ...realtimeFiles(),
      'pjsip.conf': udp,
      'sorcery.conf': `[res_pjsip]\n${sources.join('\n')}\n`,
    })

    expect(await runWithExitCode('lampfield asterisk setup --yes')).toMatch(/exit 0$/)
    await expectStatesReplicate()
  })

  fullTest('lets hints in another letter case show local and remote states', async () => {
    const hints = ['pjsip/T2_101', 'custom:door', 'PJSIP/T2_102', 'Custom:gate']
    const lines = hints.map((hint, index) => `exten => ${index},hint,${hint}\n`)
    await resetServer({ 'extensions.conf': `[keys]\n${lines.join('')}` })
    const stateOf = (extension: number): Promise<string> =>
      server.manager.get(`EXTENSION_STATE(${extension}@keys)`)

    expect(await runWithExitCode('lampfield asterisk setup --yes')).toMatch(/exit 0$/)
    for (const device of ['PJSIP/T2_101', 'Custom:door', 'PJSIP/T2_102', 'Custom:gate']) {
      await other.run(`lampfield set ${device} INUSE`)
    }
    await expect.poll(() => Promise.all([0, 1, 2, 3].map(stateOf))).toEqual(Array(4).fill('INUSE'))

    await other.run('lampfield set Custom:door NOT_INUSE')
    await server.console('devstate change Custom:door RINGING')
    await expect.poll(() => stateOf(1)).toBe('RINGING')
    expect(await runWithExitCode('lampfield asterisk status')).not.toContain('Hints')

    await server.console('dialplan add extension 4,hint,Pjsip/T2_101 into keys')
    expect(await runWithExitCode('lampfield asterisk status')).toContain('begin with Pjsip/ do not')

    await server.run('systemctl stop lampfield')
    await server.console('devstate change Custom:door BUSY')
    await expect.poll(() => stateOf(1)).toBe('BUSY')
  })

  fullTest('asks to run again for a new trunk only if another server has its name', async () => {
    await resetServer({ 'pjsip.conf': udp })
    await server.run('lampfield asterisk setup --yes')
    await server.run(`set -f; printf '%s\\n' [carrier] type=endpoint aors=carrier [carrier] type=aor \\
      contact=sip:127.0.0.9 >>/etc/asterisk/pjsip.conf`)
    await server.console('module reload res_pjsip.so')
    const status = (): Promise<string> => runWithExitCode('lampfield asterisk status')
    await expect.poll(status).toMatch(/exit 0$/)

    await other.run('lampfield set PJSIP/carrier INUSE')
    await expect.poll(status).toContain('set "trunk = PJSIP/carrier"')
  })

  fullTest('reports a masquerading rule that rewrites loopback', async (t) => {
    const nft = (script: string): void =>
      void execFileSync('nsenter', ['--net', '--target', server.pid, 'nft', script])
    await resetServer({})
    nft('add table nat; add chain nat out { type nat hook postrouting priority 100; }')
    t.onTestFinished(() => nft('delete table nat'))
    nft('add rule nat out meta l4proto udp masquerade')

    const output = await runWithExitCode('lampfield asterisk setup --yes')
    expect(output).toMatch(/arrive from another address.*exclude the interface lo[^]*exit 1$/)
    expect(output).not.toContain('run "lampfield asterisk setup"')
    expect(await runWithExitCode('lampfield asterisk status')).toContain(
      'arrive from another address',
    )

    nft('flush table nat; add rule nat out oifname != lo masquerade')
    expect(await runWithExitCode('lampfield asterisk status')).not.toContain('another address')
  })

  fullTest(
    'notes that polled mailboxes flicker only from Asterisk 17 on, also in a dry run',
    async () => {
      await resetServer({ 'voicemail.conf': '[general]\npollmailboxes=yes\n' })

      const dryRun = await runWithExitCode('lampfield asterisk setup --dry-run')
      const realRun = await runWithExitCode('lampfield asterisk setup --yes')

      const isBefore17 = /^Asterisk 1[3-6]\./.test(await server.run('asterisk -V'))
      expect(realRun).toContain('note: Asterisk polls its mailboxes')
      expect(/note: .*flickers.*set pollmailboxes to no/.test(realRun)).toBe(!isBefore17)
      expect(dryRun.match(/^note: .*/gm)).toEqual(realRun.match(/^note: .*/gm))
      expect(await server.run('lampfield asterisk setup --dry-run')).toBe('No file needs a change.')
    },
  )

  fullTest('repeats only a listing from which a busy Asterisk has dropped a line', async (t) => {
    await resetServer({ 'pjsip.conf': udp + phones + trunk })
    await server.run('lampfield asterisk setup --yes; mkdir /var/tmp/listings')
    const pjsipCommands = ['list endpoints', 'show transports', 'show identifies'].map(
      (words) => `pjsip ${words}`,
    )
    for (const command of ['module show', 'dialplan show', ...pjsipCommands]) {
      await server.write(`/var/tmp/listings/${command}`, await server.console(command))
    }
    await server.write('/usr/local/bin/asterisk', lossyConsoleScript)
    await server.run('chmod +x /usr/local/bin/asterisk')
    t.onTestFinished(async () => void (await server.run('rm /usr/local/bin/asterisk')))
    const repeatedCommands = async (command: string, lostLine: string): Promise<string> => {
      const dryRun = `: >/var/tmp/commands; COMMAND='${command}' LOST='${lostLine}' lampfield asterisk setup --dry-run`
      expect(await runWithExitCode(dryRun)).toBe('No file needs a change.\nexit 0')
      return server.run('sort /var/tmp/commands | uniq --repeated')
    }

    expect(await repeatedCommands('none', 'none')).toBe('')
    for (const [command, lostLine] of [
      ['module show', 'res_pjsip_publish_asterisk'],
      ['pjsip list endpoints', 'lampfield\\|Objects found'],
      ['dialplan show', 'Answer'],
    ] as const) {
      expect(await repeatedCommands(command, lostLine)).toBe(command)
    }
  })

  fullTest('is requested by asterisk status after an ACL was added', async () => {
    await resetServer({})
    await server.run('lampfield asterisk setup --yes')
    await server.run(
      `printf '[strict]\\ntype=acl\\ndeny=127.0.0.64/26\\n' >>/etc/asterisk/pjsip.conf`,
    )
    await server.console('module reload res_pjsip.so')
    expect(await runWithExitCode('lampfield asterisk status')).toMatch(
      /pjsip.conf: add "permit=127.0.0.70" to \[strict\][^]*exit 1$/,
    )
  })

  fullDescribe('in daily operation', () => {
    const fromCron = (command: string): Promise<string> =>
      runWithExitCode(`PATH=/usr/local/bin:/usr/bin:/bin lampfield ${command}`)

    beforeAll(async () => {
      await resetServer({ 'pjsip.conf': phones })
      await server.run('lampfield asterisk setup --yes')
    })

    test('finds Asterisk without /usr/sbin in PATH', async () => {
      expect(await fromCron('asterisk setup --dry-run')).toBe('No file needs a change.\nexit 0')
    })

    test('needs one run after the first UDP transport was added', async () => {
      await server.run(`echo '${transport('udp', '0.0.0.0:5062')}' >>/etc/asterisk/pjsip.conf`)
      await server.console('module reload res_pjsip.so')
      await server.run('lampfield asterisk setup --yes')

      expect(await runWithExitCode('lampfield asterisk status')).toMatch(/exit 0$/)
      await expectStatesReplicate()
    })

    test("leaves an Asterisk that refuses another program at the node's IP address", async () => {
      const body = '{"type":"refresh","eid":"02:00:00:00:00:77"}'
      const request = [
        'PUBLISH sip:lampfield@127.0.0.1 SIP/2.0',
        'Via: SIP/2.0/UDP 127.0.0.70;rport;branch=z9hG4bK1',
        'From: <sip:lampfield@127.0.0.70>;tag=1',
        'To: <sip:lampfield@127.0.0.1>',
        'Call-ID: 1',
        'CSeq: 1 PUBLISH',
        'Event: asterisk-devicestate',
        'Content-Type: application/json',
        `Content-Length: ${body.length}`,
        '',
        body,
      ].join('\r\n')
      await server.write(
        '/tmp/publish.cjs',
        `const socket = require('dgram').createSocket('udp4')
        socket.on('message', (data) => (console.log(String(data)), socket.close()))
        socket.bind(0, '127.0.0.70', () => socket.send(${JSON.stringify(request)}, 5062, '127.0.0.1'))`,
      )

      expect(await server.run('node /tmp/publish.cjs')).toMatch(/^SIP\/2.0 401/)
    })

    test('is not requested for a file that cannot be written but needs no change', async (t) => {
      // The plan would correct this port, which does not matter while the link works.
      const file = '/etc/lampfield/lampfield.conf'
      await server.run(`sed 's/:5062/:5063/' ${file} >/run/conf; mount --bind /run/conf ${file}`)
      t.onTestFinished(async () => void (await server.run(`umount ${file}`)))

      expect(await fromCron('asterisk setup --dry-run')).toContain('cannot be changed')
      expect(await fromCron('asterisk status')).toMatch(/exit 0$/)
    })

    test('is requested by check and status once a template has erased its lines, until --undo', async () => {
      await server.run(': >/etc/lampfield/lampfield.conf; systemctl restart')
      for (const command of ['check', 'status']) {
        await expect
          .poll(() => fromCron(command))
          .toMatch(/alarm: .*bridge of this node is off[^]*exit 1$/)
      }

      await server.run('lampfield asterisk setup --undo')
      for (const command of ['check', 'status']) {
        await expect.poll(() => fromCron(command)).toMatch(/exit 0$/)
      }
    })
  })

  fullTest(
    'repairs an Asterisk that a duplicate include and a port conflict have broken',
    async () => {
      await resetServer({})
      await server.run('lampfield asterisk setup --yes')
      await writeFiles({
        'pjsip.conf': `${transport('udp', '0.0.0.0:5070')}${phones}#include pjsip_l*.conf\n#include pjsip_lampfield.conf\n`,
      })
      await restartAsterisk()
      expect(await loadedObjects()).toEqual([])
      expect(await runWithExitCode('lampfield asterisk setup --yes')).toMatch(/exit 0$/)
      expect((await loadedObjects()).join()).toMatch(/100.*101.*0\.0\.0\.0:5070/)
      await expectStatesReplicate()
    },
  )

  fullTest(
    'does not write to a root-owned file through a symlink or include that the asterisk user controls',
    async () => {
      await resetServer({})
      const asAsterisk = (command: string): Promise<string> =>
        server.run(
          `cd /etc/asterisk; setpriv --reuid asterisk --regid asterisk --clear-groups sh -c '${command}'`,
        )
      const target = (): Promise<string> =>
        server.run('stat -c "%U %i" /opt/acl.conf; cat /opt/acl.conf')
      await server.write('/opt/acl.conf', '[strict]\ntype=acl\ndeny=127.0.0.64/26\n')
      const before = await target()
      await asAsterisk('ln -s /opt/acl.conf pjsip_lampfield.conf')
      await expectSetupRefuses(
        /pjsip_lampfield.conf cannot be changed: a symbolic link .* leads to \/opt\/acl.conf/,
      )
      await asAsterisk('rm pjsip_lampfield.conf; echo "#include /opt/acl.conf" >>pjsip.conf')
      await expectSetupRefuses(
        /\/opt\/acl.conf cannot be changed: .* add "permit=127.0.0.70" to \[strict\]/,
      )
      await asAsterisk(
        'sed -i /acl.conf/d pjsip.conf; for end in new old; do ln -s /opt/acl.conf .pjsip.conf.$end; done',
      )
      expect(
        await runWithExitCode('lampfield asterisk setup --yes && lampfield asterisk setup --undo'),
      ).toMatch(/exit 0$/)
      expect(await target()).toBe(before)

      await server.run(
        'cd /etc/asterisk; install -m 644 pjsip.conf /opt/; ln -sf /opt/pjsip.conf .',
      )
      expect(await runWithExitCode('lampfield asterisk setup --yes')).toMatch(/exit 0$/)
      expect(await server.run('readlink /etc/asterisk/pjsip.conf; cat /opt/pjsip.conf')).toMatch(
        /^\/opt[^]*include pjsip_lampfield.conf$/,
      )
    },
  )

  fullTest('works with a read-only pjsip.conf that already has the include', async (t) => {
    await resetServer({
      '../lampfield/lampfield.conf': '[asterisk]\nusername = node\npassword = secret\n',
    })
    const file = '/etc/asterisk/pjsip.conf'
    await server.run(`chown root: ${file}; chmod 644 ${file}; mount --bind ${file} ${file}`)
    t.onTestFinished(async () => void (await server.run(`umount ${file}`)))
    await expectSetupRefuses(
      /pjsip.conf cannot be changed: it is mounted as a single file.* add "#tryinclude pjsip_lampfield.conf"/,
    )
    await server.run(
      `echo '#include pjsip_lampfield.conf' >>${file}; mount -o remount,bind,ro ${file}`,
    )
    // The second round starts from a world-readable file, as release 0.4.1 left it.
    for (const before of ['true', 'chmod 644 /etc/asterisk/pjsip_lampfield.conf']) {
      expect(await runWithExitCode(`${before}; lampfield asterisk setup --yes`)).toMatch(/exit 0$/)
      expect(await server.run('stat -c "%U %a" /etc/asterisk/pjsip_lampfield.conf')).toBe(
        'asterisk 600',
      )
    }
    await expectStatesReplicate()
  })

  test('rolls back completely after Ctrl-C or a refusal by Asterisk', async () => {
    await resetServer({
      'sorcery.conf': '[acl]\nacl=config,firewall.conf,criteria=type=acl\n',
      'firewall.conf': '[strict]\ntype=acl\ndeny=127.0.0.64/26\n',
    })
    // Make pjsip.conf readable to Asterisk only through a POSIX ACL, which the rollback must
    // preserve.
    const user = await server.run(
      'cd /etc/asterisk; chown root: pjsip.conf; chmod 600 pjsip.conf; id -u asterisk',
    )
    const pathFromHost = `/proc/${server.pid}/root/etc/asterisk/pjsip.conf`
    execFileSync('setfacl', ['-m', `user:${user}:r`, pathFromHost])
    const attributes = (): string =>
      execFileSync('getfacl', ['-np', pathFromHost], { encoding: 'utf8' }) +
      statSync(pathFromHost).mtimeMs
    const snapshot = async (): Promise<string[]> => [
      await snapshotFiles(),
      await server.console('pjsip list endpoints'),
      attributes(),
    ]
    const before = await snapshot()
    const expectRestored = async (): Promise<void> => expect(await snapshot()).toEqual(before)

    const output = text(
      server.spawn([
        'setsid',
        '--wait',
        'sh',
        '-c',
        'echo $$ >/var/tmp/pid; exec lampfield asterisk setup --yes',
      ]).stdout!,
    )
    await until(async () => (await server.console('pjsip list endpoints')).includes('lampfield'))
    // Send SIGINT to the whole process group, as a terminal does on Ctrl-C.
    await server.run('kill -INT -$(cat /var/tmp/pid)')
    expect(await output).toMatch(/has restored all files.\nproblem: The setup was interrupted/)
    await expectRestored()

    expect(await runWithExitCode('lampfield asterisk setup --yes')).toMatch(
      /has restored all files[^]*127.0.0.70.* did not pass ACL[^]*firewall.conf.*permit=127.0.0.70[^]*exit 1$/,
    )
    await expectRestored()
  })
})
