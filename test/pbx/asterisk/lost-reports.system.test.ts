/**
 * Tests with a real Asterisk that a node catches up after lost reports, and at no other time. The
 * node authenticates with a realm and a password that are easy to misread.
 */
import { execFileSync } from 'node:child_process'
import { beforeAll, describe, expect, test, type TestContext } from 'vitest'
import { fullDescribe, fullTest } from '../../support/full-level.ts'
import { createHosts } from '../../support/lan.ts'
import { sizeAtLevel } from '../../support/level.ts'
import { hasPrerequisites } from '../../support/machine.ts'
import { fileLifetime } from '../../support/pbx/lifetime.ts'
import { notifyMailboxCommand, plainAsterisk } from '../../support/pbx/plain-asterisk.ts'
import { startPbxServers, type PbxServer } from '../../support/pbx/server.ts'
import { sleep, until } from '../../support/wait.ts'

const globalSection = '[global]\ntype = global\ndefault_realm = Example, Inc.\n'
const template = {
  ...plainAsterisk,
  files: {
    ...plainAsterisk.files,
    'pjsip.conf': globalSection + plainAsterisk.files['pjsip.conf'],
  },
}

/**
 * The shortest useful lifetime of a publication. Asterisk refreshes at most every 5 seconds, so with
 * a shorter one, the node could consider a regular refresh overdue.
 */
const lifetimeSeconds = 5

