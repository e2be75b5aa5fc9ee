/** A dialplan finds the server on which a phone is registered: the lines of the manual. */
import { describe, expect, test } from 'vitest'
import { has } from '../machine.ts'
import { example } from '../manual/pages.ts'
import { until } from '../wait.ts'
import { fileLifetime } from './lifetime.ts'
import { plain } from './plain.ts'
import { startPbxServers, type Kind, type PbxServer } from './server.ts'

const users = `[users]
${example('asterisk.md', '/where/')} same => n,UserEvent(Voicemail,Phone: \${EXTEN})
`
const endpoint = (name: string, context: string, contact = ''): string =>
  `[${name}]\ntype = endpoint\ncontext = ${context}\naors = ${name}\ndisallow = all\nallow = ulaw\n[${name}]\ntype = aor\n${contact}\n`
/** The other server, as each of them knows it. */
const trunk = (name: string, host: string): string =>
  `${endpoint(name, 'from-servers', `contact = sip:${host}`)}[${name}]\ntype = identify\nendpoint = ${name}\nmatch = ${host}\n`

const here: Kind = {
  ...plain,
  packages: [],
  files: {
    ...plain.files,
    'pjsip.conf': plain.files['pjsip.conf'] + endpoint('100', 'users') + trunk('pbx2', '10.77.0.2'),
    // The phone itself.
    'extensions.conf': `${users}[from-servers]\nexten => phone,1,Answer()\n same => n,UserEvent(Answered)\n same => n,Wait(1)\n`,
  },
}
const there: Kind = {
  ...plain,
  packages: [],
  files: {
    ...plain.files,
    'pjsip.conf': plain.files['pjsip.conf'] + endpoint('100', 'users', 'contact = sip:phone@10.77.0.1') + trunk('pbx1', '10.77.0.1'),
    'extensions.conf': '[from-servers]\nexten => _1XX,1,Dial(PJSIP/${EXTEN},30)\n',
  },
}

describe.runIf(has('root', 'ip', 'mmdebstrap'))('two servers with Asterisk', () => {
  const life = fileLifetime()

  test('a call reaches a phone that is registered on the other server, and voicemail when no server has it', async () => {
    const [a, b] = (await startPbxServers(life, [here, there])) as [PbxServer, PbxServer]
    await a.write('/etc/lampfield/lampfield.conf', '[general]\nhttp = 127.0.0.1:8090\n')
    for (const server of [a, b]) await server.run('lampfield asterisk setup --yes')
    const where = (phone: string): Promise<string> => a.manager.get(`CURL(http://127.0.0.1:8090/where/PJSIP/${phone})`)
    const happened = (name: string): boolean => a.manager.events.some((event) => event['UserEvent'] === name)
    const call = (phone: string): Promise<unknown> =>
      a.manager.action('Originate', { Channel: `Local/${phone}@users`, Application: 'Wait', Data: '5', Async: 'true' })
    await until(async () => (await where('100')) === 'pbx2')
    await call('100')
    await until(() => happened('Answered'))
    expect(happened('Voicemail')).toBe(false)

    expect(await where('101')).toBe('none')
    await call('101')
    await until(() => happened('Voicemail'))
    await a.run('systemctl stop lampfield')
    expect(await where('100')).toBe('')
  })
})
