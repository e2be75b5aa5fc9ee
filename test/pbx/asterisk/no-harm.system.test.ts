/**
 * Compares a real Asterisk with and without Lampfield. The test records what a server shows in a
 * series of calls before the setup, and repeats the calls while the server's node is down.
 */
import { isDeepStrictEqual, stripVTControlCharacters } from 'node:util'
import { expect, test } from 'vitest'
import { atFullLevel } from '../../support/level.ts'
import { hasPrerequisites } from '../../support/machine.ts'
import { freepbx } from '../../support/pbx/freepbx.ts'
import { contactOf, hangUpAll, Phone } from '../../support/pbx/phone.ts'
import {
  notifyMailboxCommand,
  plainAsterisk,
  sipPublicationConfig,
} from '../../support/pbx/plain-asterisk.ts'
import { startPbxServers, type PbxServer, type PbxTemplate } from '../../support/pbx/server.ts'
import { toTuple } from '../../support/tuple.ts'
import { sleep, until } from '../../support/wait.ts'

const slot = 'park:701@parkedcalls'
/** Phone 102 is offline. Each device has a hint, and some have one in lower case too. */
const devices = [
  ...['PJSIP/100', 'PJSIP/101', 'PJSIP/102', 'PJSIP/carrier', 'Custom:door'].flatMap((device) => [
    device,
    device.toLowerCase(),
  ]),
  'Custom:DND100',
  'Queue:sales_avail',
  'MWI:100@default',
  slot,
]

const dialplan = `[own]
${devices.map((device, index) => `exten => ${index},hint,${device}`).join('\n')}
[from-internal-custom]
exten => 500,1,Queue(sales)
exten => 700,1,Answer()
 same => n,Park(,s)
exten => 49,1,Dial(PJSIP/carrier)
`
const queue = `[sales]
strategy = ringall
ringinuse = no
member => PJSIP/100
member => PJSIP/101
member => PJSIP/102
member => Local/door@nowhere,0,Door,Custom:door
`
const offlinePhone = '[102]\ntype = endpoint\naors = 102\n[102]\ntype = aor\nmax_contacts = 1\n'
const voicemail = '[general]\npollmailboxes = yes\n[default]\n100 => 0000,Ann\n'

const endpoint = (name: string | number, number: number): string =>
  `[${name}]\ntype = endpoint\ncontext = from-internal\nallow = ulaw\naors = ${name}\n` +
  `[${name}]\ntype = aor\ncontact = ${contactOf(number)}\n`

/** The setup has to change its modules, its access list and an `identify` section. */
const plainServer: PbxTemplate = {
  suite: plainAsterisk.suite,
  files: {
    'modules.conf':
      '[modules]\nautoload = yes\nnoload = chan_sip.so\nnoload = res_pjsip_messaging.so\n',
    'pjsip.conf': [
      '[udp]\ntype = transport\nprotocol = udp\nbind = 0.0.0.0\n',
      '[acl]\ntype = acl\ndeny = 127.0.0.64/26\n',
      '[carrier]\ntype = identify\nendpoint = carrier\nmatch = 127.0.0.64/26\n',
      '[100-default]\ntype = endpoint\nincoming_mwi_mailbox = 100@default\n',
      endpoint(100, 100) + endpoint(101, 101) + endpoint('carrier', 49) + offlinePhone,
      sipPublicationConfig('10.77.0.99')
        .replace('event = asterisk-devicestate\n', '$&@device_state_filter = [/:]\n')
        .replace('event = asterisk-mwi\n', '$&@mailbox_state_filter = @\n'),
      'device_state_filter = [/:]\nmailbox_state_filter = @\n',
    ].join(''),
    'extensions.conf': `${dialplan}[from-internal]
include => from-internal-custom
exten => 100,1,Dial(PJSIP/100)
exten => **100,1,PickupChan(PJSIP/100,p)
`,
    'queues.conf': queue,
    'voicemail.conf': voicemail,
  },
}

