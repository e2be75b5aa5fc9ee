import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { createNode } from 'lampfield'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { run as runCli } from '../../../src/app/cli/program.ts'
import { readMailboxes } from '../../../src/app/setup/asterisk/inspect/mailboxes.ts'
import { NodeConf } from '../../../src/app/setup/asterisk/inspect/node-conf.ts'
import { inspectAsterisk } from '../../../src/app/setup/asterisk/inspect/running-asterisk.ts'
import { markLine } from '../../../src/app/setup/asterisk/marks.ts'
import { ConfigEditor } from '../../../src/app/setup/asterisk/plan/config-editor.ts'
import { planSetup } from '../../../src/app/setup/asterisk/plan/plan.ts'
import { ScriptedAsterisk } from '../../support/bridge/scripted-asterisk.ts'
import { cli, startNode, type CliResult, type DaemonProcess } from '../../support/cli.ts'
import { atFullLevel } from '../../support/level.ts'
import { freePort, makeTempDirectory } from '../../support/machine.ts'
import { freepbx } from '../../support/pbx/freepbx.ts'
import { sipPublicationConfig } from '../../support/pbx/plain-asterisk.ts'
import { NodeWithApi } from '../../support/served-node.ts'
import { until } from '../../support/wait.ts'

const sitesDirectory = makeTempDirectory()

const modules =
  'res_sorcery_{config,memory,astdb} res_pjproject res_pjsip res_pjsip_{endpoint_identifier_ip,pubsub,outbound_publish,publish_asterisk} ' +
  'res_pjsip_{authenticator_digest,messaging} func_{cut,db,devstate,strings}'

const pickupListing = `  '_**.' =>  1. Macro(user-callerid)
             2. Set(PICKUP_EXTEN=100)
             3. Pickup(101)
             4. Hangup()`

/**
 * Creates configuration directories for Asterisk and Lampfield, with stub `asterisk` and
 * `systemctl` commands.
 *
 * The `systemctl` stub writes its verb to the file `asked`, and blocks until the test has emptied
 * that file. A file in `console/` adds its content to the output of the Asterisk console command of
 * the same name, and a script in `replies/` replaces that command.
 */
function makeSite(pjsipConf: string, asteriskPort = 5060, protocol = 'udp') {
  const directory = mkdtempSync(join(sitesDirectory, 'site-'))
  const pathTo = (name: string): string => join(directory, name)
  for (const name of ['bin', 'etc', 'data', 'console', 'replies']) mkdirSync(pathTo(name))
  const asterisk = `[ ! -e "${pathTo('replies')}/$2" ] || exec bash "${pathTo('replies')}/$2"
rows() {
echo "  Configuration directory:     ${pathTo('etc')}"
echo "Transport:  local                 ${protocol}      0      0  127.0.0.1:${asteriskPort}"
printf '%s.so  Module  0  Running  core\\n' ${modules}
[ "$2" != "dialplan show app-pickup" ] || echo "${pickupListing}"
[ ! -e "${pathTo('console')}/$2" ] || cat "${pathTo('console')}/$2"
[ ! -e ${pathTo('etc/pjsip_lampfield.conf')} ] || echo " Endpoint:  lampfield"
}
rows "$@"
count() { rows "$1" "$2" | grep -cE "$3"; }
case "$2" in
  'module show') echo "$(count "$@" ' Running') modules loaded" ;;
  'pjsip show transports') echo "Objects found: $(count "$@" '^Transport:')" ;;
  'pjsip list endpoints') echo "Objects found: $(count "$@" '^ Endpoint:')" ;;
  'pjsip show identifies') echo "Objects found: $(count "$@" '^ Identify:')" ;;
  'dialplan show'*) echo "-= 1 extension ($(count "$@" ' [0-9]+\\. ') priorities) in 1 context. =-" ;;
esac`
  writeFileSync(pathTo('bin/asterisk'), `#!/bin/bash\n${asterisk}\n`, { mode: 0o755 })
  writeFileSync(
    pathTo('bin/systemctl'),
    `#!/bin/sh\necho "$1" > ${pathTo('asked')}\nwhile [ -s ${pathTo('asked')} ]; do sleep 0.1; done\n`,
    {
      mode: 0o755,
    },
  )
  writeFileSync(pathTo('asked'), '')
  writeFileSync(pathTo('etc/pjsip.conf'), pjsipConf, { mode: 0o640, encoding: 'latin1' })
  writeFileSync(pathTo('etc/pjsip_custom.conf'), '')
  writeFileSync(pathTo('etc/lampfield.conf'), '')
  vi.stubEnv('PATH', `${pathTo('bin')}:${process.env['PATH']}`)
  onTestFinished(() => void vi.unstubAllEnvs())
  const setup = (flags: readonly string[], input?: string): Promise<CliResult> =>
    cli(
      [
        'asterisk',
        'setup',
        '--config',
        pathTo('etc/lampfield.conf'),
        '--data-dir',
        pathTo('data'),
        ...flags,
      ],
      input,
    )
  const files = () =>
    Object.fromEntries(
      readdirSync(pathTo('etc')).map((name) => [
        name,
        readFileSync(pathTo(`etc/${name}`), 'latin1'),
      ]),
    )
  return { pathTo, setup, files }
}

