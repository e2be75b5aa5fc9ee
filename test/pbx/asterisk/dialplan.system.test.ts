/**
 * Runs the manual's dialplan examples for plain Asterisk, and checks the results with SIP phones.
 */
import { afterEach, beforeAll, describe, expect, test } from 'vitest'
import { hasPrerequisites } from '../../support/machine.ts'
import { example } from '../../support/manual-pages.ts'
import { toTuple } from '../../support/tuple.ts'
import { expectThroughout, until } from '../../support/wait.ts'
import { curlInDialplan } from '../../support/pbx/curl.ts'
import { fileLifetime } from '../../support/pbx/lifetime.ts'
import { contactOf, hangUpAll, Phone } from '../../support/pbx/phone.ts'
import { notifyMailboxCommand, plainAsterisk } from '../../support/pbx/plain-asterisk.ts'
import { startPbxServers, type PbxTemplate, type PbxServer } from '../../support/pbx/server.ts'

const secondServerName = 'pbx-2.example.com'

const dialplan = [
  example('asterisk.md', 'OTHER_SERVERS').replace(
    '(done),',
    '(done),UserEvent(Voicemail)\n same => n,',
  ),
  example('asterisk.md', 'MWI:'),
  example('asterisk.md', 'PickupChan'),
  example('asterisk.md', '[agents]'),
  '[users]\nexten => 400,1,Queue(support)\n',
  'exten => 401,hint,Queue:sales_avail\nexten => 80,hint,confbridge:80\n',
  'exten => 700,1,Answer()\n same => n,Park(,s)\nexten => 701,hint,park:701@parkedcalls\n',
].join('')

const endpoint = (name: string | number, context: string, contact = ''): string =>
  `[${name}]\ntype=endpoint\ncontext=${context}\naors=${name}\nallow=ulaw\ndirect_media=no\n[${name}]\ntype=aor\n${contact && `contact=${contact}`}\n`
/** Builds the PJSIP configuration for a trunk to the other server. */
const trunk = (name: string, host: string): string =>
  `${endpoint(name, 'from-servers', `sip:${host}`)}[${name}]\ntype=identify\nendpoint=${name}\nmatch=${host}\n`

/**
 * Builds a server's configuration. Phones in `registered` have a contact on this server, while
 * those in `others` only have an endpoint. Agent 102 and web phone 99101 exist only on the second
 * server.
 */
const siteTemplate = (
  registered: readonly number[],
  others: readonly number[],
  trunks: string,
  queues: string,
): PbxTemplate => ({
  ...plainAsterisk,
  files: {
    'pjsip.conf': [
      plainAsterisk.files['pjsip.conf'],
      ...registered.map((number) => endpoint(number, 'users', contactOf(number))),
      ...others.map((number) => endpoint(number, 'users')),
      trunks,
    ].join(''),
    'extensions.conf': dialplan.replace('pbx2', secondServerName),
    'queues.conf': `${queues.replace('pbx2', secondServerName)}[sales]\n`,
  },
})

