/** Tests high-availability pairs, both active/standby and active/active, with real Asterisks. */
import { beforeAll, describe, expect, test } from 'vitest'
import { bundleRevision } from '../../support/bundle.ts'
import { fullDescribe, fullTest } from '../../support/full-level.ts'
import { hasPrerequisites } from '../../support/machine.ts'
import { example } from '../../support/manual-pages.ts'
import { revisions } from '../../support/releases.ts'
import { toTuple } from '../../support/tuple.ts'
import { sleep, until } from '../../support/wait.ts'
import { freepbx } from '../../support/pbx/freepbx.ts'
import { fileLifetime } from '../../support/pbx/lifetime.ts'
import { hangUpAll, Phone } from '../../support/pbx/phone.ts'
import { plainAsterisk } from '../../support/pbx/plain-asterisk.ts'
import { startPbxServers, type PbxTemplate, type PbxServer } from '../../support/pbx/server.ts'

const canRun = hasPrerequisites('root', 'ip', 'mmdebstrap')

const release041 = 'a9c76c5'

const untilInStep = (server: PbxServer): Promise<void> =>
  until(async () =>
    (await server.run('lampfield asterisk status || true')).includes('link: in step'),
  )

fullDescribe.runIf(canRun)('a standby pair with one entity ID and a floating address', () => {
  const lifetime = fileLifetime()
  const floatingAddress = '10.77.0.100'
  const standbyTemplate: PbxTemplate = {
    ...plainAsterisk,
    files: {
      ...plainAsterisk.files,
      'pjsip.conf': `[udp]\ntype = transport\nprotocol = udp\nbind = ${floatingAddress}\n`,
    },
  }
  let a: PbxServer
  let b: PbxServer
  let other: PbxServer

  const untilOtherShows = (state: string, limitMs?: number): Promise<void> =>
    until(async () => (await other.device('Custom:phone')) === state, limitMs)
  const takeOver = async (server: PbxServer): Promise<void> => {
    await server.run(`ip address add ${floatingAddress}/24 dev eth0`)
    await server.startAsterisk()
  }
  const crash = async (server: PbxServer): Promise<void> => {
    await server.killAsterisk()
    await server.run(`ip address del ${floatingAddress}/24 dev eth0`)
  }

  beforeAll(async () => {
    ;[a, b, other] = toTuple(
      3,
      await startPbxServers(
        lifetime,
        [standbyTemplate, standbyTemplate, plainAsterisk],
        undefined,
        false,
      ),
    )
    await other.startAsterisk()
    await other.run('lampfield asterisk setup --yes')
    for (const server of [a, b]) {
      await server.run(
        "sed -i 's/^.options..*/&\\nentityid = 02:00:00:00:00:aa/' /etc/asterisk/asterisk.conf",
      )
      await takeOver(server)
      await server.run('lampfield asterisk setup --yes')
      await crash(server)
    }
  })

  test('the node whose Asterisk runs is active, even if the standby started later', async () => {
    await takeOver(a)
    await a.console('devstate change Custom:phone INUSE')
    await untilOtherShows('INUSE')
    const changes = await other.manager.watch('Custom:phone', 'INUSE')
    await b.run('systemctl restart lampfield')
    for (const server of [other, a, b]) {
      await until(async () =>
        (await server.run('lampfield check --others 2 || true')).includes('all agree'),
      )
    }
    await sleep(4000)
    expect(changes()).toEqual([])
    expect(await b.run('lampfield asterisk status')).toContain('standby: true')
    expect(await other.run('lampfield check')).not.toContain('alarm')
  })

  test('the states of a crashed Asterisk are withdrawn after its address has moved', async () => {
    await a.console('devstate change Custom:phone INUSE')
    await untilOtherShows('INUSE')
    await crash(a)
    // Move the address to `b`, where another process holds the SIP port. Probes then get neither a
    // response nor a refusal, and the node on `b` does not take over.
    await b.run(`ip address add ${floatingAddress}/24 dev eth0`)
    const listener = b.spawn([
      'node',
      '-e',
      `require('dgram').createSocket('udp4').bind(5060, '${floatingAddress}'); process.stdin.on('end', process.exit).resume()`,
    ])
    // The timeout is below the 30 s for which the states of a merely hung Asterisk are kept.
    await untilOtherShows('UNKNOWN', 20_000).finally(() => listener.stdin!.end())
    await until(() => listener.exitCode !== null)
    await b.startAsterisk()
    await b.console('devstate change Custom:phone RINGING')
    await untilOtherShows('RINGING')
    await crash(b)
    await takeOver(a)
    await a.console('devstate change Custom:phone BUSY')
    await untilOtherShows('BUSY')
  })
})