/** Creates a site with FreePBX's configuration files, with those in `changed` overridden. */
function makeFreepbxSite(changed: Readonly<Record<string, string>>) {
  const site = makeSite('[local]\ntype=transport\n')
  const { 'pjsip.conf': _, ...files } = freepbx({
    extensions: [100],
    ringGroupMembers: [100],
  }).files
  for (const [name, content] of Object.entries({ ...files, ...changed })) {
    writeFileSync(site.pathTo(`etc/${name}`), content)
  }
  return site
}

describe('asterisk setup with a scripted console', () => {
  test('is idempotent, and --undo restores all files', async () => {
    const sipPort = await freePort()
    const asterisk = new ScriptedAsterisk('02:00:00:00:00:01', sipPort)
    asterisk.ownStates.set('PJSIP/100', 'INUSE')
    await asterisk.start()
    onTestFinished(() => asterisk.kill())
    // Use Latin-1 and CRLF line endings, as an old Windows editor would.
    const { pathTo, setup, files } = makeSite(
      '; Büro\r\n[local]\r\ntype=transport\r\n',
      asterisk.port,
    )
    writeFileSync(
      pathTo('etc/lampfield.conf'),
      `; Our PBX\n[asterisk]\nsip_listen = 127.0.0.1:${sipPort}\n\n[hints]\n`,
    )
    const before = files()

    // Without another server, each run of the setup would wait 15 s for one.
    await using other = createNode({ mdns: false, listen: ['127.0.0.1:0'] })
    await other.start()
    const nodeFlags = ['--config', pathTo('etc/lampfield.conf'), '--peer', other.addresses()[0]!]

    let node: DaemonProcess | undefined
    onTestFinished(async () => void (await node?.stop()))
    /**
     * Runs the setup while playing systemd: stops and starts the daemon when the stub asks for it.
     */
    const runSetupWithSystemd = async (...flags: readonly string[]): Promise<CliResult> => {
      const result = setup(flags)
      for (const verb of flags.includes('--undo') ? ['stop', 'start'] : ['restart']) {
        await until(() => readFileSync(pathTo('asked'), 'utf8') === `${verb}\n`)
        if (verb !== 'start') await node?.stop()
        if (verb !== 'stop') node = await startNode(pathTo('data'), nodeFlags)
        writeFileSync(pathTo('asked'), '')
      }
      return result
    }

    expect(await runSetupWithSystemd('--yes')).toMatchObject({
      code: 0,
      out: expect.stringContaining('Asterisk is connected.'),
    })
    await until(
      async () => (await cli(['get', 'PJSIP/100', '--data-dir', pathTo('data')])).out === 'INUSE\n',
    )
    const after = files()
    expect(after['pjsip.conf']).toBe(`${before['pjsip.conf']}#tryinclude pjsip_lampfield.conf\n`)
    expect(await runSetupWithSystemd()).toMatchObject({ code: 0 })
    expect(files()).toEqual(after)

    expect(await runSetupWithSystemd('--undo')).toMatchObject({ code: 0 })
    expect(files()).toEqual(before)
  })

  test('changes nothing without confirmation', async () => {
    const { setup, files } = makeSite('[local]\ntype=transport\n')
    const before = files()
    for (const answer of ['n\n', '']) {
      expect(await setup([], answer)).toMatchObject({
        code: 1,
        out: expect.stringMatching(/pjsip\.conf: add "#tryinclude[^]*\[y\/n\] Nothing was changed/),
      })
      expect(files()).toEqual(before)
    }
  })

  test.each(['Vojtěch', 'Л1', 'Voilà'])('recognises the endpoint %s in a listing', async (name) => {
    const { pathTo, setup } = makeSite('')
    writeFileSync(pathTo('etc/pjsip.conf'), `${transport}[${name}]\ntype=endpoint\n`)
    writeFileSync(pathTo('console/pjsip list endpoints'), ` Endpoint:  ${name}\u001B[0m\n`)
    expect(await setup(['--dry-run'])).toMatchObject({ code: 0, err: '' })
  })

  test('says that --undo cannot check queue members while the node is down', async () => {
    const { pathTo, setup } = makeSite(transport)
    writeFileSync(
      pathTo('console/queue show'),
      'sales has 0 calls\n  PJSIP/200 (ringinuse enabled)\n',
    )
    expect((await setup(['--undo', '--dry-run'])).out).toContain(
      'could not check for queue members',
    )
  })

  test('adds its include to pjsip_custom.conf on FreePBX', async () => {
    const { setup } = makeSite('#include pjsip_custom.conf\n[local]\ntype=transport\n')
    expect((await setup([], 'n\n')).out).toContain('pjsip_custom.conf: add "#tryinclude')
  })

  describe('with a custom extension on FreePBX', () => {
    const lampfieldInclude = '#tryinclude extensions_lampfield.conf\n'
    const included = '[from-internal-custom]\ninclude => door\n[door]\n'
    const includedAfterOurs = lampfieldInclude + included
    const extension = (name: string, steps = 4): string =>
      `exten => ${name},1,NoOp()\n${' same => n(label),NoOp()\n'.repeat(steps - 1)}`
    const planFor = async (custom: string): Promise<string> =>
      (await makeFreepbxSite({ 'extensions_custom.conf': custom }).setup(['--dry-run'])).out

    test.each([
      ['has a caller ID', includedAfterOurs + extension('**55/100')],
      [
        'has numbered steps',
        `${includedAfterOurs}exten => **55,3,NoOp()\nexten => **55,n,NoOp()\n`,
      ],
      ['is a pattern', includedAfterOurs + extension('_**-Nx')],
      ['is a pattern with sets', includedAfterOurs + extension('_[*#][*0-9][5-7]!')],
      [
        'is for phones with their own context',
        `[lobby]\ninclude => from-internal-custom\ninclude => door\n[door]\n${extension('**55')}`,
      ],
      ['matches everything', includedAfterOurs + extension('_.')],
      [
        'is included at certain times',
        `${includedAfterOurs}include => day,9:00-17:00,*,*,*\n[day]\n${extension('**55')}`,
      ],
      [
        'is in a context that FreePBX includes',
        `[from-internal-additional-custom]\n${extension('**55')}`,
      ],
    ])('lists the members of ring groups if it %s', async (_, custom) => {
      expect(await planFor(custom)).toContain('list the members of ring groups')
    })

    test.each([
      ['is included before ours', included + extension('**55')],
      ['is not included', `${includedAfterOurs}include => door\n[menu]\n${extension('**55')}`],
      ['is hidden by the pickup of FreePBX', `[ext-local-custom]\n${extension('_.')}`],
      ['has three steps', includedAfterOurs + extension('**55', 3)],
      ['has one digit', includedAfterOurs + extension('**5')],
      [
        'has another code',
        includedAfterOurs + extension('_*X.') + extension('_X.') + extension('**XX'),
      ],
    ])('lists no members if it %s', async (_, custom) => {
      const plan = await planFor(custom)

      expect(plan).toContain('pickup and queue agents across servers')
      expect(plan).not.toContain('ring groups')
    })
  })

  test('points to the Admin menu of FreePBX if a module is disabled', async () => {
    const { setup } = makeFreepbxSite({
      'modules.conf': '[modules]\nautoload=yes\nnoload=res_pjsip_publish_asterisk.so\n',
    })
    expect((await setup(['--yes'])).err).toContain('Admin > Asterisk Modules')
  })

  test('points to the FreePBX GUI if there is no UDP transport', async () => {
    const { pathTo, setup } = makeSite('#include pjsip_custom.conf\n', 5060, 'tcp')
    writeFileSync(pathTo('etc/extensions.conf'), '#include extensions_additional.conf\n')
    expect(await setup(['--yes'])).toMatchObject({
      code: 1,
      err: expect.stringContaining('Settings > Asterisk SIP Settings'),
    })
  })
})

const transport = '[local]\ntype=transport\n'

/**
 * Runs a successful dry run on a site with the given files, and returns the site and the warnings.
 */
async function dryRunWith(files: Readonly<Record<string, string>>) {
  const site = makeSite(transport)
  for (const [name, content] of Object.entries(files)) writeFileSync(site.pathTo(name), content)

  const { code, out, err } = await site.setup(['--dry-run'])
  expect(code).toBe(0)
  // Warnings must go to stderr, because the package's postinst compares stdout with a fixed string.
  expect(out).not.toContain('warning')
  return { ...site, warnings: err }
}

const corosyncConfig = (...events: readonly string[]): string =>
  ['ping', 'cluster_discovery', ...events]
    .map((event) => `=== ==> Subscribing to Event Type: ${event}\n`)
    .join('')

describe('asterisk setup while res_corosync is loaded', () => {
  test.each(['device_state', 'mwi'])('warns if the module shares %s', async (event) => {
    const { warnings } = await dryRunWith({ 'console/corosync show config': corosyncConfig(event) })
    expect(warnings).toMatch(/^warning: .*"noload => res_corosync.so".*"Move each server".*step 1/)
  })

  test('does not warn if the module runs but shares no states', async () => {
    const { warnings } = await dryRunWith({
      'console/module show': 'res_corosync.so  Corosync  0  Running  extended\n',
      'console/corosync show config': corosyncConfig(),
    })
    expect(warnings).toBe('')
  })

  test('warns before it asks for confirmation, with the menu of FreePBX', async () => {
    const { pathTo, setup } = makeFreepbxSite({})
    writeFileSync(pathTo('console/corosync show config'), corosyncConfig('mwi'))
    expect((await setup([], 'n\n')).out).toMatch(
      /warning: .*res_corosync.*Admin > Asterisk Modules[^]*Continue\?/,
    )
  })
})

describe('status while res_corosync is loaded', () => {
  test('reports maintenance until the module is disabled', async () => {
    const sipPort = await freePort()
    const asterisk = new ScriptedAsterisk('02:00:00:00:00:01', sipPort)
    asterisk.ownStates.set('PJSIP/100', 'INUSE')
    await asterisk.start()
    onTestFinished(() => asterisk.kill())

    // Configure the bridge by hand, so that the administrator has never seen the setup's warning.
    const { pathTo } = makeSite(transport, asterisk.port)
    writeFileSync(
      pathTo('etc/lampfield.conf'),
      `[asterisk]\nmode = bridge\nsip_listen = ${sipPort}\nasterisk = 127.0.0.1:${asterisk.port}\n`,
    )
    writeFileSync(pathTo('console/corosync show config'), corosyncConfig('device_state'))
    const node = await startNode(pathTo('data'), ['--config', pathTo('etc/lampfield.conf')])
    onTestFinished(async () => void (await node.stop()))
    const status = async (): Promise<unknown> =>
      JSON.parse((await cli(['status', '--json', '--data-dir', pathTo('data')])).out)

    await expect.poll(status).toMatchObject({
      healthy: false,
      conditions: expect.arrayContaining([
        expect.objectContaining({ kind: 'corosync', severity: 'maintenance' }),
      ]),
    })
    const { out } = await cli(['check', '--data-dir', pathTo('data')])
    expect(out).toMatch(/^maintenance: .*res_corosync/m)

    writeFileSync(pathTo('console/corosync show config'), 'No such command\n')
    await expect.poll(status).toMatchObject({ healthy: true })
  })
})

describe('a listing from which a busy Asterisk drops rows', () => {
  const partialListing = `printf ' Endpoint:  %s\\n' {1..900}; echo 'Objects found: 1000'`

  test.for([
    ['in every attempt', partialListing],
    [
      'and then all rows',
      `[ -e "$0.seen" ] && echo ' Endpoint:  <Endpoint/CID>' && exit; touch "$0.seen"; ${partialListing}`,
    ],
    ['and everything else', 'true'],
  ] as const)('%s stops the setup before it changes a file', async ([, script]) => {
    const { pathTo, setup, files } = makeSite('[local]\ntype=transport\n')
    writeFileSync(pathTo('replies/pjsip list endpoints'), script)
    const before = files()

    const { code, err } = await setup([], 'n\n')
    expect(err).toContain('could not check "pjsip list endpoints"')
    expect(code).toBe(1)
    expect(files()).toEqual(before)
  })

  test('is a note of asterisk status, and no problem', async () => {
    const { pathTo, run } = await startConnectedSite()
    writeFileSync(pathTo('replies/dialplan show'), `echo "${pickupListing}"`)

    expect(await run('asterisk status')).toMatchObject(
      passWithNote('could not check "dialplan show"'),
    )
  })
})

/** Starts a node that is connected to a scripted Asterisk, and waits until it is healthy. */
async function startConnectedSite() {
  const sipPort = await freePort()
  const asterisk = new ScriptedAsterisk('02:00:00:00:00:01', sipPort)
  asterisk.ownStates.set('PJSIP/100', 'INUSE')
  await asterisk.start()
  onTestFinished(() => asterisk.kill())

  const { pathTo } = makeSite(transport, asterisk.port)
  writeFileSync(
    pathTo('etc/lampfield.conf'),
    `[asterisk]\nmode = bridge\nsip_listen = ${sipPort}\nasterisk = 127.0.0.1:${asterisk.port}\n`,
  )
  const node = await startNode(pathTo('data'), ['--config', pathTo('etc/lampfield.conf')])
  onTestFinished(async () => void (await node.stop()))

  const run = (command: string): Promise<CliResult> =>
    cli([...command.split(' '), '--data-dir', pathTo('data')])
  await expect.poll(() => run('status')).toMatchObject({ code: 0 })
  return { asterisk, pathTo, run }
}

const passWithNote = (note: string) => ({ code: 0, out: expect.stringContaining(`note: ${note}`) })

describe('an inspection that cannot run', () => {
  test.for([
    ['is slow', 'exec sleep 60', 'could not check "'],
    ['refuses', 'exit 1', 'could not check the configuration of Asterisk'],
  ] as const)('is a note of each command if the console %s', async ([, script, note]) => {
    const { pathTo, run } = await startConnectedSite()
    writeFileSync(pathTo('bin/asterisk'), `#!/bin/sh\n${script}\n`)

    const results = await Promise.all(['asterisk status', 'status', 'check'].map(run))
    for (const result of results) expect(result).toMatchObject(passWithNote(note))
  })

  test('is a single note if Asterisk has just stopped, and does not ask root for root', async () => {
    const { pathTo, run } = await startConnectedSite()
    const refusal =
      'Unable to connect to remote asterisk (does /var/run/asterisk/asterisk.ctl exist?)'
    writeFileSync(pathTo('bin/asterisk'), `#!/bin/sh\necho '${refusal}' >&2; exit 1\n`)
    const reason = process.getuid?.() === 0 ? refusal : 'run this command as root'

    for (const { out } of await Promise.all(['asterisk status', 'status', 'check'].map(run))) {
      expect(out.match(/could not check.*/g)).toEqual([
        `could not check the configuration of Asterisk: ${reason}`,
      ])
    }
  })
})

describe('asterisk status while Asterisk is down', () => {
  test('advises running it as root only to other users', async () => {
    const { asterisk, run } = await startConnectedSite()
    const output = async (): Promise<string> => (await run('asterisk status')).out
    asterisk.kill()

    await expect.poll(output).toContain('Start Asterisk')
    expect((await output()).includes('"lampfield asterisk status"')).toBe(process.getuid?.() !== 0)
  })
})

describe('a node without a bridge', () => {
  test('fails check and status only if Asterisk has an endpoint that no node serves', async () => {
    const { pathTo } = makeSite('#tryinclude pjsip_lampfield.conf\n')
    await using served = await NodeWithApi.start('second')
    const env = { LAMPFIELD_CONFIG: pathTo('etc/lampfield.conf') }
    const program: typeof runCli = (args, terminal) => runCli(args, { ...terminal, env })
    const exitCodes = (): Promise<number[]> =>
      Promise.all(
        ['check', 'status'].map(
          async (command) =>
            (await cli([command, '--data-dir', served.directory], '', { program })).code,
        ),
      )
    const publishTo = (address: string): void =>
      writeFileSync(
        pathTo('etc/pjsip_lampfield.conf'),
        `[lampfield-devicestate]\nserver_uri=sip:lampfield@${address}\n`,
      )
    await expect.poll(exitCodes).toEqual([0, 0])

    publishTo('node.invalid:5070')
    expect(await exitCodes(), 'a node on another machine').toEqual([0, 0])

    const socket = createSocket('udp4').unref()
    await once(socket.bind(0, '127.0.0.1'), 'listening')
    publishTo(`127.0.0.1:${socket.address().port}`)
    expect(await exitCodes(), 'another node on this machine').toEqual([0, 0])

    await once(socket.close(), 'close')
    expect(await exitCodes(), 'no node').toEqual([1, 1])

    const configureBridgeOf = (directory: string): void =>
      writeFileSync(
        env.LAMPFIELD_CONFIG,
        `[general]\ndata_dir = ${directory}\n[asterisk]\nmode = bridge\n`,
      )
    configureBridgeOf(pathTo('data'))
    expect(await exitCodes(), 'a stopped node with another data directory').toEqual([0, 0])

    configureBridgeOf(served.directory)
    expect(await exitCodes(), 'this node, before its restart').toEqual([1, 1])

    writeFileSync(pathTo('bin/asterisk'), '#!/bin/sh\nexit 1\n')
    expect(await exitCodes(), 'no access to the console').toEqual([0, 0])
  })
})

describe('asterisk setup while XMPP distributes events', () => {
  const running = 'res_xmpp.so  Asterisk XMPP Interface  0  Running  core\n'

  test.each([
    '[pbx]\ndistribute_events=yes\n',
    '[pbx]\r\n Distribute_Events => TRUE ; BLF\r\n',
    '[base](!)\ndistribute_events=yes\n[pbx](base)\n',
  ])('names the line in %j', async (conf) => {
    const { pathTo, warnings } = await dryRunWith({
      'console/module show': running,
      'etc/xmpp.conf': conf,
    })
    expect(warnings).toContain(
      `"distribute_events = no" at ${pathTo('etc/xmpp.conf')}:2, and restart`,
    )
  })

  test.each([
    ['the option is off', running, '[pbx]\ndistribute_events=no\n'],
    ['the option is a comment', running, '[pbx]\n;distribute_events=yes\n'],
    [
      'the module does not run',
      running.replace('Running', 'Not Running'),
      '[pbx]\ndistribute_events=yes\n',
    ],
  ])('does not warn if %s', async (_, listing, conf) => {
    const { warnings } = await dryRunWith({ 'console/module show': listing, 'etc/xmpp.conf': conf })
    expect(warnings).toBe('')
  })
})

describe('asterisk setup while SIP publication is configured', () => {
  const outboundSection = (name: string, event: string, lines = ''): string =>
    `[${name}]\ntype=outbound-publish\nevent=${event}\n${lines}\n`
  const inboundSection = (name: string, lines: string): string =>
    `[${name}]\ntype=asterisk-publication\n${lines}\n`
  const allOutboundSections =
    outboundSection('devices', 'asterisk-devicestate') +
    outboundSection('mailboxes', 'asterisk-mwi')
  const inboundDevicesSection = (name: string, filter: string): string =>
    inboundSection(name, `mailbox_state=yes\ndevice_state=yes\ndevice_state_filter=${filter}`)

  const dryRun = (sections: string, files = {}) =>
    dryRunWith({ 'etc/pjsip.conf': transport + sections, ...files })
  const settingsIn = (warnings: string): string[] => warnings.match(/(?<=^ {2})\w+ = .*/gm) ?? []

  test('names the sections, and suggests no settings if they have no filters', async () => {
    const { pathTo, warnings } = await dryRun('#include old.conf\n', {
      'etc/old.conf': sipPublicationConfig('192.0.2.2'),
    })

    expect(warnings).toContain(`[other] at ${pathTo('etc/old.conf')}:21, [other-states] at`)
    expect(warnings).toMatch(/^warning: .*"Move each server".*step 1\)\.\n$/)
  })

  test('ignores its own sections, and publications to a presence server', async () => {
    const { warnings } = await dryRun(outboundSection('kamailio', 'presence'))
    expect(warnings).toBe('')
  })

  test('translates each filter into the setting for the same direction', async () => {
    const { warnings } = await dryRun(
      outboundSection('devices', 'asterisk-devicestate', '@device_state_filter=^PJSIP/1') +
        outboundSection('mailboxes', 'asterisk-mwi', '@mailbox_state_filter=^1') +
        inboundDevicesSection('pbx2', '^PJSIP/2') +
        'mailbox_state_filter=^2\n',
    )

    expect(settingsIn(warnings)).toEqual([
      'devices_in = ^PJSIP/1',
      'devices_out = ^PJSIP/2',
      'mailboxes_in = ^1',
      'mailboxes_out = ^2',
    ])
    expect(warnings).not.toContain('different filters')
  })

  test('plans none of the filters that it suggests', async () => {
    const { setup } = makeSite(transport + outboundSection('proxy', 'asterisk-devicestate'))
    const { out, err } = await setup(['--dry-run'])

    expect(settingsIn(err)).toContain('devices_out = ^$')
    expect(out).toContain('"mode = bridge"')
    expect(out).not.toMatch(/(devices|mailboxes)_(in|out)/)
  })

  test('keeps the lines that the setup of 4.0 wrote', async () => {
    const { pathTo } = makeSite(transport)
    const lines = ['mode = bridge', 'devices_out = ^PJSIP/', 'mailboxes_in = ^$', 'follow = dnd']
    const config = pathTo('etc/lampfield.conf')
    writeFileSync(config, ['[asterisk]', ...lines.map(markLine), ''].join('\n'))

    const nodeConf = new NodeConf({ config, dataDir: pathTo('data') }, {})
    const { draft } = await planSetup(await inspectAsterisk(), nodeConf, {
      boundAddress: undefined,
    })
    expect(draft.readText(config)?.split('\n')).toEqual(expect.arrayContaining(lines.map(markLine)))
  })

  test('blocks mailboxes if only devices were shared', async () => {
    const sections =
      outboundSection('devices', 'asterisk-devicestate') +
      inboundSection('pbx2', 'device_state=yes')
    const { warnings } = await dryRun(sections)
    expect(settingsIn(warnings)).toEqual(['mailboxes_in = ^$', 'mailboxes_out = ^$'])
  })

  test('blocks nothing if a database may have more sections', async () => {
    const { warnings } = await dryRun(inboundDevicesSection('pbx2', '^PJSIP/'), {
      'etc/sorcery.conf': `[res_pjsip_outbound_publish]
outbound-publish=config,pjsip.conf,criteria=type=outbound-publish
outbound-publish=realtime,ps_outbound_publishes\n`,
    })
    expect(settingsIn(warnings)).toEqual(['devices_out = ^PJSIP/'])
  })

  test.each([
    ['^PJSIP/2', '^PJSIP/2', ['devices_out = ^PJSIP/2'], false],
    ['^PJSIP/2', '^PJSIP/3', ['devices_out = ^PJSIP/2|^PJSIP/3'], true],
    ['^PJSIP/2', '', [], true],
  ])('merges the filters %j and %j of two peers', async (first, second, settings, differ) => {
    const { warnings } = await dryRun(
      allOutboundSections +
        inboundDevicesSection('pbx2', first) +
        inboundDevicesSection('pbx3', second),
    )

    expect(settingsIn(warnings)).toEqual(settings)
    expect(warnings.includes('Review devices_out:')).toBe(differ)
  })

  test.each([
    ['^PJSIP/[[:digit:]]+$ ; phones', 'pjsip/100', 'PJSIP/trunk'],
    ['^Local/1\\;2', 'Local/1;2', 'Local/1;1'],
    ['^Custom:door #1', 'Custom:door #1', 'Custom:door #2'],
    ['^Custom:Büro', 'Custom:Büro', 'Custom:Buro'],
  ])('prints %s so that the node reads the same filter', async (filter, passes, fails) => {
    const { pathTo, warnings } = await dryRun(
      allOutboundSections + inboundDevicesSection('pbx2', filter),
    )
    const config = pathTo('etc/lampfield.conf')
    writeFileSync(config, `[asterisk]\n${settingsIn(warnings).join('\n')}\n`)

    const { devicesOut } = new NodeConf({ config }, {}).settings
    expect([devicesOut?.test(passes), devicesOut?.test(fails)]).toEqual([true, false])
  })
})

