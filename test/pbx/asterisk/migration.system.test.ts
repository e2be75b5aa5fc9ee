/** Follows the manual's migration guide for SIP publication, XMPP and res_corosync. */
import { beforeAll, describe, expect, test } from 'vitest'
import { bundleRevision } from '../../support/bundle.ts'
import { hasPrerequisites } from '../../support/machine.ts'
import { corosyncRequirement, hasCorosync, startCorosync } from '../../support/pbx/corosync.ts'
import { fileLifetime } from '../../support/pbx/lifetime.ts'
import {
  notifyMailboxCommand,
  plainAsterisk,
  sipPublicationConfig,
} from '../../support/pbx/plain-asterisk.ts'
import { startPbxServers, type PbxServer } from '../../support/pbx/server.ts'
import { lastRelease, revisions } from '../../support/releases.ts'
import { toTuple } from '../../support/tuple.ts'

const template = {
  ...plainAsterisk,
  files: {
    ...plainAsterisk.files,
    'pjsip.conf': `${plainAsterisk.files['pjsip.conf']}#tryinclude old.conf\n`,
  },
}

const canRun = hasPrerequisites('root', 'ip', 'mmdebstrap')

async function restartAsterisk(server: PbxServer): Promise<void> {
  await server.killAsterisk()
  await server.startAsterisk()
}

async function restartWith(server: PbxServer, sections: string): Promise<void> {
  await server.write('/etc/asterisk/old.conf', sections)
  await restartAsterisk(server)
}

const dryRun = (server: PbxServer): Promise<string> =>
  server.run('lampfield asterisk setup --dry-run 2>&1')

const setUp = (server: PbxServer): Promise<string> => server.run('lampfield asterisk setup --yes')

describe.runIf(canRun)('two servers with SIP publication', () => {
  const lifetime = fileLifetime()
  let writer: PbxServer
  let reader: PbxServer

  const expectShared = async (state: string): Promise<void> => {
    await writer.console(`devstate change Custom:lamp ${state}`)
    await expect.poll(() => reader.device('Custom:lamp')).toBe(state)
  }

  /**
   * Restarts both servers with SIP publication. The writer starts last, because Asterisk stops
   * publishing for good after one refused attempt.
   */
  const usePublication = async (sectionsFor = sipPublicationConfig): Promise<void> => {
    await restartWith(reader, sectionsFor('10.77.0.1'))
    await restartWith(writer, sectionsFor('10.77.0.2'))
  }

  beforeAll(async () => {
    ;[writer, reader] = toTuple(2, await startPbxServers(lifetime, [template, template]))
    await usePublication()
  })

  test('migrate to Lampfield and back without a stuck lamp', async () => {
    await expectShared('BUSY')
    expect(await dryRun(writer)).toMatch(
      /The plan[^]*warning: .*SIP publication: \[other\] at \/etc\/asterisk\/old.conf:21/,
    )

    // As in the guide, start the reader's daemon before its Asterisk has been migrated.
    await reader.run('systemctl start')
    await restartWith(writer, '')
    const first = await setUp(writer)
    expect(first).toContain('Lampfield runs on pbx2, but reports no connected Asterisk')
    expect(first).not.toMatch(/Hints are shared|warning/)

    await restartWith(reader, '')
    expect(await setUp(reader)).toContain('Hints are shared with pbx1.')
    await expectShared('NOT_INUSE')
    await expectShared('BUSY')

    for (const server of [writer, reader]) await server.run('lampfield asterisk setup --undo')
    await usePublication()
    await expectShared('RINGING')
  })

  test('keep their filters with the lines that the dry run prints', async () => {
    // Configure different filters for sending and receiving, and accept no mailbox states.
    await usePublication((other) =>
      sipPublicationConfig(other)
        .replace('event = asterisk-devicestate\n', '$&@device_state_filter = lamp|sent|\\; #\n')
        .replace('mailbox_state = yes\n', 'device_state_filter = ^custom:(lamp|accepted)\n'),
    )
    const expectFiltered = async (state: string, messages: number): Promise<void> => {
      await writer.run(notifyMailboxCommand(messages, 0))
      await expect.poll(() => writer.device('MWI:100@default')).toBe('INUSE')
      for (const name of ['night', 'sent', 'accepted']) {
        await writer.console(`devstate change Custom:${name} ${state}`)
      }
      // This unfiltered change is sent last. Once it arrives, the filtered ones would have too.
      await expectShared(state)
      for (const name of ['Custom:night', 'Custom:sent', 'Custom:accepted']) {
        expect(await reader.device(name), name).toBe('UNKNOWN')
      }
      expect(await reader.device('MWI:100@default')).not.toBe('INUSE')
    }
    await expectFiltered('INUSE', 1)

    for (const server of [writer, reader]) {
      const lines = (await dryRun(server)).match(/(?<=^ {2})\w+ = .*/gm) ?? []
      await server.write('/etc/lampfield/lampfield.conf', `[asterisk]\n${lines.join('\n')}\n`)
      await restartWith(server, '')
      await setUp(server)
    }
    await expectFiltered('BUSY', 2)

    // The cluster must contain exactly what passed the old sending filter, regardless of the
    // receiving filter.
    await expect.poll(() => reader.run('lampfield get Custom:sent')).toBe('BUSY')
    expect(await reader.run('lampfield get Custom:accepted || true')).not.toContain('BUSY')

    expect(await writer.run('lampfield explain Custom:night')).toMatch(
      /\n.*"devices_in = lamp\|sent/,
    )
    expect(await reader.run('lampfield explain 100@default')).toContain('"mailboxes_out = ^$"')

    // The filters also outlast a downgrade, after which the earlier release may ask for its setup.
    const earlierProgram = await bundleRevision(revisions[lastRelease])
    expect(await writer.run(`node ${earlierProgram} asterisk setup --dry-run`)).toBe(
      'No file needs a change.',
    )
  })
})