const bareFreepbx = freepbx({
  extensions: [100, 101],
  phones: [100, 101, 5001, 49],
  devices: { 101: [5001] },
})
const freepbxServer: PbxTemplate = {
  ...bareFreepbx,
  files: {
    ...bareFreepbx.files,
    'pjsip_custom_post.conf': offlinePhone,
    'extensions_custom.conf': dialplan,
    'queues_post_custom.conf': queue,
    'voicemail.conf': voicemail,
  },
}

/** Between them, these setups write every setting that the setup knows. */
const setups = [
  {
    name: 'a plain Asterisk of an active pair',
    template: plainServer,
    conf: '[asterisk]\nfollow = dnd\n',
    answers: 'y n n',
    settings: 'asterisk hint_prefix mailbox_storage mode parking_slots sip_listen trunk',
  },
  ...atFullLevel({
    name: 'a FreePBX that is a warm spare',
    template: freepbxServer,
    conf: '[asterisk]\nfollow = dnd, forwarding\n',
    answers: 'y y',
    settings: `asterisk copy_of devices_local hint_prefix mailbox_storage mode password_file
      sip_listen user`,
  }),
]

/** What the users of one server can see and do. */
class Office {
  readonly server: PbxServer
  readonly phones: readonly [ann: Phone, bob: Phone, carrier: Phone]

  constructor(server: PbxServer, phones: Office['phones']) {
    this.server = server
    this.phones = phones
  }

  hangUp(): Promise<void> {
    return hangUpAll([this.server], this.phones)
  }

  untilDeviceIs(device: string, state: string): Promise<void> {
    return until(async () => (await this.server.device(device)) === state)
  }

  /** Calls a number from outside, and waits until `phone` rings. */
  async ring(number: string, phone: Phone): Promise<void> {
    const Channel = `Local/${number}@from-internal/n`
    const call = { Channel, Application: 'Wait', Data: '600', Timeout: '600000', Async: 'true' }
    await this.server.manager.action('Originate', call)
    await until(() => phone.isRinging)
  }

  async setLamps(position: 'on' | 'off'): Promise<void> {
    const isOn = position === 'on'
    await this.server.console(`devstate change Custom:door ${isOn ? 'INUSE' : 'NOT_INUSE'}`)
    await this.server.console(`devstate change Custom:DND100 ${isOn ? 'BUSY' : 'UNAVAILABLE'}`)
    await this.server.run(notifyMailboxCommand(Number(isOn), 0, ['100-default']))
    await this.untilDeviceIs('MWI:100@default', isOn ? 'INUSE' : 'NOT_INUSE')
  }

  /** Returns what the server shows, once that has stopped changing. */
  async observe(): Promise<unknown> {
    for (let previous = await this.#read(); ;) {
      await sleep(300)
      const current = await this.#read()
      if (isDeepStrictEqual(current, previous)) return current
      previous = current
    }
  }

  async #read(): Promise<unknown> {
    const { server } = this
    const hints = await server.console('core show hints')
    const queues = stripVTControlCharacters(await server.console('queue show'))
    const states = await Promise.all(devices.map((device) => server.device(device)))
    return {
      hints: hints.match(/\S+@(own|ext-local) .*State:\w+/g)!.toSorted(),
      members: queues.match(/\S.*\(ringinuse .*(?= has taken)/g)!.toSorted(),
      devices: devices.map((device, index) => `${device} ${states[index]}`),
      ringingPhones: this.phones.map((phone) => phone.isRinging),
    }
  }
}