describe('the mailboxes with which the setup looks for a spare', () => {
  const usersListing = `Context    Mbox  User                      Zone       NewMsg
default    300   Front Desk 2                              0
a-long-context 123456                           eastern        12
2 voicemail users configured.`
  const listed = ['300@default', '123456@a-long-context']

  test.for([
    ['voicemail.conf', '[default]\n100 => 0000,Ann\n', ['100@default']],
    ['voicemail.conf', '#exec /usr/bin/print-mailboxes\n', listed],
    ['users.conf', '[300]\nhasvoicemail = yes\n', listed],
    ['extconfig.conf', '[settings]\nvoicemail.conf => odbc,pbx\n', listed],
    ['extconfig.conf', '[settings]\nvoicemail => odbc,pbx\n', ['400@sales']],
  ] as const)('are found if %s has %j', async ([file, content, mailboxes]) => {
    const { pathTo } = makeSite(transport)
    const reply = (command: string, text: string): void =>
      writeFileSync(pathTo(`replies/${command}`), `cat <<END\n${text}\nEND\n`)
    writeFileSync(pathTo(`etc/${file}`), content)
    reply('voicemail show users', usersListing)
    reply('voicemail show users for sales', '=== Mailbox ...\n=== ==> mailbox: 400\n')

    const { pbx } = new ConfigEditor(await inspectAsterisk())
    expect(await readMailboxes(pbx, async () => ['default', 'sales'])).toEqual(mailboxes)
  })
})

