/**
 * Checks that a state which Asterisk merely reports again, for example at boot or on a mailbox
 * poll, is not replicated as a new change. Set `BOOTS=20` to run the boot test with more reboots.
 */
import { beforeAll, describe, expect, test } from 'vitest'
import { hasPrerequisites } from '../../support/machine.ts'
import { toTuple } from '../../support/tuple.ts'
import { sleep, until } from '../../support/wait.ts'
import { fileLifetime } from '../../support/pbx/lifetime.ts'
import { notifyMailboxCommand, plainAsterisk } from '../../support/pbx/plain-asterisk.ts'
import { startPbxServers, type PbxTemplate, type PbxServer } from '../../support/pbx/server.ts'

const bootCount = Number(process.env['BOOTS'] ?? 2)

const phones = Array.from({ length: 200 }, (_, index) => 100 + index)
  .map(
    (number) =>
      `[${number}]\ntype = endpoint\naors = ${number}\n[${number}]\ntype = aor\nmax_contacts = 1\n`,
  )
  .join('')

/** An office with 200 phones, plus one phone that subscribes to a mailbox which Asterisk polls. */
const officeTemplate: PbxTemplate = {
  ...plainAsterisk,
  files: {
    ...plainAsterisk.files,
    'pjsip.conf': `${plainAsterisk.files['pjsip.conf']}${phones}[desk]\ntype = endpoint\nmailboxes = 100@default\n`,
    'voicemail.conf': '[general]\npollmailboxes = yes\npollfreq = 1\n[default]\n100 => 1234,Ann\n',
    'modules.conf':
      '[modules]\nautoload = yes\nnoload = chan_sip.so\nnoload = app_voicemail_odbc.so\nnoload = app_voicemail_imap.so\n',
  },
}