describe.runIf(canRun)('an active/active pair with FreePBX', () => {
  const lifetime = fileLifetime()
  /**
   * A dialplan with FreePBX's feature codes for do-not-disturb and call forwarding, and an
   * extension 104 that obeys them as a FreePBX extension does.
   */
  const features = `[from-internal-custom]
exten => *78,1,Set(DB(DND/\${CALLERID(num)})=YES)
 same => n,Set(DEVICE_STATE(Custom:DND\${CALLERID(num)})=BUSY)
 same => n,Gosub(phones,s,1(DND,BUSY))
exten => *79,1,Set(old=\${DB_DELETE(DND/\${CALLERID(num)})})
 same => n,Set(DEVICE_STATE(Custom:DND\${CALLERID(num)})=UNAVAILABLE)
 same => n,Gosub(phones,s,1(DND,UNAVAILABLE))
exten => _*72.,1,Set(DB(CF/\${CALLERID(num)})=\${EXTEN:3})
 same => n,Set(DEVICE_STATE(Custom:CF\${CALLERID(num)})=BUSY)
exten => *73,1,Set(old=\${DB_DELETE(CF/\${CALLERID(num)})})
 same => n,Set(DEVICE_STATE(Custom:CF\${CALLERID(num)})=NOT_INUSE)
exten => 104,1,ExecIf(\${DB_EXISTS(DND/104)}?Busy())
 same => n,Dial(PJSIP/\${IF(\${DB_EXISTS(CF/104)}?\${DB(CF/104)}:104)},20)
[phones]
exten => s,1,Set(LOCAL(phones)=\${DB(AMPUSER/\${CALLERID(num)}/device)})
 same => n(next),Set(DEVICE_STATE(Custom:DEV\${ARG1}\${SHIFT(phones,&)})=\${ARG2})
 same => n,GotoIf($["\${phones}" != ""]?next)
 same => n,Return()
[from-internal-custom]
`
  const numbers = [100, 101, 102, 104]
  const templateWith = (sister: string): PbxTemplate => {
    const template = freepbx({
      extensions: numbers,
      phones: numbers,
      sister,
      ringGroupMembers: [104],
    })
    return { ...template, files: { ...template.files, 'extensions_custom.conf': features } }
  }
  let a: PbxServer
  let b: PbxServer
  let isSetUp = false
  let before = ''
  const phones = new Map<PbxServer, Phone[]>()
  const phone = (server: PbxServer, number: number): Phone =>
    phones.get(server)![numbers.indexOf(number)]!
  const fileChecksumsOf = (server: PbxServer): Promise<string> =>
    server.run('cd /etc && find asterisk lampfield -type f | sort | xargs md5sum')

  /**
   * Calls 104 on a server. Returns the number that rings, or else the caller's final SIP status.
   */
  async function call(server: PbxServer): Promise<number> {
    let status: number | undefined
    const ringing = (): number | undefined =>
      numbers.find((number) => phone(server, number).isRinging)
    const dialled = phone(server, 100)
      .dial('104')
      .then((final) => (status = final))
    await until(() => (ringing() ?? status) !== undefined)
    const result = ringing() ?? status!
    await hangUpAll([server], phones.get(server)!)
    await dialled
    return result
  }
  const expectCallResult = async (result: number, servers = [a, b]): Promise<void> => {
    for (const server of servers) {
      await expect.poll(() => call(server), { interval: 200 }).toBe(result)
    }
  }
  const expectLamps = async (device: string, state: string): Promise<void> => {
    for (const server of [a, b]) await expect.poll(() => server.device(device)).toBe(state)
  }
  const switchOff = async (server: PbxServer): Promise<void> => {
    await server.run('kill -9 $(cat /run/lampfield.pid)')
    await server.killAsterisk()
  }
  const boot = async (server: PbxServer): Promise<void> => {
    await server.run('systemctl start lampfield')
    await server.startAsterisk()
    await untilInStep(server)
  }

  /**
   * Sets up both servers with a cluster key, unless that has been done. If `revision` is given, the
   * second server runs that earlier revision.
   */
  async function setUp(revision?: string): Promise<void> {
    if (isSetUp) return
    isSetUp = true

    await a.run('lampfield keygen /etc/lampfield/cluster.key')
    await b.write('/etc/lampfield/cluster.key', await a.run('cat /etc/lampfield/cluster.key'))
    for (const server of [a, b]) {
      await server.run(
        "cd /etc/lampfield; chmod 600 cluster.key; printf '[general]\\nkey_file = cluster.key\\n' >>lampfield.conf",
      )
    }
    before = await fileChecksumsOf(a)
    if (revision !== undefined) {
      await b.run('cp /usr/local/bin/lampfield /var/tmp/')
      await b.write(
        '/usr/local/bin/lampfield',
        `#!/bin/sh\nexec node ${await bundleRevision(revision)} "$@"\n`,
      )
    }
    await Promise.all([a, b].map((server) => server.run('lampfield asterisk setup --yes')))
  }

  beforeAll(async () => {
    ;[a, b] = toTuple(
      2,
      await startPbxServers(lifetime, [templateWith('10.77.0.2'), templateWith('10.77.0.1')]),
    )
    for (const server of [a, b]) {
      await server.write('/etc/lampfield/lampfield.conf', example('pairs.md', 'follow = '))
      for (const number of numbers) {
        await server.console(
          `database put AMPUSER ${number}/device ${number === 104 ? '104&5104' : number}`,
        )
        await server.console(`database put DEVICE ${number}/dial PJSIP/${number}`)
      }
      phones.set(server, await Promise.all(numbers.map((number) => Phone.connect(server, number))))
    }
  })

  fullTest('call forwarding is protected by a private password', async () => {
    await setUp(release041)
    expect(await a.run('stat -c %a /etc/lampfield/asterisk.password')).toBe('600')
    expect(await a.run('lampfield settings')).not.toContain(
      await a.run('cat /etc/lampfield/asterisk.password'),
    )
    expect(await a.run('lampfield asterisk status')).not.toContain('problem')
  })

  fullTest(
    'a server that 0.4.1 has set up works after the upgrade, with or without a new setup',
    async () => {
      const includes = (): Promise<string> =>
        b.run('grep -h _lampfield /etc/asterisk/*_custom.conf | cut -d" " -f1 | uniq')
      const expectForwardingReplicates = async (): Promise<void> => {
        await phone(a, 104).dial('*72101')
        await expectCallResult(101)
        await phone(b, 104).dial('*73')
        await expectCallResult(104)
      }
      await setUp(release041)
      await b.run('cp /var/tmp/lampfield /usr/local/bin/; systemctl restart lampfield')
      await expect
        .poll(() => b.run('lampfield check || true'))
        .toMatch(/maintenance: "lampfield asterisk setup" must run again.*\nall agree$/)
      await expectForwardingReplicates()
      expect(await includes()).toBe('#include')
      await b.run('lampfield asterisk setup --yes')
      expect(await includes()).toBe('#tryinclude')
      expect(await b.run('lampfield asterisk status')).not.toContain('problem')
      await expectForwardingReplicates()
    },
  )

  describe('after the setup', () => {
    // The earlier tests normally run the setup, but a test filter may have skipped them.
    beforeAll(() => setUp())

    fullTest.for(['0.5'] as const)(
      'check and the status ask a server with the dialplan of %s to run the setup again',
      async (release) => {
        await b.run(`node ${await bundleRevision(revisions[release])} asterisk setup --yes`)
        for (const command of ['check', 'asterisk status']) {
          expect(await b.run(`lampfield ${command} || true`)).toContain('must run again')
        }
        await b.run('lampfield asterisk setup --yes')
        expect(await b.run('lampfield asterisk status')).not.toContain('problem')
      },
    )

    test('DND that is set on one server can be cleared on the other', async () => {
      await expectCallResult(104)
      await phone(a, 104).dial('*78')
      await expectCallResult(486)
      for (const lamp of ['DND104', 'DEVDND5104']) await expectLamps(`Custom:${lamp}`, 'BUSY')
      await phone(b, 104).dial('*79')
      await expectCallResult(104)
      for (const lamp of ['DND104', 'DEVDND104', 'DEVDND5104']) {
        await expectLamps(`Custom:${lamp}`, 'UNAVAILABLE')
      }
    })

    fullTest(
      'call forwarding replicates when the user panel sets the lamp before the key',
      async () => {
        for (const [lamp, command, result] of [
          ['BUSY', 'put CF 104 101', 101],
          ['NOT_INUSE', 'del CF 104', 104],
        ] as const) {
          await a.console(`devstate change Custom:CF104 ${lamp}`)
          await sleep(200)
          await a.console(`database ${command}`)
          await expectCallResult(result)
        }
      },
    )

    fullTest('the stale lamp of a deleted extension is corrected, and check passes', async () => {
      await a.console('devstate change Custom:DND103 BUSY')
      await expectLamps('Custom:DND103', 'UNAVAILABLE')
      await expect.poll(() => a.run('lampfield check || true')).toMatch(/agrees\nall agree$/)
    })

    fullTest('call forwarding replicates across a reboot of either server', async () => {
      await phone(a, 104).dial('*72101')
      await expectCallResult(101)
      await switchOff(b)
      await phone(a, 104).dial('*72102')
      await boot(b)
      await expectCallResult(102)
      await expectLamps('Custom:CF104', 'BUSY')
      await switchOff(a)
      await phone(b, 104).dial('*73')
      await expectCallResult(104, [b])
      await boot(a)
      await expectCallResult(104)
      await expectLamps('Custom:CF104', 'NOT_INUSE')
      expect(await a.run('lampfield explain CF/104')).toContain('pbx2 set it last')
    })

    fullTest('** picks up for an extension that both servers have, without a loop', async () => {
      const dialled = phone(a, 100).dial('101')
      await expectLamps('PJSIP/101', 'RINGING')
      expect([await phone(b, 102).dial('**101'), await dialled]).toEqual([200, 200])
      await hangUpAll([a, b], phones.get(a)!)
      await a.run('lampfield set PJSIP/99102 RINGING')
      await expectLamps('PJSIP/99102', 'RINGING')
      const firstEventIndex = b.manager.events.length
      expect(await phone(b, 100).dial('**102')).toBeGreaterThan(400)
      // Expect three channels: one for the phone, and one for each of the two trunks.
      expect(
        b.manager.events.slice(firstEventIndex).filter((event) => event['Event'] === 'Newchannel'),
      ).toHaveLength(3)
    })

    fullTest('** answers a call of the other server for a member of a ring group', async () => {
      await hangUpAll([a, b], phones.get(b)!)
      const dialled = phone(a, 100).dial('104')
      await expectLamps('PJSIP/104', 'RINGING')
      expect(await phone(b, 102).dial('**104')).toBe(200)
      expect(await dialled).toBe(200)
      await hangUpAll([a, b], phones.get(a)!)
    })

    fullTest('check accepts a user who is registered only at the other server', async () => {
      await b.run('lampfield set PJSIP/107 NOT_INUSE; lampfield mwi set 107@default 0')
      await a.run('lampfield set Custom:DEVDND107 BUSY; lampfield mwi set 107@default 1')
      await expectLamps('PJSIP/107', 'NOT_INUSE')
      expect(await a.run('lampfield check || true')).not.toContain('run there')
    })

    fullTest('an idle node with 40 users adds few lines to the logs of Asterisk', async () => {
      for (let user = 400; user < 440; user++) {
        await a.console(`devstate change Custom:DND${user} UNAVAILABLE`)
      }
      await a.console('logger add channel idle.log warning,error,verbose(3)')
      await a.console('logger add channel idle-security.log security')
      await a.console('core set verbose 3')
      await sleep(5000)
      const logs = '/var/log/asterisk/idle.log /var/log/asterisk/idle-security.log'
      await a.run(`truncate -s 0 ${logs}`)
      await sleep(30_000)

      const [log = '', security = ''] = await Promise.all(
        logs.split(' ').map((file) => a.run(`cat ${file}`)),
      )
      const megabytesADay = (text: string): number => (text.length * 2880) / 1e6
      process.stderr.write(
        `MB a day: ${megabytesADay(log)} at verbose 3, ${megabytesADay(security)} of security\n`,
      )
      expect(log).not.toMatch(/WARNING|ERROR/)
      expect(megabytesADay(log)).toBeGreaterThan(0)
      expect(megabytesADay(log)).toBeLessThan(19)
      // The security log may only show one database read every 10 s and one probe a minute, each
      // with its authentication challenge.
      expect(security.split('\n').length).toBeLessThanOrEqual(11)

      // The periodic reads must still detect an AstDB key that changes without a device state
      // change.
      await a.console('database put DND 439 YES')
      await expect.poll(() => b.console('database show DND')).toContain('/DND/439')
    })

    fullTest('neither a command nor a message without the password sets a forwarding', async () => {
      await expect(a.run('lampfield db put CF 104 101')).rejects.toMatchObject({
        stderr: expect.stringContaining('set them in Asterisk'),
      })
      const head = [
        'MESSAGE sip:forwarding@127.0.0.1 SIP/2.0',
        'Via: SIP/2.0/UDP 127.0.0.70;rport;branch=z9hG4bK1',
        'From: <sip:lampfield@127.0.0.70>;tag=1',
      ]
      const rest = [
        'To: <sip:forwarding@127.0.0.1>',
        'Call-ID: 1',
        'CSeq: 1 MESSAGE',
        'Content-Type: text/plain',
        'Content-Length: 10',
        '',
        '1/104//101',
      ]
      await a.write(
        '/tmp/message.cjs',
        `const socket = require('dgram').createSocket('udp4').on('message', (data) => (console.log(String(data)), socket.close()))
      socket.bind(0, '127.0.0.70', () => socket.send(${JSON.stringify([...head, ...rest].join('\r\n'))}, 5060, '127.0.0.1'))`,
      )
      expect(await a.run('node /tmp/message.cjs')).toMatch(/^SIP\/2.0 401/)
      await expectCallResult(104)
    })

    fullTest('a value with dialplan syntax is not sent to Asterisk', async () => {
      await a.run(
        "lampfield db put DND 101 'x\")}${SHELL(touch /tmp/ran)}'; lampfield db put DND 102 YES",
      )
      await until(async () => (await b.console('database show DND')).includes('/DND/102'))
      expect(await b.console('database show DND')).not.toContain('/DND/101')
    })

    fullTest('--undo leaves the files as they were', async () => {
      await a.run('lampfield asterisk setup --undo --yes')
      expect(await fileChecksumsOf(a)).toBe(before)
    })
  })
})
