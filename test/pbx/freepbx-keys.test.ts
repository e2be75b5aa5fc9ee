/** On FreePBX a key does on every server what it does on its own, after nothing but the setup. Phones are the judges. */
import { afterEach, beforeAll, describe, expect, test } from 'vitest'
import { has } from '../machine.ts'
import { example } from '../manual/pages.ts'
import { during, until } from '../wait.ts'
import { freepbx, type FreepbxOptions } from './freepbx.ts'
import { fileLifetime } from './lifetime.ts'
import { hangUpAll, Phone } from './phone.ts'
import { notifyMailbox } from './plain.ts'
import { startPbxServers, type PbxServer } from './server.ts'

const berlin: FreepbxOptions = {
  extensions: [100, 101, 102, 110, 120],
  phones: [100, 101, 102, 110, 120, 99_101, 5001, 5002],
  devices: { 101: [99_101, 5001, 5002] },
  sister: '10.77.0.2',
  routes: { _2XX: [3] },
}
/** It reaches 10X by the trunk and, if that fails, by the carrier; 11X by the carrier alone, also on congestion; 12X by IAX2. */
const paris: FreepbxOptions = {
  extensions: [200, 201],
  phones: [200, 201, 49],
  sister: '10.77.0.1',
  routes: { _10X: [3, 1], _11X: [1], _12X: [4] },
  congested: { _10X: 1, _11X: 1 },
  hasBadNumber: false,
}