describe.runIf(hasPrerequisites('root', 'ip', 'mmdebstrap'))(
  'two servers with 200 phones each',
  () => {
    const lifetime = fileLifetime()
    let a: PbxServer
    let b: PbxServer

    const untilBothShow = (device: string, state: string): Promise<void> =>
      until(async () => (await a.device(device)) === state && (await b.device(device)) === state)

    /** Waits until the first server has received everything that the second has reported so far. */
    const untilReplicated = async (): Promise<void> => {
      for (const state of ['INUSE', 'NOT_INUSE']) {
        await b.console(`devstate change Custom:last ${state}`)
        await untilBothShow('Custom:last', state)
      }
    }

    beforeAll(async () => {
      ;[a, b] = toTuple(2, await startPbxServers(lifetime, [officeTemplate, officeTemplate]))
      for (const server of [a, b]) {
        await server.write('/etc/lampfield/lampfield.conf', '[reducers]\nlatest = Custom:night\n')
        await server.run('lampfield asterisk setup --yes')
        expect(await server.run('cat /etc/lampfield/lampfield.conf')).toContain(
          'mailbox_storage = separate',
        )
      }
      const changes = await a.manager.watch('Custom:last')
      await untilReplicated()
      // Make sure that state change events arrive. Without res_manager_devicestate.so there would
      // be none, and the assertions that nothing changed could never fail.
      await until(() => changes().includes('NOT_INUSE'))
    })

    test(
      'invariant 11: the night mode in the database of a server does not return when it boots',
      { timeout: bootCount * 120_000 },
      async () => {
        await b.console('devstate change Custom:night INUSE')
        await untilBothShow('Custom:night', 'INUSE')
        await a.console('devstate change Custom:night NOT_INUSE')
        await untilBothShow('Custom:night', 'NOT_INUSE')
        const changes = await a.manager.watch('Custom:night', 'NOT_INUSE')
        // Wait before killing Asterisk, because it saves its database only once a second.
        await sleep(2000)
        for (let boot = 0; boot < bootCount; boot++) {
          await b.run('systemctl stop lampfield')
          await b.killAsterisk()
          // Vary the boot order, because either Asterisk or the daemon can be ready first.
          if (boot % 4 === 1) await b.startAsterisk()
          await b.run('systemctl start lampfield')
          if (boot % 4 !== 1) {
            await until(async () =>
              (await b.run('lampfield asterisk status || true')).includes('does not answer'),
            )
            await b.startAsterisk()
          }
          expect(await b.console('database get CustomDevstate night')).toContain('Value: INUSE')
          await untilReplicated()
          expect(changes(), `boot ${boot + 1}`).toEqual([])
          await untilBothShow('Custom:night', 'NOT_INUSE')
        }
      },
    )

    test('night mode that is set while the node is down replicates when it starts', async () => {
      await a.run('lampfield set Custom:night BUSY')
      await untilBothShow('Custom:night', 'BUSY')
      await untilReplicated()
      await b.run('systemctl stop lampfield')
      await b.console('devstate change Custom:night RINGING')
      await b.run('systemctl start lampfield')
      await untilBothShow('Custom:night', 'RINGING')
    })

    test('calls that happened while the node was down are not replayed', async () => {
      await b.run('systemctl stop lampfield')
      await until(async () => (await a.device('Custom:last')) === 'UNKNOWN')
      for (let call = 0; call < 100; call++) {
        for (const state of ['RINGING', 'INUSE', 'NOT_INUSE']) {
          await b.console(`devstate change Custom:phone ${state}`)
        }
      }
      const changes = await a.manager.watch('Custom:phone')
      await b.run('systemctl start lampfield')
      await untilReplicated()
      expect(changes()).toEqual(['NOT_INUSE'])
    })

    test('invariant 11: polling an empty spool does not clear the MWI lamp of another server', async () => {
      // Asterisk 16 reports nothing when it polls a mailbox. On that version, send the counts as an
      // external voicemail server would, to imitate later versions.
      const is16 = (await b.console('core show version')).startsWith('Asterisk 16')
      const inbox = '/var/spool/asterisk/voicemail/default/100/INBOX'
      const leaveMessagesCommand = `mkdir -p ${inbox}; cd ${inbox}; touch msg0000.txt msg0001.txt msg0002.txt; chown -R asterisk: /var/spool/asterisk`
      await a.run(is16 ? notifyMailboxCommand(3, 0) : leaveMessagesCommand)
      await untilBothShow('MWI:100@default', 'INUSE')
      const elsewhere = await a.manager.watch('MWI:100@default', 'INUSE')
      const here = await b.manager.watch('MWI:100@default', 'INUSE')
      for (let poll = 1; poll <= 3; poll++) {
        if (is16) await b.run(notifyMailboxCommand(0, 0))
        await until(() => here().filter((state) => state === 'NOT_INUSE').length >= poll)
        await sleep(500)
        expect(elsewhere()).toEqual([])
        await untilBothShow('MWI:100@default', 'INUSE')
      }
      await a.run(is16 ? notifyMailboxCommand(0, 0) : `rm ${inbox}/*`)
      await untilBothShow('MWI:100@default', 'NOT_INUSE')
    })

    test('playing a message on shared storage clears the MWI lamp', async () => {
      await b.run(
        `sed -i 's/^mailbox_storage = separate/mailbox_storage = shared/' /etc/lampfield/lampfield.conf; systemctl restart lampfield`,
      )
      // Turn off mailbox polling, because these two servers do not really share their storage.
      for (const server of [a, b]) {
        await server.run('asterisk -rx "module unload app_voicemail.so" || true')
      }
      await untilReplicated()
      await a.run(notifyMailboxCommand(1, 0))
      await untilBothShow('MWI:100@default', 'INUSE')
      await b.run(notifyMailboxCommand(0, 0))
      await untilBothShow('MWI:100@default', 'NOT_INUSE')
    })

    test('a start turns off the BLF lamps that a stop has left on while Asterisk hung', async () => {
      const devices = Array.from({ length: 100 }, (_, index) => `Custom:desk${index}`)
      for (const device of devices) await b.console(`devstate change ${device} INUSE`)
      for (const device of devices) await untilBothShow(device, 'INUSE')

      await a.run('kill -STOP $(cat /run/asterisk/asterisk.pid)')
      await a.run('systemctl stop lampfield; kill -CONT $(cat /run/asterisk/asterisk.pid)')
      expect(await a.run('cat /var/log/lampfield')).toContain(
        'device states were withdrawn from Asterisk',
      )
      expect(await Promise.all(devices.map((device) => a.device(device)))).toContain('INUSE')

      for (const device of devices) await b.console(`devstate change ${device} NOT_INUSE`)
      await a.run('systemctl start lampfield')
      for (const device of devices) await untilBothShow(device, 'NOT_INUSE')
    })

    test('a full disk leaves no BLF lamp stuck', async () => {
      const data = '/var/lib/lampfield'
      await b.run(
        `systemctl stop lampfield; cp -a ${data} /tmp/data; mount -t tmpfs -o size=4m tmpfs ${data}; cp -a /tmp/data/. ${data}`,
      )
      await b.run('systemctl start lampfield')
      await a.console('devstate change Custom:lamp INUSE')
      await untilBothShow('Custom:lamp', 'INUSE')
      await b.run(
        `kill -9 $(cat /run/lampfield.pid); rm ${data}/store/LOG*; cat /dev/zero >${data}/filler || true`,
      )
      await a.console('devstate change Custom:lamp NOT_INUSE')
      await b.run('systemctl start lampfield')
      await untilBothShow('Custom:lamp', 'NOT_INUSE')
      await until(async () =>
        (await b.run('lampfield check || true')).includes('free some disk space'),
      )
      await b.run(`rm ${data}/filler`)
      await until(async () =>
        (await b.run('lampfield check --others 1 || true')).includes('all agree'),
      )
    })

    test('--undo leaves a shared switch as the other server has set it', async () => {
      await a.console('devstate change Custom:night INUSE')
      await untilBothShow('Custom:night', 'INUSE')
      await b.console('devstate change Custom:night NOT_INUSE')
      await untilBothShow('Custom:night', 'NOT_INUSE')

      await a.run('lampfield asterisk setup --undo')

      expect(await a.console('database get CustomDevstate night')).toContain('Value: NOT_INUSE')
      await untilBothShow('Custom:night', 'NOT_INUSE')
    })
  },
)