describe.runIf(hasPrerequisites('root', 'ip', 'mmdebstrap'))(
  'two servers with the dialplan of the manual',
  () => {
    const lifetime = fileLifetime()
    let outputs: string[] = []
    let a: PbxServer
    let b: PbxServer
    /** `caller` is connected to the first server, and the other three phones to the second. */
    let caller: Phone
    let callee: Phone
    let agent: Phone
    let colleague: Phone

    const hangUp = (): Promise<void> => hangUpAll([a, b], [caller, callee, agent, colleague])
    const where = (phone: number): Promise<string> => curlInDialplan(a, `/where/PJSIP/${phone}`)
    const untilConnected = (): Promise<void> =>
      until(async () => (await where(101)) === secondServerName)
    const expectRings = async (from: Phone, number: string, phone: Phone): Promise<void> => {
      void from.dial(number)
      await until(() => phone.isRinging, 20_000)
      await hangUp()
    }

    beforeAll(async () => {
      ;[a, b] = toTuple(
        2,
        await startPbxServers(lifetime, [
          siteTemplate(
            [100],
            [101, 104],
            trunk(secondServerName, '10.77.0.2'),
            example('asterisk.md', 'member =>'),
          ),
          siteTemplate(
            [101, 102, 103, 99_101],
            [100, 104],
            trunk('pbx1', '10.77.0.1'),
            '[support]\nmember => PJSIP/102\n',
          ),
        ]),
      )
      for (const server of [a, b]) {
        await server.write(
          '/etc/lampfield/lampfield.conf',
          '[general]\nhttp = 127.0.0.1:8090\n[asterisk]\ndevices_local = ^Custom:door\n',
        )
      }
      await b.run(`hostname ${secondServerName}`)
      outputs = await Promise.all(
        [a, b].map((server) => server.run('lampfield asterisk setup --yes')),
      )
      for (const server of [a, b]) await server.run(example('asterisk.md', 'install -o asterisk'))
      ;[caller, callee, agent, colleague] = await Promise.all([
        Phone.connect(a, 100),
        Phone.connect(b, 101),
        Phone.connect(b, 102),
        Phone.connect(b, 103),
      ])
      await untilConnected()
    })
    afterEach(hangUp)

    test('a call is routed to the server where the phone is registered, or else to voicemail', async () => {
      const reachedVoicemail = (): boolean =>
        a.manager.events.some((event) => event['UserEvent'] === 'Voicemail')
      await expectRings(caller, '101', callee)
      expect(reachedVoicemail()).toBe(false)
      expect(await where(104)).toBe('none')
      await caller.dial('104')
      await until(reachedVoicemail)
    })

    test('BLF keys show the web phone and the mailbox of a remote user', async () => {
      const [phone, mailbox] = [await caller.watch('101'), await colleague.watch('*98100')]
      await Phone.connect(b, 99_101)
      await b.manager.action('Originate', {
        Channel: 'PJSIP/99101',
        Application: 'Wait',
        Async: 'true',
      })
      await expect.poll(phone).toBe('early')
      await expect.poll(mailbox).toBe('terminated')
      await a.run(notifyMailboxCommand(1, 0))
      await expect.poll(mailbox).toBe('confirmed')
    })

    test('**101 picks up only while the phone rings on the other server', async () => {
      const lamp = await caller.watch('101')
      await expect.poll(lamp).toBe('terminated')
      expect(await caller.dial('**101')).toBe(603)
      const call = colleague.dial('101')
      await expect.poll(lamp).toBe('early')
      expect([await caller.dial('**101'), await call]).toEqual([200, 200])
      await until(() => !callee.isRinging)
    })

    test('**101 picks up while the node restarts', async () => {
      const call = colleague.dial('101')
      await until(() => callee.isRinging)
      await a.run('kill -USR2 $(cat /run/lampfield.pid)')
      await until(async () => (await where(101)) === '')
      expect([await caller.dial('**101'), await call]).toEqual([200, 200])

      await a.run('systemctl restart')
      await untilConnected()
    })

    test('each server shows its own queue, although both have the same name', async () => {
      const freeAgents = (server: PbxServer): Promise<string> =>
        server.manager.get('EXTENSION_STATE(401@users)')
      await a.console('queue add member PJSIP/100 to sales')
      await b.console('queue add member PJSIP/103 to sales')
      await b.console('queue pause member PJSIP/103 queue sales')

      // States arrive in order, so the state of the queue would be there before this one.
      await b.console('devstate change Custom:later INUSE')
      await expect.poll(() => a.device('Custom:later')).toBe('INUSE')
      await expect.poll(() => freeAgents(b)).toBe('INUSE')
      expect(await freeAgents(a)).toBe('NOT_INUSE')
    })

    test('a parked call lights the key of another server only if that server shares its slots', async () => {
      const slot = 'park:701@parkedcalls'
      expect(await colleague.dial('700')).toBe(200)
      await expect.poll(() => a.run(`lampfield get ${slot} || true`)).toBe('INUSE')
      await b.console('devstate change Custom:parked INUSE')
      await expect.poll(() => a.device('Custom:parked')).toBe('INUSE')
      expect([await a.device(slot), await b.device(slot)]).toEqual(['NOT_INUSE', 'INUSE'])

      // A server that an earlier release has set up has no such line either.
      await a.run("sed -i '/^parking_slots/d' /etc/lampfield/lampfield.conf; systemctl restart")
      await expect.poll(() => a.device(slot)).toBe('INUSE')
      await untilConnected()
      expect(await a.run('lampfield asterisk status')).not.toContain('problem')
      expect(await a.run('lampfield asterisk setup --dry-run')).toBe('No file needs a change.')
      await a.run("echo 'parking_slots = 701-720@parkedcalls' >>/etc/lampfield/lampfield.conf")
    })

    test('the setup lists the trunks, and prints the line that keeps a conference local', async () => {
      const conf = await b.run('cat /etc/lampfield/lampfield.conf')
      expect(conf).toContain('trunk = PJSIP/pbx1 ')
      expect(conf).not.toMatch(/trunk = PJSIP\/(lampfield|10\d)/)

      const [, hints, line] = /note: These hints .*?: (.*)\. To .*"(.*)"/.exec(outputs[0]!) ?? []
      expect(hints).toBe('80@users (confbridge:80)')
      expect(line).toBe('devices_local = ^Custom:door|^confbridge:')
      expect(await a.run('lampfield asterisk status')).not.toContain('problem')

      await a.run(
        `sed -i 's/^devices_local.*/${line}/' /etc/lampfield/lampfield.conf; systemctl restart`,
      )
      await untilConnected()
      expect(await a.run('lampfield asterisk setup --dry-run 2>&1')).not.toContain('These hints')
    })

    test('a queue skips a remote agent who is paused or ringing', async () => {
      const untilQueueShows = (state: RegExp): Promise<void> =>
        until(async () => state.test(await a.console('queue show support')))
      await b.console('queue pause member PJSIP/102 queue support')
      await untilQueueShows(/In use/)
      void caller.dial('400')
      await expectThroughout(1000, () => !agent.isRinging)
      await b.console('queue unpause member PJSIP/102 queue support')
      await until(() => agent.isRinging)
      // States arrive in order, but can be late. Wait for each one here, so that a later wait does
      // not match a state left over from this call.
      await untilQueueShows(/Ringing/)
      await hangUp()
      await untilQueueShows(/Not in use/)

      await b.manager.action('Originate', {
        Channel: 'PJSIP/102',
        Application: 'Wait',
        Async: 'true',
      })
      await untilQueueShows(/Ringing/)
      await until(() => agent.isRinging)
      const { length } = agent.calls
      void caller.dial('400')
      await expectThroughout(1000, () => agent.calls.length === length)
    })

    test('calls and queues reach the other server while either node is down or frozen', async () => {
      // Phone 103 exists only on server `b`, so its hint on `a` depends on replication.
      const hint = async (): Promise<unknown> =>
        (await a.manager.action('ExtensionState', { Exten: '103', Context: 'users' }))['StatusText']
      await caller.watch('103')
      await expect.poll(hint).toBe('Idle')
      for (const server of [a, b]) {
        await server.run('systemctl stop')
        await until(async () => (await a.device('PJSIP/102')) === 'INVALID')
        await expect.poll(hint).toBe('Unavailable')
        await expectRings(caller, '101', callee)
        await expectRings(caller, '400', agent)
        await server.run('systemctl start')
        await untilConnected()
      }
      await a.run('kill -STOP $(cat /run/lampfield.pid)')
      await expectRings(caller, '101', callee)
      await a.run('kill -CONT $(cat /run/lampfield.pid)')
      await untilConnected()
    })

    test('call routing works with a wrong and with a right HTTP token', async () => {
      const token = 'Xq3+/c29tZSB0b2tlbiBpbiBiYXNlNjQ='
      const setGlobal = (Variable: string, Value: string): Promise<unknown> =>
        a.manager.action('Setvar', { Variable, Value })
      await a.run(
        `cd /etc/lampfield; echo '${token}' >token; chmod 600 token; sed -i '/^http =/a http_token_file = token' lampfield.conf`,
      )
      await a.run('kill -HUP $(cat /run/lampfield.pid)')
      await until(async () => (await where(101)) !== secondServerName)
      await expectRings(caller, '101', callee)
      await until(async () => (await a.run('lampfield status || true')).includes('CURL()'))

      await a.run('cp /etc/lampfield/token /etc/lampfield/dialplan.token')
      await setGlobal('OTHER_SERVERS', 'pbx3')
      await expectRings(caller, '101', callee)
      await until(async () => !(await a.run('lampfield status || true')).includes('CURL()'))
    })

    test('--undo lists a queue member that it leaves invalid', async () => {
      await a.console(
        'queue add member PJSIP/103@pbx2 to support penalty 0 as Bob state_interface PJSIP/103',
      )
      await a.console('queue add member PJSIP/100 to support')
      await until(async () => (await a.device('PJSIP/103')) === 'NOT_INUSE')
      const notes = (await a.run('lampfield asterisk setup --undo')).match(/^note: .*/gm)
      expect(notes).toEqual([
        expect.stringContaining(
          'In the queue support, the member Bob (PJSIP/103@pbx2 from PJSIP/103) will be invalid',
        ),
      ])
    })
  },
)