describe.runIf(has('root', 'ip', 'mmdebstrap'))('keys on two servers with FreePBX', () => {
  const life = fileLifetime()
  let [a, b] = [] as unknown as [PbxServer, PbxServer]
  const phones = new Map<number, Phone>()
  const phone = (number: number): Phone => phones.get(number)!
  const hangUp = (): Promise<void> => hangUpAll([a, b], [...phones.values()])

  beforeAll(async () => {
    ;[a, b] = (await startPbxServers(life, [freepbx(berlin), freepbx(paris)])) as [PbxServer, PbxServer]
    for (const [server, options] of [
      [a, berlin],
      [b, paris],
    ] as const) {
      for (const user of options.extensions) {
        await server.console(`database put AMPUSER ${user}/device ${user}`)
        await server.console(`database put AMPUSER ${user}/voicemail default`)
      }
      for (const number of options.phones!) phones.set(number, await Phone.plug(server, number))
    }
    await a.console('database put DEVICE 5002/type adhoc')
    await Promise.all([a, b].map((server) => server.run('lampfield asterisk setup --yes')))
  })
  afterEach(hangUp)

  test('a lamp shows each device of a user, also without the context bad-number', async () => {
    const lamp = await phone(200).watch('101')
    for (const device of [101, 99_101, 5001]) {
      await expect.poll(lamp).toBe('terminated')
      await a.manager.action('Originate', { Channel: `PJSIP/${device}`, Application: 'Wait', Async: 'true' })
      await expect.poll(lamp).toBe('early')
      await hangUp()
    }
    // Another user can log in at the adhoc device 5002 at any time.
    expect(await a.run('lampfield settings')).toMatch(/user +101, PJSIP\/5001 /)
    expect((await b.manager.action('ExtensionState', { Exten: '701', Context: 'from-internal' }))['Hint']).toBe('park:701@parkedcalls')
  })

  test('a planned restart of the node leaves the lamp of a further device as it is', async () => {
    const lamp = await phone(200).watch('101')
    await expect.poll(lamp).toBe('terminated')
    await a.manager.action('Originate', { Channel: 'PJSIP/5001', Application: 'Wait', Async: 'true', Timeout: '120000' })
    await expect.poll(lamp).toBe('early')
    await a.run('systemctl restart')
    await during(6000, () => lamp() === 'early')
    await hangUp()
    await expect.poll(lamp).toBe('terminated')
  })

  test.each([
    ['the other server', 200, 101],
    ['the other server, behind IAX2', 200, 120],
    ['the own server', 110, 101],
  ])('** answers a call that rings on %s', async (_, picker, callee) => {
    const lamp = await phone(picker).watch(String(callee))
    await expect.poll(lamp).toBe('terminated')
    expect(await phone(picker).dial(`**${callee}`)).toBe(603)
    const call = phone(100).dial(String(callee))
    await expect.poll(lamp).toBe('early')
    expect([await phone(picker).dial(`**${callee}`), await call]).toEqual([200, 200])
    await until(() => !phone(callee).isRinging)
  })

  test('a pickup never reaches the carrier, although a call does', async () => {
    void phone(100).dial('110')
    await expect.poll(await phone(200).watch('110')).toBe('early')
    expect(await phone(200).dial('**110')).toBeGreaterThan(400)
    // The other server declines, as when the ringing has just ended.
    await a.run('lampfield set PJSIP/102 RINGING')
    await expect.poll(await phone(200).watch('102')).toBe('early')
    expect(await phone(200).dial('**102')).toBeGreaterThan(400)
    expect(phone(49).calls).toEqual([])
    void phone(200).dial('110')
    await expect.poll(() => phone(49).calls).toEqual(['110'])
  })

  test('the voicemail key lights for a mailbox of any server, and opens it on its own server', async () => {
    const lamps = [await phone(200).watch('*98102'), await phone(100).watch('*98102')]
    await a.run(notifyMailbox(1, 0, ['102-default', '102-device']))
    await expect.poll(() => lamps.map((lamp) => lamp())).toEqual(['confirmed', 'confirmed'])
    await a.run(notifyMailbox(0, 1, ['102-default', '102-device']))
    await expect.poll(() => lamps.map((lamp) => lamp())).toEqual(['terminated', 'terminated'])
    expect([await phone(100).dial('*98102'), await phone(200).dial('*98102')]).toEqual([200, 404])
  })

  test('the setup says where pickup cannot work', async () => {
    const setUpWith = async (change: string): Promise<string> => {
      await a.run(`cd /etc/asterisk; cp extensions_additional.conf /var/tmp/; sed -i '${change}' extensions_additional.conf`)
      return a.run('lampfield asterisk setup; cat /var/tmp/extensions_additional.conf >/etc/asterisk/extensions_additional.conf')
    }
    expect(await setUpWith('/^OUT_[34]/d')).toContain('note: Pickup with ** reaches no other server')
    expect(await setUpWith('s/(3,${EXTEN})/(3,${EXTEN:1})/')).toMatch(/note: Pickup .* the trunk sister have one/)
    expect(await a.run('lampfield asterisk setup')).not.toContain('Pickup')
  })

  test('a login lights no lamp on the other server', async () => {
    const [own, other, later] = [await phone(201).watch('*45200*400'), await phone(100).watch('*45200*400'), await phone(100).watch('201')]
    await b.console('devstate change Custom:QUEUE200*400 INUSE')
    await b.console('devstate change Custom:DND201 BUSY')
    await expect.poll(() => [own(), later()]).toEqual(['confirmed', 'confirmed'])
    await during(500, () => other() === 'terminated')
  })

  describe('a queue with an agent of the other server', () => {
    const shows = (state: string): Promise<void> =>
      until(async () => /Ann .*/.exec(await a.console('queue show 400'))![0].includes(state), 20_000)
    async function isRung(): Promise<void> {
      void phone(100).dial('400')
      await until(() => phone(200).isRinging, 20_000)
      await hangUp()
    }
    async function followsPauses(): Promise<void> {
      await phone(200).dial('*46')
      await shows('In use')
      void phone(100).dial('400')
      // The queue rings all its agents at once.
      await until(() => phone(110).isRinging)
      await during(1000, () => !phone(200).isRinging)
      await hangUp()
      await phone(200).dial('*46')
      await shows('Not in use')
      await isRung()
    }

    beforeAll(async () => {
      await a.write('/etc/asterisk/queues_post_custom.conf', example('freepbx.md', 'member =>'))
      await a.console('queue reload all')
    })

    test('does not ring her while she pauses', followsPauses)

    test('follows her after a new setup, and after "Apply Config"', async () => {
      await a.run('lampfield asterisk setup')
      await followsPauses()
      await a.run('touch /etc/asterisk/queues.conf; asterisk -rx "core reload"')
      await followsPauses()
    })

    test('rings her while either node is down', async () => {
      for (const server of [a, b]) {
        await server.run('systemctl stop')
        await until(async () => (await a.device('PJSIP/200')) === 'INVALID')
        await isRung()
        await server.run('systemctl start')
        await until(async () => (await a.device('PJSIP/200')) === 'NOT_INUSE')
      }
    })

    test('is named by --undo', async () => {
      expect(await a.run('lampfield asterisk setup --undo')).toMatch(
        /In the queue 400, the member Ann .*hint:200@lampfield.* will be invalid/,
      )
    })
  })
})
