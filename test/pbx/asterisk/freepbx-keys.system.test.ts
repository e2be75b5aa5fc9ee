/**
 * Checks with SIP phones that BLF and feature keys on FreePBX work across servers as they do
 * locally, with no configuration beyond `lampfield asterisk setup`.
 */
import { afterEach, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { parseDeviceState } from '../../../src/pbx/states/device-state.ts'
import { extensionStateOf } from '../../../src/pbx/states/hint.ts'
import { fullDescribe, fullTest } from '../../support/full-level.ts'
import { hasPrerequisites } from '../../support/machine.ts'
import { example } from '../../support/manual-pages.ts'
import { toTuple } from '../../support/tuple.ts'
import { expectThroughout, sleep, until } from '../../support/wait.ts'
import { freepbx, generatedFiles, type FreepbxOptions } from '../../support/pbx/freepbx.ts'
import { fileLifetime } from '../../support/pbx/lifetime.ts'
import { hangUpAll, Phone } from '../../support/pbx/phone.ts'
import { notifyMailboxCommand } from '../../support/pbx/plain-asterisk.ts'
import { startPbxServers, type PbxServer } from '../../support/pbx/server.ts'
import { openWebUi } from '../../support/pbx/web-ui.ts'

const berlin: FreepbxOptions = {
  extensions: [100, 101, 102, 110, 120],
  phones: [100, 101, 102, 110, 120, 99_101, 5001, 5002],
  devices: { 101: [99_101, 5001, 5002] },
  ringGroupMembers: [110, 120],
  sister: '10.77.0.2',
  branch: '10.77.0.3',
  routes: { _2XX: [3], _3XX: [2] },
}
/**
 * The second server. Calls to 10X use the inter-office trunk and fall back to the carrier. Calls to
 * 11X use only the carrier, also on congestion. Calls to 12X use IAX2.
 */
const paris: FreepbxOptions = {
  extensions: [200, 201],
  phones: [200, 201, 49],
  sister: '10.77.0.1',
  routes: { _10X: [3, 1], _11X: [1], _12X: [4] },
  congestionTrunks: { _10X: 1, _11X: 1 },
  hasBadNumberContext: false,
}
/** The third server. Trunk 2 leads to the first server, and trunks 3 and 4 get no response. */
const rome: FreepbxOptions = { extensions: [300, 301], phones: [300, 301], branch: '10.77.0.1' }

/**
 * Returns the dialplan steps that Asterisk runs for a number, by priority. Where several extensions
 * match, each priority comes from the first extension that defines it.
 */
async function stepsOf(
  server: PbxServer,
  number: string,
  context = 'from-internal',
): Promise<Map<number, string>> {
  const listing = await server.run(`asterisk -rx "dialplan show ${number}@${context}"`)
  const steps = [...listing.matchAll(/ (\d+)\. (\w+\(.*\)) +\[/g)]
  return new Map(steps.reverse().map(([, priority, step]) => [Number(priority), step!]))
}

/** Returns the steps of every extension in the dialplan, using a sample number for each pattern. */
async function dialplanOf(server: PbxServer): Promise<Map<string, Map<number, string>>> {
  const file = await server.run('cat /etc/asterisk/extensions_additional.conf')
  const dialplan = new Map<string, Map<number, string>>()
  for (const name of file.match(/(?<=^exten => _?)[^_,]+/gm)!) {
    const number = name.replaceAll('X', '1').replace('.', '101')
    dialplan.set(number, await stepsOf(server, number))
  }
  return dialplan
}

/**
 * Loads the dialplan that FreePBX would generate for `options`, until the current test finishes.
 */
async function changeDialplan(server: PbxServer, options: FreepbxOptions): Promise<void> {
  const file = '/etc/asterisk/extensions_additional.conf'
  const load = async (content: string): Promise<void> => {
    await server.write(file, content)
    await server.console('dialplan reload')
  }

  const before = await server.run(`cat ${file}`)
  onTestFinished(() => load(before))
  await load(generatedFiles(options)['extensions_additional.conf']!)
}

/** Disables the given trunks until the current test finishes. */
async function disableTrunks(server: PbxServer, trunks: readonly number[]): Promise<void> {
  for (const trunk of trunks) {
    const Variable = `OUTDISABLE_${trunk}`
    await server.manager.action('Setvar', { Variable, Value: 'on' })
    onTestFinished(async () => {
      await server.manager.action('Setvar', { Variable, Value: 'off' })
    })
  }
}

describe.runIf(hasPrerequisites('root', 'ip', 'mmdebstrap'))(
  'BLF and feature keys on three servers with FreePBX',
  () => {
    const lifetime = fileLifetime()
    let a: PbxServer
    let b: PbxServer
    let c: PbxServer
    const phones = new Map<number, Phone>()
    let dialplanBefore = new Map<string, Map<number, string>>()
    const phone = (number: number): Phone => phones.get(number)!
    const hangUp = (): Promise<void> => hangUpAll([a, b, c], [...phones.values()])

    /**
     * Calls a number from phone 100, and waits until the BLF lamp for it blinks on phone 200. The
     * lamp must be off first, because the end of the previous call may still be replicating.
     */
    async function ring(number: string): Promise<{ status: Promise<number> }> {
      const lamp = await phone(200).watch(number)
      await expect.poll(lamp).toBe('terminated')
      const status = phone(100).dial(number)
      await expect.poll(lamp).toBe('early')
      return { status }
    }

    /**
     * Rings a number and picks up the call from phone 200. Waits until the parties are bridged,
     * because Asterisk answers before that, and only a bridged call can be transferred.
     */
    async function pickUpCallFor(number: string): Promise<void> {
      const call = await ring(number)
      const firstEventIndex = b.manager.events.length
      expect(await phone(200).dial(`**${number}`)).toBe(200)
      expect(await call.status).toBe(200)
      await until(() =>
        b.manager.events
          .slice(firstEventIndex)
          .some(({ BridgeNumChannels }) => BridgeNumChannels === '2'),
      )
    }

    beforeAll(async () => {
      ;[a, b, c] = toTuple(3, await startPbxServers(lifetime, [berlin, paris, rome].map(freepbx)))
      for (const [server, options] of [
        [a, berlin],
        [b, paris],
        [c, rome],
      ] as const) {
        for (const user of options.extensions) {
          await server.console(`database put AMPUSER ${user}/device ${user}`)
          await server.console(`database put AMPUSER ${user}/voicemail default`)
          await server.console(`database put DEVICE ${user}/dial PJSIP/${user}`)
        }
        for (const number of options.phones!) {
          phones.set(number, await Phone.connect(server, number))
        }
      }
      await a.console('database put DEVICE 5002/type adhoc')
      dialplanBefore = await dialplanOf(a)
      await Promise.all([a, b, c].map((server) => server.run('lampfield asterisk setup --yes')))
    })
    afterEach(hangUp)

    test('a lamp shows each device of a user, also without the context bad-number', async () => {
      const lamp = await phone(200).watch('101')
      for (const device of [101, 99_101, 5001]) {
        await expect.poll(lamp).toBe('terminated')
        await a.manager.action('Originate', {
          Channel: `PJSIP/${device}`,
          Application: 'Wait',
          Async: 'true',
        })
        await expect.poll(lamp).toBe('early')
        await hangUp()
      }
      // The ad hoc device 5002 must not be assigned to user 101, because another user can log in
      // there at any time.
      expect(await a.run('lampfield settings')).toMatch(/user +101, PJSIP\/5001 /)
      expect(
        (await b.manager.action('ExtensionState', { Exten: '701', Context: 'from-internal' }))[
          'Hint'
        ],
      ).toBe('park:701@parkedcalls')
    })

    fullTest.runIf(hasPrerequisites('chromium'))(
      'the web UI of another server shows each person as her hint does',
      async () => {
        const rows = berlin.extensions.map((user) => `${user},User ${user}`).join('\n')
        await a.run(`echo 'key,value\n${rows}' | lampfield db import - cidname`)
        const page = await openWebUi(b, '?group=person')

        async function readHintAndTile(user: number): Promise<unknown[]> {
          const hints = await a.console('core show hints')
          const hint = new RegExp(`^ *${user}@ext-local .*State:(\\S+)`, 'm').exec(hints)?.[1]
          const tile = await page.getAttribute(`[data-person="${user}"]`, 'data-state')
          return [hint, extensionStateOf([parseDeviceState(tile!)]).text]
        }
        async function expectStates(states: Record<number, string>): Promise<void> {
          for (const user of berlin.extensions) {
            const state = states[user] ?? 'Idle'
            await expect.poll(() => readHintAndTile(user)).toEqual([state, state])
          }
        }

        for (const device of [101, 99_101, 5001]) {
          await expectStates({})
          const call = phone(device).dial('102')
          await expectStates({ 101: 'InUse', 102: 'Ringing' })
          expect([await phone(100).dial('**102'), await call]).toEqual([200, 200])
          await expectStates({ 100: 'InUse', 101: 'InUse' })
          await hangUp()
        }

        await a.console('devstate change Custom:DND102 BUSY')
        await expectStates({ 102: 'Busy' })
        expect(await page.innerText('[data-person="102"]')).toContain('Do not disturb')
        await a.console('devstate change Custom:DND102 UNAVAILABLE')
        await expectStates({})
      },
    )

    fullTest('a planned restart does not change the BLF lamp of a second phone', async () => {
      const lamp = await phone(200).watch('101')
      await expect.poll(lamp).toBe('terminated')
      await a.manager.action('Originate', {
        Channel: 'PJSIP/5001',
        Application: 'Wait',
        Async: 'true',
        Timeout: '120000',
      })
      await expect.poll(lamp).toBe('early')
      await a.run('systemctl restart')
      await expectThroughout(6000, () => lamp() === 'early')
      await hangUp()
      await expect.poll(lamp).toBe('terminated')
    })

    test.each([
      ['the other server', 200, 101],
      ['the other server, over an IAX2 trunk', 200, 120],
      ['the same server', 110, 101],
    ])('** answers a call that rings on %s', async (_, picker, callee) => {
      const lamp = await phone(picker).watch(String(callee))
      await expect.poll(lamp).toBe('terminated')
      expect(await phone(picker).dial(`**${callee}`)).toBe(603)
      const call = phone(100).dial(String(callee))
      await expect.poll(lamp).toBe('early')
      expect([await phone(picker).dial(`**${callee}`), await call]).toEqual([200, 200])
      await until(() => !phone(callee).isRinging)
    })

    test('a member of a ring group picks up its call with **600', async () => {
      const call = phone(102).dial('600')
      await until(() => phone(110).isRinging && phone(120).isRinging)

      expect(await phone(100).dial('**600')).toBe(603)
      expect(await phone(110).dial('**600')).toBe(200)
      expect(await call).toBe(200)
    })

    test('a ring group that gets the number of a deleted member is picked up without a new setup', async () => {
      const extensions = [100, 101, 102, 120]
      await changeDialplan(a, { ...berlin, extensions, group: 110, ringGroupMembers: [102, 120] })

      const call = phone(100).dial('110')
      await until(() => phone(102).isRinging && phone(120).isRinging)

      expect(await phone(120).dial('**110')).toBe(200)
      expect(await call).toBe(200)
    })

    test('a new member of a ring group is picked up on another server without a new setup', async () => {
      await changeDialplan(b, { ...paris, ringGroupMembers: [102] })

      await pickUpCallFor('102')
    })

    fullTest(
      'a custom **55 in an included context keeps working, and the setup notes the drawback',
      async () => {
        const custom = '/etc/asterisk/extensions_custom.conf'
        const before = await b.run(`cat ${custom}`)
        const door = `exten => **55,1,NoOp()\n${' same => n,NoOp()\n'.repeat(2)} same => n,Answer()\n same => n,Wait(5)\n`
        const status = (): Promise<string> => b.run('lampfield asterisk status || true')

        await b.write(custom, `${before}\n[from-internal-custom]\ninclude => door\n[door]\n${door}`)
        await changeDialplan(b, { ...paris, ringGroupMembers: [102] })
        expect(await status()).toMatch(/must run again.*\*\*55/)
        expect(await b.run('lampfield asterisk setup')).toMatch(
          /note: .*each change of a ring group.*\*\*55 at \S+extensions_custom.conf:8.*into \[from-internal-custom\]/,
        )
        expect(await phone(200).dial('**55')).toBe(200)
        await hangUp()
        await pickUpCallFor('102')
        await hangUp()

        await changeDialplan(b, paris)
        expect(await status()).toContain('must run again')

        await b.write(custom, `${before}\n[from-internal-custom]\n${door}`)
        expect(await b.run('lampfield asterisk setup')).not.toContain('ring group')
        expect(await phone(200).dial('**55')).toBe(200)
      },
    )

    fullTest(
      'the setup replaces no dialplan step but the hang-up after a failed Pickup()',
      async () => {
        const replaced: string[] = []
        for (const [number, steps] of await dialplanOf(a)) {
          const before = dialplanBefore.get(number)!
          for (const [priority, step] of steps) {
            if (step === before.get(priority)) continue
            const previous = before.get(priority - 1)?.split('(')[0]
            // A step before the failed Pickup() does not count as replaced if the original step still
            // runs in a subroutine.
            if (previous !== 'Pickup' && step.includes('lampfield-own-step')) {
              const subroutine = await stepsOf(a, number, 'lampfield-own-step')
              if (subroutine.get(priority) === before.get(priority)) continue
            }
            replaced.push(`${number}: ${before.get(priority)} after ${previous}`)
          }
        }

        expect(replaced).toEqual([
          '**101: Hangup() after Pickup',
          '**110: Hangup() after Pickup',
          '**120: Hangup() after Pickup',
        ])
      },
    )

    test('a pickup never reaches the carrier, although a call does', async () => {
      await pickUpCallFor('110')
      await hangUp()
      // Fake a ringing state, so that the other server declines the pickup, as it does when the
      // ringing has just stopped.
      await a.run('lampfield set PJSIP/102 RINGING')
      onTestFinished(async () => void (await a.run('lampfield set PJSIP/102 NOT_INUSE')))
      await expect.poll(await phone(200).watch('102')).toBe('early')
      expect(await phone(200).dial('**102')).toBeGreaterThan(400)
      expect(phone(49).calls).toEqual([])
      void phone(200).dial('110')
      await expect.poll(() => phone(49).calls).toEqual(['110'])
    })

    test('a pickup uses the next trunk when one is disabled', async () => {
      await disableTrunks(b, [3])
      await pickUpCallFor('101')
      expect(await b.console('core show channels concise')).toContain('IAX2/sister')
    })

    test('a call that was picked up can be transferred to an outside number', async () => {
      await pickUpCallFor('101')

      const channels = (await b.console('core show channels concise')).match(/^[^!\n]+/gm)!
      expect(channels).toHaveLength(2)
      for (const channel of channels) {
        const [, variables] = /Variables:([^]*?)CDR Variables/.exec(
          await b.console(`core show channel ${channel}`),
        )!
        // No variable of the pickup may remain on the channel: neither trunk settings (OUT...) nor
        // lower-case names, since Asterisk and FreePBX name their variables in capitals.
        expect(variables).not.toMatch(/^(OUT|[a-z])/m)
      }
      await phone(200).transfer('119')
      await expect.poll(() => phone(49).calls, { timeout: 10_000 }).toContain('119')
    })

    test('a call that was picked up has the number of the extension, also after a transfer', async () => {
      await pickUpCallFor('101')
      expect.soft(phone(200).connectedNumber).toBe('101')

      await phone(200).transfer('118')
      await expect.poll(() => phone(49).calls).toContain('118')
      expect(phone(49).callerId).toBe('101')
    })

    test('when two people pick up the same call across a slow link, exactly one gets it', async () => {
      const call = await ring('102')
      // Freeze Asterisk, so that the first pickup is still in flight when the second one starts.
      await a.run('kill -STOP $(cat /run/asterisk/asterisk.pid)')
      const first = phone(200).dial('**102')
      await sleep(80)
      const second = phone(201).dial('**102')
      await sleep(200)
      await a.run('kill -CONT $(cat /run/asterisk/asterisk.pid)')

      expect([await first, await second].filter((status) => status === 200)).toHaveLength(1)
      expect(await call.status).toBe(200)
    })

    fullDescribe('through the head office', () => {
      /**
       * Waits until all three servers see the number ringing. Each server that forwards a pickup
       * checks its local Asterisk, which can lag behind the BLF lamp of the phone.
       */
      async function untilRingingOnAll(number: string): Promise<void> {
        await expect.poll(await phone(200).watch(number)).toBe('early')
        for (const server of [a, c]) {
          await expect.poll(() => server.device(`PJSIP/${number}`)).toBe('RINGING')
        }
      }

      /**
       * Dials a pickup for a user that no server has, so that every server forwards it. Returns
       * functions that list the trunks on which the pickup entered and left the head office.
       */
      async function pickUpUnknownUser(
        number: string,
      ): Promise<Record<'in' | 'out', () => string[]>> {
        await c.run(`lampfield set PJSIP/${number} RINGING`)
        await untilRingingOnAll(number)
        const firstEventIndex = a.manager.events.length
        expect(await phone(200).dial(`**${number}`)).toBeGreaterThan(400)
        for (const server of [a, b, c]) {
          await expect.poll(() => server.console('core show channels concise')).toBe('')
        }

        const trunksWith = (extension: string): string[] =>
          a.manager.events
            .slice(firstEventIndex)
            .filter(({ Event, Exten }) => Event === 'Newchannel' && Exten === extension)
            .map(({ Channel }) => Channel!.split('-')[0]!)
        // Outgoing channels are recognisable because Asterisk gives them the extension `s`.
        return { in: () => trunksWith(`**${number}`), out: () => trunksWith('s') }
      }

      test('a branch picks up a call of another branch', async () => {
        const call = phone(300).dial('301')
        await untilRingingOnAll('301')
        expect(await phone(200).dial('**301')).toBe(200)
        expect(await call).toBe(200)
      })

      test('a pickup that finds no call tries each trunk once, and does not loop', async () => {
        await disableTrunks(c, [3, 4])

        const trunks = await pickUpUnknownUser('555')

        await expect.poll(trunks.in).toEqual(['PJSIP/sister', 'PJSIP/branch', 'IAX2/sister'])
        await expect.poll(trunks.out).toEqual(['PJSIP/branch', 'PJSIP/sister', 'IAX2/sister'])
      })

      test('a pickup that finds no call also ends when a trunk of a branch does not answer', async () => {
        const trunks = await pickUpUnknownUser('556')

        expect(trunks.in().slice(0, 2)).toEqual(['PJSIP/sister', 'PJSIP/branch'])
        // The picking server tries two trunks for 5 s each, and the head office forwards a number
        // at most once every 5 s, which allows three attempts.
        const toBranch = trunks.out().filter((trunk) => trunk === 'PJSIP/branch')
        expect(toBranch.length).toBeLessThanOrEqual(3)
      })
    })

    fullTest(
      'the commands of the manual clear the lamp and AstDB key of a deleted extension',
      async () => {
        await b.console('database put DND 110 YES')
        await b.console('devstate change Custom:DND110 BUSY')
        await expect.poll(() => a.run('lampfield get Custom:DND110')).toContain('BUSY')

        await b.run(example('troubleshooting.md', 'database del DND'))
        expect(await b.console('database show DND')).not.toContain('/DND/110')
        await expect.poll(() => a.run('lampfield get Custom:DND110')).not.toContain('BUSY')
      },
    )

    test('the voicemail key lights on all servers, but opens only a local mailbox', async () => {
      const lamps = [await phone(200).watch('*98102'), await phone(100).watch('*98102')]
      await a.run(notifyMailboxCommand(1, 0, ['102-default', '102-device']))
      await expect.poll(() => lamps.map((lamp) => lamp())).toEqual(['confirmed', 'confirmed'])
      await a.run(notifyMailboxCommand(0, 1, ['102-default', '102-device']))
      await expect.poll(() => lamps.map((lamp) => lamp())).toEqual(['terminated', 'terminated'])
      expect([await phone(100).dial('*98102'), await phone(200).dial('*98102')]).toEqual([200, 404])
    })

    fullTest('the setup notes that no trunk has the context from-internal', async () => {
      const setUpWith = async (change: string): Promise<string> => {
        await a.run(
          `cd /etc/asterisk; cp extensions_additional.conf /var/tmp/; sed -i '${change}' extensions_additional.conf`,
        )
        return a.run(
          'lampfield asterisk setup; cat /var/tmp/extensions_additional.conf >/etc/asterisk/extensions_additional.conf',
        )
      }
      expect(await setUpWith('/^OUT_[234]/d')).toContain(
        'note: Pickup with ** reaches no other server',
      )
      // A pickup dials the trunks directly, so a route that strips a prefix needs no note.
      expect(await setUpWith('s/(3,${EXTEN})/(3,${EXTEN:1})/')).not.toContain('Pickup')
      expect(await a.run('lampfield asterisk setup')).not.toContain('Pickup')
    })

    /**
     * Edits an Asterisk file on the third server with `sed` until the test finishes, runs the
     * setup, and returns its output.
     */
    async function setUpWithEdit(name: string, script: string): Promise<string> {
      const file = `/etc/asterisk/${name}`
      onTestFinished(async () => void (await c.run(`mv ${file}.old ${file}`)))
      await c.run(`sed -i.old '${script}' ${file}; asterisk -rx "dialplan reload"`)
      return c.run('lampfield asterisk setup')
    }

    fullTest(
      'the setup notes an IAX2 trunk that has from-internal only in its incoming section',
      async () => {
        const script = 's/friend/peer/; s/^context/[sister-in]\\ntype=user\\n&/'

        expect(await setUpWithEdit('iax.conf', script)).toMatch(
          /note: Pickup .*\[sister-in\].* to the outgoing section/,
        )
      },
    )

    fullTest('the setup notes a disabled feature code for pickup', async () => {
      const script = '/^.app-pickup.$/,/Hangup/d'

      expect(await setUpWithEdit('extensions_additional.conf', script)).toMatch(
        /note: Pickup .*enable Directed Call Pickup/,
      )
    })

    test('a queue login lights no lamp on the other server', async () => {
      const [own, other, later] = [
        await phone(201).watch('*45200*400'),
        await phone(100).watch('*45200*400'),
        await phone(100).watch('201'),
      ]
      await b.console('devstate change Custom:QUEUE200*400 INUSE')
      await b.console('devstate change Custom:DND201 BUSY')
      await expect.poll(() => [own(), later()]).toEqual(['confirmed', 'confirmed'])
      await expectThroughout(500, () => other() === 'terminated')
    })

    fullDescribe('a queue with an agent of the other server', () => {
      const untilAgentIs = (state: string): Promise<void> =>
        until(
          async () => /Ann .*/.exec(await a.console('queue show 400'))![0].includes(state),
          20_000,
        )
      async function expectAgentRings(): Promise<void> {
        void phone(100).dial('400')
        await until(() => phone(200).isRinging, 20_000)
        await hangUp()
      }
      async function expectFollowsPauses(): Promise<void> {
        await phone(200).dial('*46')
        await untilAgentIs('In use')
        void phone(100).dial('400')
        // The queue rings all its agents at once, so the paused agent would ring together with 110.
        await until(() => phone(110).isRinging)
        await expectThroughout(1000, () => !phone(200).isRinging)
        await hangUp()
        await phone(200).dial('*46')
        await untilAgentIs('Not in use')
        await expectAgentRings()
      }

      beforeAll(async () => {
        await a.write('/etc/asterisk/queues_post_custom.conf', example('freepbx.md', 'member =>'))
        await a.console('queue reload all')
      })

      test('does not ring the agent while she is paused', expectFollowsPauses)

      test('still tracks the agent after a new setup, and after "Apply Config"', async () => {
        await a.run('lampfield asterisk setup')
        await expectFollowsPauses()
        await a.run('touch /etc/asterisk/queues.conf; asterisk -rx "core reload"')
        await expectFollowsPauses()
      })

      test('rings the agent while either node is down', async () => {
        for (const server of [a, b]) {
          await server.run('systemctl stop')
          await until(async () => (await a.device('PJSIP/200')) === 'INVALID')
          await expectAgentRings()
          await server.run('systemctl start')
          await until(async () => (await a.device('PJSIP/200')) === 'NOT_INUSE')
        }
      })

      test('--undo lists the agent as a member that becomes invalid', async () => {
        expect(await a.run('lampfield asterisk setup --undo')).toMatch(
          /In the queue 400, the member Ann .*hint:200@lampfield.* will be invalid/,
        )
      })
    })
  },
)