test.runIf(canRun)('servers that publish one way to a monitor share their lamps', async (t) => {
  const toMonitor = `[monitor]
type = outbound-publish
server_uri = sip:monitor@127.0.0.1:5999
event = asterisk-devicestate
`
  const publisher = { ...template, files: { ...template.files, 'old.conf': toMonitor } }
  const [first, second] = toTuple(2, await startPbxServers(t, [publisher, publisher]))
  const outputs = await Promise.all([setUp(first), setUp(second)])
  expect(outputs[0]).toContain('Keep those that serve a proxy or a monitor.')

  await first.console('devstate change Custom:door INUSE')
  await first.run(notifyMailboxCommand(1, 0))
  await expect.poll(() => second.device('Custom:door')).toBe('INUSE')
  await expect.poll(() => second.device('MWI:100@default')).toBe('INUSE')
})

describe.runIf(canRun)('a server with XMPP', () => {
  test('can be set up, with a warning, while XMPP distributes events', async (t) => {
    const xmppConf = (value: string): string => `[general]
[pbx]
type = client
serverhost = 127.0.0.1
username = pbx@localhost
secret = secret
distribute_events = ${value}
`
    const files = { ...plainAsterisk.files, 'xmpp.conf': xmppConf('yes') }
    const [server] = toTuple(1, await startPbxServers(t, [{ ...plainAsterisk, files }]))
    const hasModule = (await server.console('module show like res_xmpp')).includes('res_xmpp.so')
    t.skip(!hasModule && 'ASTERISK_ROOT' in process.env, 'this Asterisk was built without res_xmpp')

    const warning = /warning: .*"distribute_events = no" at \/etc\/asterisk\/xmpp.conf:7/
    expect(await dryRun(server)).toMatch(warning)
    const output = await setUp(server)
    expect(output).toMatch(warning)
    expect(output).toContain('Asterisk is connected.')

    await server.write('/etc/asterisk/xmpp.conf', xmppConf('no'))
    await restartAsterisk(server)
    expect(await dryRun(server)).not.toContain('warning')
  })
})

describe.runIf(canRun)('servers with res_corosync', () => {
  test('migrate to Lampfield and back, with a warning while both run', async (t) => {
    t.skip(!hasCorosync(), corosyncRequirement)
    const servers = await startPbxServers(t, [plainAsterisk, plainAsterisk])
    const [writer, reader] = toTuple(2, servers)
    const expectShared = async (state: string, messages: number): Promise<void> => {
      await writer.console(`devstate change Custom:lamp ${state}`)
      await writer.run(notifyMailboxCommand(messages, 0))
      await expect.poll(() => reader.device('Custom:lamp')).toBe(state)
      await expect
        .poll(() => reader.device('MWI:100@default'))
        .toBe(messages > 0 ? 'INUSE' : 'NOT_INUSE')
    }
    const status = (server: PbxServer): Promise<string> =>
      server.run('lampfield status; echo "exit $?"')

    await startCorosync(servers)
    await expectShared('BUSY', 1)

    // Simulate an administrator who overlooks the warning and runs both res_corosync and Lampfield.
    const warning = /warning: .*"noload => res_corosync.so"/
    expect(await dryRun(writer)).toMatch(warning)
    expect(await setUp(writer)).toMatch(warning)
    expect(await status(writer)).toMatch(/maintenance: .*res_corosync[^]*exit 1$/)

    for (const server of servers) {
      await server.run(
        "sed -i '/^\\[modules\\]/a noload => res_corosync.so' /etc/asterisk/modules.conf",
      )
      await restartAsterisk(server)
      expect(await setUp(server)).not.toContain('warning')
    }
    await expect.poll(() => status(writer)).toMatch(/exit 0$/)
    await expectShared('NOT_INUSE', 0)
    await expectShared('BUSY', 2)

    for (const server of servers) {
      await server.run('lampfield asterisk setup --undo')
      await server.run("sed -i '/^noload => res_corosync.so/d' /etc/asterisk/modules.conf")
      await restartAsterisk(server)
    }
    await expectShared('RINGING', 0)
  })

  test('get no warning if the module runs without sharing states', async (t) => {
    t.skip(!hasCorosync(), corosyncRequirement)
    const [server] = toTuple(1, await startPbxServers(t, [plainAsterisk]))
    await startCorosync([server])
    await server.write('/etc/asterisk/res_corosync.conf', '[general]\n')
    await restartAsterisk(server)

    expect(await server.console('module show like res_corosync')).toMatch(/\d +Running/)
    expect(await dryRun(server)).not.toContain('warning')
  })
})
