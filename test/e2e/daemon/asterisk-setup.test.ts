import { mkdirSync, mkdtempSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { ScriptedAsterisk } from '../../support/bridge/scripted-asterisk.ts'
import { cli, startNode, type CliResult, type StartedNode } from '../../support/cli.ts'
import { freePort, makeDirectory } from '../../support/machine.ts'
import { freepbx } from '../../support/pbx/freepbx.ts'
import { until } from '../../support/wait.ts'

const sites = makeDirectory()

const modules =
  'res_sorcery_{config,memory,astdb} res_pjproject res_pjsip res_pjsip_{endpoint_identifier_ip,pubsub,outbound_publish,publish_asterisk}'

const pickupListing = `  '_**.' =>  1. Macro(user-callerid)
             2. Set(PICKUP_EXTEN=100)
             3. Pickup(101)
             4. Hangup()`

/**
 * Files of an Asterisk and a node, and programs that stand for `asterisk` and `systemctl`. The
 * second one waits until the test has done it.
 */
function makeSite(pjsipConf: string, asteriskPort = 5060, protocol = 'udp') {
  const directory = mkdtempSync(join(sites, 'site-'))
  const at = (name: string): string => join(directory, name)
  for (const name of ['bin', 'etc', 'data']) mkdirSync(at(name))
  const asterisk = `echo "  Configuration directory:     ${at('etc')}"
echo "Transport:  local                 ${protocol}      0      0  127.0.0.1:${asteriskPort}"
printf '%s.so  Module  0  Running  core\\n' ${modules}
[ "$2" != "dialplan show app-pickup" ] || echo "${pickupListing}"
[ ! -e ${at('etc/pjsip_lampfield.conf')} ] || echo " Endpoint:  lampfield"`
  writeFileSync(at('bin/asterisk'), `#!/bin/bash\n${asterisk}\n`, { mode: 0o755 })
  writeFileSync(
    at('bin/systemctl'),
    `#!/bin/sh\necho "$1" > ${at('asked')}\nwhile [ -s ${at('asked')} ]; do sleep 0.1; done\n`,
    {
      mode: 0o755,
    },
  )
  writeFileSync(at('asked'), '')
  writeFileSync(at('etc/pjsip.conf'), pjsipConf, { mode: 0o640, encoding: 'latin1' })
  writeFileSync(at('etc/pjsip_custom.conf'), '')
  writeFileSync(at('etc/lampfield.conf'), '')
  vi.stubEnv('PATH', `${at('bin')}:${process.env['PATH']}`)
  onTestFinished(() => void vi.unstubAllEnvs())
  const setup = (flags: readonly string[], input?: string): Promise<CliResult> =>
    cli(
      [
        'asterisk',
        'setup',
        '--config',
        at('etc/lampfield.conf'),
        '--data-dir',
        at('data'),
        ...flags,
      ],
      input,
    )
  const files = () =>
    Object.fromEntries(
      readdirSync(at('etc')).map((name) => [name, readFileSync(at(`etc/${name}`), 'latin1')]),
    )
  return { at, setup, files }
}

/** A site with the files of FreePBX, and these in place of some. */
function makeFreepbxSite(changed: Readonly<Record<string, string>>) {
  const site = makeSite('[local]\ntype=transport\n')
  const { 'pjsip.conf': _, ...files } = freepbx({ extensions: [100], grouped: [100] }).files
  for (const [name, content] of Object.entries({ ...files, ...changed })) {
    writeFileSync(site.at(`etc/${name}`), content)
  }
  return site
}

describe('asterisk setup with a scripted console', () => {
  test('is idempotent, and --undo restores all files', async () => {
    const sipPort = await freePort()
    const asterisk = new ScriptedAsterisk('02:00:00:00:00:01', sipPort)
    asterisk.own.set('PJSIP/100', 'INUSE')
    await asterisk.start()
    onTestFinished(() => asterisk.kill())
    // As an old editor on Windows saved it.
    const { at, setup, files } = makeSite('; Büro\r\n[local]\r\ntype=transport\r\n', asterisk.port)
    writeFileSync(
      at('etc/lampfield.conf'),
      `; Our PBX\n[asterisk]\nsip_listen = 127.0.0.1:${sipPort}\n\n[hints]\n`,
    )
    const before = files()

    let node: StartedNode | undefined
    onTestFinished(async () => void (await node?.stop()))
    /** Runs the setup, and does with the node what systemd is asked for. */
    const setUp = async (...flags: readonly string[]): Promise<CliResult> => {
      const result = setup(flags)
      for (const verb of flags.includes('--undo') ? ['stop', 'start'] : ['restart']) {
        await until(() => readFileSync(at('asked'), 'utf8') === `${verb}\n`)
        if (verb !== 'start') await node?.stop()
        if (verb !== 'stop') {
          node = await startNode(at('data'), ['--config', at('etc/lampfield.conf')])
        }
        writeFileSync(at('asked'), '')
      }
      return result
    }

    expect(await setUp('--yes')).toMatchObject({
      code: 0,
      out: expect.stringContaining('Asterisk is connected.'),
    })
    await until(
      async () => (await cli(['get', 'PJSIP/100', '--data-dir', at('data')])).out === 'INUSE\n',
    )
    const after = files()
    expect(after['pjsip.conf']).toBe(`${before['pjsip.conf']}#tryinclude pjsip_lampfield.conf\n`)
    expect(await setUp()).toMatchObject({ code: 0 })
    expect(files()).toEqual(after)

    expect(await setUp('--undo')).toMatchObject({ code: 0 })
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

  test('adds its include to pjsip_custom.conf on FreePBX', async () => {
    const { setup } = makeSite('#include pjsip_custom.conf\n[local]\ntype=transport\n')
    expect((await setup([], 'n\n')).out).toContain('pjsip_custom.conf: add "#tryinclude')
  })

  describe('with a custom extension on FreePBX', () => {
    const ours = '#tryinclude extensions_lampfield.conf\n'
    const included = '[from-internal-custom]\ninclude => door\n[door]\n'
    const later = ours + included
    const extension = (name: string, steps = 4): string =>
      `exten => ${name},1,NoOp()\n${' same => n(label),NoOp()\n'.repeat(steps - 1)}`
    const planFor = async (custom: string): Promise<string> =>
      (await makeFreepbxSite({ 'extensions_custom.conf': custom }).setup(['--dry-run'])).out

    test.each([
      ['has a caller ID', later + extension('**55/100')],
      ['has numbered steps', `${later}exten => **55,3,NoOp()\nexten => **55,n,NoOp()\n`],
      ['is a pattern', later + extension('_**-Nx')],
      ['is a pattern with sets', later + extension('_[*#][*0-9][5-7]!')],
      [
        'is for phones with their own context',
        `[lobby]\ninclude => from-internal-custom\ninclude => door\n[door]\n${extension('**55')}`,
      ],
      ['matches everything', later + extension('_.')],
      [
        'is included at certain times',
        `${later}include => day,9:00-17:00,*,*,*\n[day]\n${extension('**55')}`,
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
      ['is not included', `${later}include => door\n[menu]\n${extension('**55')}`],
      ['is hidden by the pickup of FreePBX', `[ext-local-custom]\n${extension('_.')}`],
      ['has three steps', later + extension('**55', 3)],
      ['has one digit', later + extension('**5')],
      ['has another code', later + extension('_*X.') + extension('_X.') + extension('**XX')],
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
    const { at, setup } = makeSite('#include pjsip_custom.conf\n', 5060, 'tcp')
    writeFileSync(at('etc/extensions.conf'), '#include extensions_additional.conf\n')
    expect(await setup(['--yes'])).toMatchObject({
      code: 1,
      err: expect.stringContaining('Settings > Asterisk SIP Settings'),
    })
  })
})