/** The node fails after the first step, so that the failure meets a call in progress. */
const steps: Readonly<Record<string, (office: Office) => Promise<void>>> = {
  async 'a phone rings'(office) {
    await office.ring('100', office.phones[0])
    await office.untilDeviceIs('PJSIP/100', 'RINGING')
  },
  'the node has failed': async () => {},
  async 'a colleague picks up the call'(office) {
    expect(await office.phones[1].dial('**100')).toBe(200)
    await office.untilDeviceIs('PJSIP/100', 'NOT_INUSE')
  },
  async 'the queue rings its free member'(office) {
    await office.ring('500', office.phones[0])
    await office.untilDeviceIs('PJSIP/100', 'RINGING')
  },
  async 'a call is parked, and another uses the trunk'(office) {
    await office.hangUp()
    expect(await office.phones[0].dial('700')).toBe(200)
    await office.ring('49', office.phones[2])
    await office.untilDeviceIs(slot, 'INUSE')
    await office.untilDeviceIs('PJSIP/carrier', 'RINGING')
  },
  'lamps are turned on': (office) => office.setLamps('on'),
  async 'all is idle again'(office) {
    await office.hangUp()
    await office.setLamps('off')
    await office.untilDeviceIs(slot, 'NOT_INUSE')
  },
}

const signalNode = (signal: string): string => `kill -${signal} $(cat /run/lampfield.pid)`

/** A node that stops can also clear the calls of the other server, so that fault includes some. */
const faults = [
  { name: 'killed', begin: signalNode('KILL'), end: 'systemctl start', remoteCalls: [] },
  { name: 'frozen', begin: signalNode('STOP'), end: signalNode('CONT'), remoteCalls: [] },
  { name: 'stopped', begin: 'systemctl stop', remoteCalls: ['PJSIP/101', 'PJSIP/102'] },
]

test.runIf(hasPrerequisites('root', 'ip', 'mmdebstrap')).for(setups)(
  '$name works as before the setup while its node is down',
  async ({ template, conf, answers, settings }, t) => {
    const [server, other] = toTuple(2, await startPbxServers(t, [template, template]))
    const office = new Office(
      server,
      await Promise.all([
        Phone.connect(server, 100),
        Phone.connect(server, 101),
        Phone.connect(server, 49),
      ]),
    )

    await office.setLamps('off')
    const withoutLampfield = new Map<string, unknown>()
    for (const [step, run] of Object.entries(steps)) {
      await run(office)
      withoutLampfield.set(step, await office.observe())
    }

    // The other server has the same mailbox, and uses its own trunk, queue and parking slot.
    await other.run('lampfield asterisk setup --yes')
    await other.run(notifyMailboxCommand(0, 0, ['100-default']))
    for (const device of ['PJSIP/carrier', 'Queue:sales_avail', slot]) {
      await other.run(`lampfield set ${device} BUSY`)
    }
    await server.write('/etc/lampfield/lampfield.conf', conf)
    await server.run(`printf '%s\\n' ${answers} | lampfield asterisk setup`)
    const written = await server.run('cat /etc/lampfield/lampfield.conf')
    expect(new Set(written.match(/^\w+(?= = .* ; by)/gm))).toEqual(new Set(settings.split(/\s+/)))

    const setOnOther = async (device: string, state: string): Promise<void> => {
      await other.run(`lampfield set ${device} ${state}`)
      await office.untilDeviceIs(device.toLowerCase(), state)
    }
    for (const fault of faults) {
      // These devices have shown the other server's state before the node fails.
      for (const device of ['PJSIP/100', 'Custom:door']) {
        for (const state of ['INUSE', 'NOT_INUSE']) await setOnOther(device, state)
      }

      for (const [step, run] of Object.entries(steps)) {
        if (step === 'the node has failed') {
          for (const phone of fault.remoteCalls) await setOnOther(phone, 'INUSE')
          await server.run(fault.begin)
        }
        await run(office)
        await expect
          .poll(() => office.observe(), { message: `${fault.name}: ${step}` })
          .toEqual(withoutLampfield.get(step))
      }

      if (fault.end === undefined) continue
      await server.run(fault.end)
      await expect.poll(() => server.run('lampfield asterisk status || true')).toContain('in step')
    }
  },
)
