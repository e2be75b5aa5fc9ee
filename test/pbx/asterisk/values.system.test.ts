/** Runs the examples from the manual's page on shared values against real Asterisks. */
import { beforeAll, describe, expect, test } from 'vitest'
import { hasPrerequisites } from '../../support/machine.ts'
import { example } from '../../support/manual-pages.ts'
import { toTuple } from '../../support/tuple.ts'
import { until } from '../../support/wait.ts'
import { curlInDialplan } from '../../support/pbx/curl.ts'
import { fileLifetime } from '../../support/pbx/lifetime.ts'
import { contactOf, hangUpAll, Phone } from '../../support/pbx/phone.ts'
import { plainAsterisk } from '../../support/pbx/plain-asterisk.ts'
import { startPbxServers, type PbxTemplate, type PbxServer } from '../../support/pbx/server.ts'

const endpoint = (name: string | number, context: string, contact: string): string =>
  `[${name}]\ntype = endpoint\ncontext = ${context}\nallow = ulaw\naors = ${name}\n[${name}]\ntype = aor\ncontact = ${contact}\n`

const names = ['pbx-berlin', 'köln.example.com']
const desks = ['+4930123', '5002']
const token = 'Xq3+/c29tZSB0b2tlbiBpbiBiYXNlNjQ='

/** Logs the credentials that a later `CURL()` in the call would send to any host. */
const logCredentialsAtHangup = `[phones](+)\nexten => h,1,NoOp(credentials: \${CURLOPT(userpwd)})\n`

const officeTemplate = (own: number, other: number): PbxTemplate => ({
  ...plainAsterisk,
  files: {
    'modules.conf': '[modules]\nautoload = yes\nnoload = chan_sip.so\n',
    'pjsip.conf':
      '[udp]\ntype = transport\nprotocol = udp\nbind = 0.0.0.0\n' +
      endpoint(desks[own]!, 'phones', contactOf(5001 + own)) +
      `[desk]\ntype = identify\nendpoint = ${desks[own]}\nmatch = 127.0.0.9\n` +
      endpoint(names[other]!, 'desks', `sip:10.77.0.${other + 1}`) +
      `[trunk]\ntype = identify\nendpoint = ${names[other]}\nmatch = 10.77.0.${other + 1}\n[global]\ntype = global\nendpoint_identifier_order = ip,username\n`,
    'extensions.conf':
      example('values.md', '[desks]').replace('pbx1', names[own]!) + logCredentialsAtHangup,
  },
})

describe.runIf(hasPrerequisites('root', 'ip', 'mmdebstrap'))('shared values on two servers', () => {
  const lifetime = fileLifetime()
  let a: PbxServer
  let b: PbxServer

  beforeAll(async () => {
    ;[a, b] = toTuple(
      2,
      await startPbxServers(lifetime, [officeTemplate(0, 1), officeTemplate(1, 0)]),
    )
    for (const server of [a, b]) {
      await server.write('/etc/lampfield/lampfield.conf', example('values.md', 'http = '))
    }
    await b.run(
      `cd /etc/lampfield; echo '${token}' >token; chmod 600 token; echo 'http_token_file = token' >>lampfield.conf`,
    )
    await Promise.all([a, b].map((server) => server.run('lampfield asterisk setup --yes')))
    const copyToken = example('asterisk.md', 'install -o asterisk')
    await a.run(copyToken)
    await b.run(copyToken.replace('/var/lib/lampfield/http.token', '/etc/lampfield/token'))
  })

  test('hot desking: calls ring where the user has logged in, also after a restart of all nodes', async () => {
    for (const server of [a, b]) await server.console('logger add channel verbose.log verbose(5)')
    const [first, second] = [await Phone.connect(a, 5001), await Phone.connect(b, 5002)]
    const untilDeskIs = (server: PbxServer, desk: string): Promise<void> =>
      until(async () => (await server.run('lampfield db get desk 104 || true')) === desk)
    const expectRings = async (caller: Phone, desk: Phone): Promise<void> => {
      const dialled = caller.dial('104')
      await until(() => desk.isRinging)
      await hangUpAll([a, b], [first, second])
      await dialled
    }
    expect(await first.dial('*11104')).toBe(200)
    await untilDeskIs(b, '+4930123@pbx-berlin')
    await expectRings(second, first)
    await expectRings(first, first)
    expect(await second.dial('*11104')).toBe(200)
    await untilDeskIs(a, '5002@köln.example.com')
    for (const server of [a, b]) await server.run('systemctl stop lampfield')
    expect(await first.dial('*11104')).toBe(503)
    // A call that arrives while the node is down waits for it.
    await Promise.all([expectRings(first, second), a.run('sleep 1; systemctl start lampfield')])
    expect(await curlInDialplan(a, '/db/desk/104')).toBe('5002@köln.example.com')
    // It also waits for the first sync of a node that has lost its values.
    await b.run('rm -r /var/lib/lampfield/*')
    await Promise.all([expectRings(second, second), b.run('systemctl start lampfield')])
    await a.run('systemctl restart lampfield')
    expect(await first.dial('*12104')).toBe(200)
    await until(async () =>
      (await b.run('lampfield check --others 1 || true')).includes('all agree'),
    )
    await untilDeskIs(b, '')
    const countWaits = async (): Promise<string> =>
      b.run("grep -c 'Wait(' /var/log/asterisk/verbose.log || true")
    const waitsBefore = await countWaits()
    expect(await second.dial('104')).toBe(480)
    expect(await countWaits()).toBe(waitsBefore)

    await b.console('dialplan reload')
    const log = await b.run('cat /var/log/asterisk/verbose.log')
    expect(log).toContain('Executing [s@curl:2]')
    expect(log).toContain('"credentials: "')
    expect(log).not.toContain(token)
  })

  test('the commands in the manual work', async () => {
    const output = await a.run(`set -e\n${example('values.md', 'db put desk')}`)
    expect(output).toMatch(/^5001\n.*\ndesk\/104 +5001\ndesk\/104 is 5001\. pbx1 set it last/)
    expect(output).toMatch(/deleted 1 value$/)
    await expect(a.run('lampfield db get desk 104')).rejects.toMatchObject({ code: 1 })
  })

  test("a family is copied from Asterisk's database, and the console lists it as Asterisk does", async () => {
    await a.run(
      `asterisk -rx 'database put cidname 5551234 "Smith: Jo"'; asterisk -rx 'database put cidname 007 +4930123'`,
    )
    expect(await a.run(example('import-formats.md', 'asterisk -rx'))).toBe('imported 2 values')
    expect(await a.run("lampfield -rx 'database show cidname'")).toBe(
      await a.run("asterisk -rx 'database show cidname'"),
    )
  })

  test('the state of a dead script expires, even across a crash of its node', async () => {
    const untilBothShow = (state: string): Promise<void> =>
      until(
        async () =>
          (await a.device('Custom:backup')) === state &&
          (await b.device('Custom:backup')) === state,
      )
    await a.run(`set -e\n${example('values.md', '--for 30s')}`)
    await untilBothShow('INUSE')
    await a.run('lampfield set Custom:backup INUSE --for 3s')
    await a.run('kill -9 $(cat /run/lampfield.pid); sleep 3; systemctl start lampfield')
    await until(async () => (await a.run('lampfield asterisk status || true')).includes('in step'))
    await untilBothShow('UNKNOWN')
    expect(await a.run('lampfield db get visitor 4711')).toBe('lobby')
  })
})