describe.runIf(hasPrerequisites('root', 'ip', 'nft', 'mmdebstrap'))('a real Asterisk', () => {
  const lifetime = fileLifetime()
  let host: string
  let server: PbxServer

  const setInAsterisk = (name: string, state: string): Promise<unknown> =>
    server.manager.action('Setvar', { Variable: `DEVICE_STATE(Custom:${name})`, Value: state })

  const untilNodeShows = (name: string, state: string): Promise<void> =>
    until(async () => (await server.run(`lampfield get Custom:${name}`)) === state)

  /** Returns a function that counts the lines with `text` that the node has logged since now. */
  async function watchLog(text: string): Promise<() => Promise<number>> {
    // Count on the server, because the debug log of a busy hour has megabytes.
    const count = async (): Promise<number> =>
      Number(await server.run(`awk '/${text}/ { n++ } END { print n + 0 }' /var/log/lampfield`))
    const before = await count()
    return async () => (await count()) - before
  }
  const watchCatchUps = (): Promise<() => Promise<number>> => watchLog('is catching up')

  /** Makes the kernel refuse the matching reports, until the returned function is called. */
  function refuseReports(t: TestContext, match = ''): () => void {
    const nft = (command: string): void =>
      void execFileSync('ip', ['netns', 'exec', host, 'nft', command])
    // Responses pass, because their payload does not begin with "PUBL".
    const rule = `udp dport 5070 @th,64,32 0x5055424c ${match} drop`
    nft(`table inet test { chain output { type filter hook output priority 0; ${rule}; }; }`)
    const allow = (): void => nft('flush ruleset')
    t.onTestFinished(allow)
    return allow
  }

  async function restartWithLifetime(seconds: number): Promise<void> {
    const edit = `s/^expiration=.*/expiration=${seconds}/`
    await server.run(`sed -i '${edit}' /etc/asterisk/pjsip_lampfield.conf`)
    const linksInStep = await watchLog('is in step')
    await server.killAsterisk()
    await server.startAsterisk()
    await until(async () => (await linksInStep()) >= 2)
  }

  beforeAll(async () => {
    ;[host] = createHosts(lifetime, 1)
    server = (await startPbxServers(lifetime, [template], [host]))[0]!
    const config = '/etc/lampfield/lampfield.conf'
    await server.write(config, '[asterisk]\nusername = lampfield\npassword = >se\\;cret\n')
    await server.run(`chmod 600 ${config}`)
    expect(await server.run('lampfield asterisk setup --yes')).toContain('Asterisk is connected')

    await server.run("sed -i '/^type=auth$/a nonce_lifetime=1' /etc/asterisk/pjsip_lampfield.conf")
    await server.console('module reload res_pjsip.so')
    await server.run('lampfield -rx "core set debug 1"')
  })

  test('causes no catch-up in a busy hour, in which nonces expire, or with a reload', async () => {
    expect(await server.console('pjsip show auth lampfield-auth')).toMatch(/nonce_lifetime +: 1$/m)
    const catchUps = await watchCatchUps()
    const rounds = sizeAtLevel({ gate: 2, full: 20 })

    for (let round = 1; round <= rounds; round += 1) {
      const state = round % 2 === 0 ? 'INUSE' : 'RINGING'
      await Promise.all([
        ...Array.from({ length: 300 }, (_, phone) => setInAsterisk(`phone${phone}`, state)),
        server.run(notifyMailboxCommand(round, 0)),
        server.run(`lampfield set Custom:door ${state}`),
      ])
      await until(async () => (await server.device('Custom:door')) === state)
      if (round % 2 === 1) await server.console('core reload')
      await sleep(1100)
    }
    await setInAsterisk('last', 'INUSE')
    await untilNodeShows('last', 'INUSE')

    expect(await server.run('lampfield mwi get 100')).toContain(`${rounds} new`)
    expect(await catchUps()).toBe(0)
  })

  test('causes no catch-up beyond its own reports when it restarts', async () => {
    const repairs = await watchLog('were lost')
    const linksInStep = await watchLog('is in step')

    await server.killAsterisk()
    await server.startAsterisk()
    await until(async () => (await linksInStep()) >= 2)
    await setInAsterisk('restarted', 'INUSE')
    await untilNodeShows('restarted', 'INUSE')

    expect(await repairs()).toBe(0)
  })

  test('has the end of a call repaired that it could not report', async (t) => {
    await setInAsterisk('call', 'INUSE')
    await untilNodeShows('call', 'INUSE')
    const catchUps = await watchCatchUps()

    const allow = refuseReports(t)
    await setInAsterisk('call', 'NOT_INUSE')
    await sleep(500)
    allow()
    expect(await server.run('lampfield get Custom:call')).toBe('INUSE')
    await setInAsterisk('next', 'INUSE')

    await untilNodeShows('call', 'NOT_INUSE')
    expect(await catchUps()).toBe(1)
  })

  fullTest(
    'causes repairs in series of three while reports get lost, and none afterwards',
    async (t) => {
      await Promise.all(Array.from({ length: 100 }, (_, lamp) => setInAsterisk(`${lamp}`, 'INUSE')))
      await untilNodeShows('99', 'INUSE')
      const repairs = await watchLog('were lost')
      const warnings = await watchLog('keep getting lost')

      // Refuse the first report, and then every 50th.
      const allow = refuseReports(t, 'numgen inc mod 50 0')
      await setInAsterisk('0', 'NOT_INUSE')
      await setInAsterisk('1', 'NOT_INUSE')
      await until(async () => (await warnings()) > 0)
      await sleep(20_000)

      // The next report reveals any loss that is still unnoticed.
      allow()
      await setInAsterisk('2', 'NOT_INUSE')
      await untilNodeShows('2', 'NOT_INUSE')

      // Wait for longer than the pause between two series.
      const isQuiet = async (): Promise<boolean> => {
        const before = await repairs()
        await sleep(6000)
        return (await repairs()) === before
      }
      await until(isQuiet)

      // Only the last series, which the end of the loss cuts short, has no warning.
      const lastSeries = (await repairs()) - 3 * (await warnings())
      expect(lastSeries).toBeOneOf([0, 1, 2, 3])
      for (const lamp of ['0', '1']) {
        expect(await server.run(`lampfield get Custom:${lamp}`)).toBe('NOT_INUSE')
      }
    },
  )

  fullDescribe('whose publications have a short lifetime', () => {
    /** Keeps the link of devices busy for a number of lifetimes. */
    async function makeCalls(lifetimes: number): Promise<void> {
      for (let second = 0; second < lifetimes * lifetimeSeconds; second += 1) {
        await setInAsterisk('busy', second % 2 === 0 ? 'INUSE' : 'NOT_INUSE')
        await sleep(1000)
      }
    }

    beforeAll(() => restartWithLifetime(lifetimeSeconds))

    test('causes no catch-up while one link or both are idle', async () => {
      const catchUps = await watchCatchUps()
      const lifetimes = 10

      await makeCalls(lifetimes)
      await sleep(1000 * lifetimes * lifetimeSeconds)

      expect(await catchUps()).toBe(0)
    })

    test('has a voicemail recovered that it lost together with a refresh', async (t) => {
      const allow = refuseReports(t)
      await server.run(notifyMailboxCommand(77, 0))
      await sleep(1500 * lifetimeSeconds)
      allow()
      await makeCalls(3)

      expect(await server.run('lampfield mwi get 100')).toContain('77 new')
    })
  })

  fullDescribe('that stops reporting', () => {
    beforeAll(() => restartWithLifetime(lifetimeSeconds))

    const hasAlarm = async (): Promise<boolean> =>
      (await server.run('lampfield status || true')).includes('reports none')

    test('raises an alarm for as long as it cannot send any report', async (t) => {
      const allow = refuseReports(t)
      await setInAsterisk('unreported', 'RINGING')
      await until(hasAlarm)

      allow()
      await untilNodeShows('unreported', 'RINGING')
      await until(async () => !(await hasAlarm()))
    })

    test('raises an alarm if its module for publishing was unloaded, until it restarts', async () => {
      await server.run('asterisk -rx "module unload res_pjsip_publish_asterisk.so"')
      await server.run('asterisk -rx "module load res_pjsip_publish_asterisk.so"')
      await until(hasAlarm)

      await server.killAsterisk()
      await server.startAsterisk()
      await setInAsterisk('reloaded', 'INUSE')
      await untilNodeShows('reloaded', 'INUSE')
      await until(async () => !(await hasAlarm()))
    })
  })
})
