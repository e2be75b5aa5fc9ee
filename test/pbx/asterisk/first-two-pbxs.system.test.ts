/**
 * Follows the manual's page "Your first two PBXs" on two real Asterisks, and compares each output
 * with the page. Other pages show the output of the same two servers, so that is compared here too.
 */
import { execFileSync } from 'node:child_process'
import { expect, test } from 'vitest'
import { ip, Lan } from '../../support/lan.ts'
import { hasPrerequisites } from '../../support/machine.ts'
import { comparableLines, untilPrints } from '../../support/manual-output.ts'
import { example, readTable } from '../../support/manual-pages.ts'
import { contactOf, Phone } from '../../support/pbx/phone.ts'
import { plainAsterisk } from '../../support/pbx/plain-asterisk.ts'
import { startPbxServers, type PbxServer, type PbxTemplate } from '../../support/pbx/server.ts'
import { toTuple } from '../../support/tuple.ts'

/** An Asterisk with one phone, and the number 600, which answers and keeps the call open. */
const asteriskWithPhone = (number: number): PbxTemplate => ({
  suite: plainAsterisk.suite,
  files: {
    'modules.conf': `[modules]
autoload = yes
noload = chan_sip.so
noload = pbx_ael.so
noload = pbx_lua.so
`,
    'pjsip.conf': `[udp]
type = transport
protocol = udp
bind = 0.0.0.0
[${number}]
type = endpoint
context = users
allow = ulaw
aors = ${number}
[${number}]
type = aor
contact = ${contactOf(number)}
`,
    'extensions.conf': `[users]
exten => 600,1,Answer()
 same => n,Wait(3600)
`,
  },
})

/** Drops all incoming traffic, except on the ports that install.md says to open. */
function enableFirewall(host: string): void {
  const openPorts = readTable('src/manual/install.md', 'Ports')
    .filter(([, , advice]) => advice!.startsWith('yes'))
    .map(([port]) => `${port!.toLowerCase().replace(' ', ' dport ')} accept;`)
  const rules = ['iifname lo accept;', 'ct state established accept;', ...openPorts].join(' ')
  const chain = `chain input { type filter hook input priority 0; policy drop; ${rules} }`
  execFileSync('ip', ['netns', 'exec', host, 'nft', `table ip firewall { ${chain}; }`])
}

/** Returns what a terminal shows for a command, whatever its exit code. */
const outputOf = (server: PbxServer, command: string): Promise<string> =>
  server.run(`${command.trim()} 2>&1 || true`)

/** Answers a command's question with "y", and adds the echo that a terminal would show. */
async function confirm(server: PbxServer, command: string): Promise<string> {
  const output = await server.run(`echo y | ${command.trim()} 2>&1`)
  return output.replace('[y/n] ', '[y/n] y\n')
}

function expectSameOutput(output: string, block: string): void {
  expect(comparableLines(output)).toEqual(comparableLines(block))
}

test.runIf(hasPrerequisites('root', 'ip', 'nft', 'mmdebstrap'))(
  'an administrator gets from two bare PBXs to a working lamp, and sees what the manual shows',
  async (t) => {
    const { hosts } = new Lan(t, 2)
    for (const [index, host] of hosts.entries()) {
      // The MAC address becomes the entity ID, which decides the order of some outputs.
      ip(`-n ${host} link set eth0 address 52:54:00:12:34:0${index + 1}`)
      enableFirewall(host)
    }
    const templates = [asteriskWithPhone(100), asteriskWithPhone(200)]
    const [pbx1, pbx2] = toTuple(2, await startPbxServers(t, templates, hosts))
    const status = example('first-two-pbxs.md', 'lampfield status')

    // Step 1. packaging/debian.system.test.ts runs this command, and compares its output. Here
    // it is enough to start the node with the package's configuration.
    expect(example('first-two-pbxs.md', 'apt install')).toBe(example('install.md', 'apt install'))
    const install =
      'rm ~/.lampfield.key; cp /srv/src/packaging/lampfield.conf /etc/lampfield; systemctl start lampfield'
    await pbx1.run(install)
    await untilPrints(() => outputOf(pbx1, status), example('install.md', '1 alive'))
    await pbx2.run(install)
    await untilPrints(() => outputOf(pbx2, 'lampfield get Custom:door'), 'INVALID')

    // Steps 2 to 4: invite and join, through the firewalls.
    const invited = await outputOf(pbx1, example('first-two-pbxs.md', 'lampfield invite'))
    expectSameOutput(invited, example('first-two-pbxs.md', 'They connect to'))
    const invitation = invited.split('\n').at(-1)
    const join = example('first-two-pbxs.md', 'lampfield join')
    expectSameOutput(
      await outputOf(pbx2, `echo ${invitation} | ${join}`),
      example('first-two-pbxs.md', 'has joined'),
    )

    // Step 5: connect Asterisk.
    const setup = example('first-two-pbxs.md', 'lampfield asterisk setup')
    await confirm(pbx1, setup)
    expectSameOutput(await confirm(pbx2, setup), example('first-two-pbxs.md', 'The plan:'))
    await untilPrints(() => outputOf(pbx2, status), example('first-two-pbxs.md', 'no alarms'))
    await untilPrints(
      () => outputOf(pbx2, 'lampfield asterisk status'),
      example('asterisk.md', 'link: in step'),
    )
    expect(await pbx2.run("grep '^[^;]' /etc/lampfield/lampfield.conf")).toBe(
      example('install.md', 'mode = bridge').replace('\n\n', '\n').trim(),
    )

    // Step 6: add a hint.
    const hint = example('first-two-pbxs.md', 'exten =>')
    await pbx2.run(`echo '${hint}' >>/etc/asterisk/extensions.conf`)
    await pbx2.run(example('first-two-pbxs.md', 'dialplan reload'))

    // Step 7: make a call.
    const lamp = await (await Phone.connect(pbx2, 200)).watch('100')
    await expect.poll(lamp).toBe('terminated')
    expect(await (await Phone.connect(pbx1, 100)).dial('600')).toBe(200)
    await expect.poll(lamp).toBe('confirmed')
    const showHint = (): Promise<string> =>
      outputOf(pbx2, example('first-two-pbxs.md', 'core show hint'))
    await untilPrints(showHint, example('first-two-pbxs.md', 'State:InUse'))

    // Step 8: stop a server, and start it again.
    await pbx1.run(example('first-two-pbxs.md', 'systemctl stop'))
    await expect.poll(lamp).toBe('terminated')
    await untilPrints(showHint, example('first-two-pbxs.md', 'State:Unavailable'))
    await pbx1.run(example('first-two-pbxs.md', 'systemctl start'))
    await expect.poll(lamp).toBe('confirmed')

    // The troubleshooting page: a call that does not end, a lamp that cannot be turned off, and an
    // Asterisk that has stopped.
    await untilPrints(
      () => outputOf(pbx2, example('troubleshooting.md', 'lampfield explain')),
      example('troubleshooting.md', 'PJSIP/100 is INUSE'),
    )
    await pbx1.console('devstate change Custom:night INUSE')
    await expect.poll(() => pbx2.device('Custom:night')).toBe('INUSE')
    await pbx2.console('devstate change Custom:night NOT_INUSE')
    await untilPrints(
      () => outputOf(pbx2, 'lampfield explain Custom:night'),
      example('troubleshooting.md', 'Custom:night is INUSE'),
    )
    await pbx2.killAsterisk()
    await untilPrints(() => outputOf(pbx2, status), example('troubleshooting.md', '1 alarm'))
  },
)