describe('the note on MWI lamps that flicker', () => {
  test.each([
    ['16.28.0~dfsg-0+deb11u4', false],
    ['17.0.0', true],
    ...atFullLevel<[string, boolean]>(
      ['13.38.3', false],
      ['certified/16.8-cert14', false],
      ['certified-20.7-cert2', true],
      ['GIT-master-13c1a7b', true],
    ),
  ])('for Asterisk %s is printed: %s', async (version, isPrinted) => {
    const { warnings } = await dryRunWith({
      'console/core show settings': `  Version:                     ${version}\n`,
      'etc/voicemail.conf': '[general]\npollmailboxes=yes\n',
      // Keep the search for a server with the same mailboxes off this machine's network.
      'etc/lampfield.conf': '[general]\nmdns = no\nlisten = 127.0.0.1:0\n',
    })

    expect(warnings).toContain('Asterisk polls its mailboxes')
    expect(warnings.includes('flickers')).toBe(isPrinted)
  })
})

describe('the SIP password', () => {
  test.each([
    ['13.30.0', true],
    ['13.31.0', false],
    ['15.7.4', true],
    ['16.2.1~dfsg-2ubuntu1', true],
    ['certified/16.8-cert14', false],
    ['17.1.0', true],
    ['18.0.0', false],
    ['GIT-16-13c1a7b', true],
    ['GIT-master-13c1a7b', false],
  ])('for Asterisk %s replaces the check of the port: %s', async (version, isGenerated) => {
    const { pathTo, setup } = makeSite(transport)
    writeFileSync(pathTo('console/core show settings'), `  Version:    ${version}\n`)

    const { code, out } = await setup(['--dry-run'])
    expect(code).toBe(0)
    expect(out.includes('asterisk.password (new)')).toBe(isGenerated)
  })

  test.for([
    ['is missing', {}, true],
    ['has other rules', { 'freepbx_chown.conf': '[custom]\nfile = /a,0600,root,root\n' }, true],
    ['has the rule', { 'freepbx_chown.conf': '[custom]\nfile = SECRET,0600,root,root\n' }, false],
  ] as const)('is kept private on FreePBX if freepbx_chown.conf %s', async ([, files, isAdded]) => {
    const { pathTo, setup } = makeFreepbxSite({
      'lampfield.conf': '[asterisk]\nfollow = forwarding\n',
    })
    for (const [name, content] of Object.entries<string>(files)) {
      writeFileSync(
        pathTo(`etc/${name}`),
        content.replace('SECRET', pathTo('etc/pjsip_lampfield.conf')),
      )
    }

    const { code, out } = await setup(['--dry-run'])
    expect(code).toBe(0)
    expect(out.includes('freepbx_chown.conf')).toBe(isAdded)
  })
})
