/**
 * Tests clusters of mixed releases. Servers are upgraded one at a time, so an earlier release and
 * the current one may share a cluster for days.
 */
import { spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'

import { setTimeout } from 'node:timers/promises'
import { describe, expect, test, type TestContext } from 'vitest'
import { ifNotFound, wasFound } from '../../src/app/api/client/fallbacks.ts'
import { version } from '../../src/engine/basics/version.ts'
import { ApiClient } from '../../src/app/api/client/client.ts'
import type { DeviceState } from '../../src/index.ts'
import { bundle, bundleRevision } from '../support/bundle.ts'
import { atFullLevel } from '../support/level.ts'
import { makeTempDirectory } from '../support/machine.ts'
import { supportedReleases, revisions, type Release } from '../support/releases.ts'
import { toTuple } from '../support/tuple.ts'
import { until } from '../support/wait.ts'
import { sharedKeyFile } from '../support/home.ts'
import { Lan } from '../support/lan.ts'

const directory = makeTempDirectory()
const currentProgram = await bundle('src/app/cli/main.ts')

/** A network namespace with a data directory, on which any release of the daemon can run. */
class Host {
  readonly client: ApiClient
  #process: ChildProcess | undefined

  constructor(
    readonly test: TestContext,
    readonly host: string,
  ) {
    this.client = new ApiClient(join(directory, host))
  }

  /** Starts the given release of the daemon, and waits until its API responds. */
  async start(release: Release | 'current'): Promise<void> {
    const program =
      release === 'current' ? currentProgram : await bundleRevision(revisions[release])
    const command = ['netns', 'exec', this.host, process.execPath, program, 'start']
    const flags = [
      '--data-dir',
      this.client.dataDirectory,
      '--name',
      this.host,
      '--log-level',
      'error',
      '--key-file',
      sharedKeyFile(),
    ]
    const started = (this.#process = spawn('ip', [...command, ...flags], {
      stdio: ['ignore', 'inherit', 'inherit'],
    }))
    this.test.onTestFinished(() => void started.kill('SIGKILL'))
    await until(async () => {
      expect(started.exitCode, 'the program runs').toBe(null)
      return this.client.request('getNode').then(
        () => true,
        () => false,
      )
    })
  }

  async stop(signal: NodeJS.Signals): Promise<void> {
    this.#process!.kill(signal)
    await once(this.#process!, 'exit')
  }

  untilShows(device: string, state: DeviceState): Promise<void> {
    return until(
      async () => (await this.client.request('getDeviceState', { key: device })).state === state,
    )
  }
}

/**
 * Measures the longest time for which any host showed a device state other than the one last set.
 */
class LampDivergenceMonitor {
  /**
   * The state last set for each device. Other hosts show the previous one until the change arrives.
   */
  readonly lamps: Map<string, DeviceState> = new Map()
  /**
   * Writes whose response was lost. A stopping daemon may or may not have applied such a write, so
   * both the old and the new state are accepted.
   */
  readonly #unacknowledged = new Map<string, DeviceState>()
  longestMs = 0
  #wrongSince = new Map<string, number>()
  #isStopped = false
  readonly #done: Promise<unknown>

  constructor(hosts: readonly Host[]) {
    this.#done = Promise.all(hosts.map((host) => this.#watch(host)))
  }

  /**
   * Sets a device state and records it as expected. The write may fail while the daemon is being
   * upgraded.
   */
  async set({ client }: Host, lamp: string, state: DeviceState): Promise<void> {
    try {
      await client.request('setDeviceState', { key: lamp, query: { deviceState: state } })
      this.lamps.set(lamp, state)
      this.#unacknowledged.delete(lamp)
    } catch (error) {
      const { cause } = error as { cause?: NodeJS.ErrnoException }
      if (cause?.code === 'ECONNRESET') this.#unacknowledged.set(lamp, state)
    }
  }

  async end(): Promise<void> {
    this.#isStopped = true
    await this.#done
  }

  async #watch({ host, client }: Host): Promise<void> {
    while (!this.#isStopped) {
      const now = performance.now()
      const expected = [...this.lamps]
      // The request fails while the host's daemon is being upgraded, which does not count as a
      // wrong state.
      const shown = await client
        .request('listDeviceStates', { query: { pattern: 'Custom:lamp*' } })
        .catch(() => undefined)
      for (const [lamp, state] of expected) {
        const key = `${host} ${lamp}`
        const states = [state, this.#unacknowledged.get(lamp)]
        const isRight =
          shown === undefined ||
          shown.some((device) => device.name === lamp && states.includes(device.state)) ||
          this.lamps.get(lamp) !== state
        if (isRight) this.#wrongSince.delete(key)
        else {
          const since = this.#wrongSince.get(key) ?? now
          this.#wrongSince.set(key, since)
          this.longestMs = Math.max(this.longestMs, performance.now() - since)
        }
      }
      await setTimeout(100)
    }
  }
}

describe('a cluster of mixed releases', () => {
  test.for(
    supportedReleases.flatMap((release) => [
      [`release ${release} joins the current release`, release, 'current'] as const,
      ...atFullLevel([`the current release joins release ${release}`, 'current', release]),
    ]),
  )(
    'exchanges states and detects failures: %s',
    { timeout: 120_000 },
    async ([, joining, waiting], t) => {
      const { hosts } = new Lan(t, 2)
      const [a, b] = toTuple(
        2,
        hosts.map((host) => new Host(t, host)),
      )
      await a.start(waiting)
      // Write before the second node starts, so that it has to fetch these states with a sync.
      for (let number = 0; number < 50; number += 1) {
        await a.client.request('setDeviceState', {
          key: `PJSIP/${number}`,
          query: { deviceState: 'INUSE' },
        })
      }
      await a.client.request('setMailbox', {
        key: '100@default',
        query: { newMessages: 1, oldMessages: 0 },
      })
      await b.start(joining)
      await b.untilShows('PJSIP/0', 'INUSE')
      await b.untilShows('PJSIP/49', 'INUSE')
      await until(
        async () =>
          (
            await b.client
              .request('getMailbox', { key: '100@default' })
              .catch(ifNotFound(undefined))
          )?.new_messages === 1,
      )
      await b.client.request('setDeviceState', {
        key: 'PJSIP/0',
        query: { deviceState: 'RINGING' },
      })
      await a.untilShows('PJSIP/0', 'RINGINUSE')
      for (const { client } of [a, b]) {
        expect(await client.request('check')).toMatchObject({
          agreed: true,
          members: [{ verdict: 'agrees' }],
          alarms: [],
        })
        const { members } = await client.request('timeRoundTrips', { query: { changes: 3 } })
        expect(members.map(({ changeMs }) => changeMs.length)).toEqual([3])
      }

      await a.stop('SIGKILL')
      await b.untilShows('PJSIP/49', 'INVALID')
      await a.start(waiting)
      await a.untilShows('PJSIP/0', 'RINGING')
      await b.stop('SIGKILL')
      await a.untilShows('PJSIP/0', 'INVALID')
    },
  )

  test.for(supportedReleases)(
    'keeps its states while three servers of %s are upgraded in turn, and downgraded again',
    async (release, t) => {
      const lan = new Lan(t, 3)
      const hosts = lan.hosts.map((host) => new Host(t, host))
      const seesOthersAlive = async ({ client }: Host): Promise<boolean> =>
        (await client.request('listMembers')).filter(
          ({ status, complete }) => status === 'alive' && complete,
        ).length === 2
      await Promise.all(hosts.map((host) => host.start(release)))
      for (const host of hosts) await until(() => seesOthersAlive(host))
      const monitor = new LampDivergenceMonitor(hosts)
      let isOver = false
      // Simulate an application on each host that keeps toggling a device, even while its daemon is
      // down.
      const programs = hosts.map(async (host, index) => {
        for (let turn = 0; !isOver; turn += 1) {
          await monitor.set(host, `Custom:lamp${index}`, turn % 2 === 0 ? 'INUSE' : 'NOT_INUSE')
          await setTimeout(300)
        }
      })
      await until(() => monitor.lamps.size === 3)
      let restartMs = 0
      for (const target of ['current', release] as const) {
        for (const host of hosts) {
          await setTimeout(2000)
          const startedAt = performance.now()
          // Stop the daemon with SIGUSR2, the signal that systemd sends for a restart.
          await host.stop('SIGUSR2')
          await host.start(target)
          await until(() => seesOthersAlive(host))
          restartMs = Math.max(restartMs, performance.now() - startedAt)
        }

        const expectedVersion = target === 'current' ? version : `${release}.0`
        for (const { client } of hosts) {
          await expect
            .poll(async () => (await client.request('listMembers')).map((member) => member.version))
            .toEqual(hosts.map(() => expectedVersion))
          await expect.poll(() => client.request('check')).toMatchObject({ agreed: true })
        }
      }
      await setTimeout(2000)
      isOver = true
      await Promise.all(programs)
      await monitor.end()
      process.stderr.write(
        `a restart took up to ${Math.round(restartMs)} ms, and a lamp was wrong for up to ${Math.round(monitor.longestMs)} ms\n`,
      )
      expect(monitor.longestMs).toBeLessThan(restartMs)
      for (const { client } of hosts) {
        expect(await client.request('check')).toMatchObject({ agreed: true, members: [{}, {}] })
      }
    },
  )

  test.for(supportedReleases)(
    'shares values, deletions and expiries with %s, across its upgrade',
    async (release, t) => {
      const [old, upgraded] = toTuple(
        2,
        new Lan(t, 2).hosts.map((host) => new Host(t, host)),
      )
      const expectBothShow = async (...keys: readonly string[]): Promise<void> => {
        for (const { client } of [old, upgraded]) {
          await expect
            .poll(async () =>
              (await client.request('listValues', { query: {} })).map(({ key }) => key),
            )
            .toEqual(keys)
          await expect
            .poll(() => client.request('check'))
            .toMatchObject({ agreed: true, members: [{ verdict: 'agrees' }], alarms: [] })
        }
      }
      await Promise.all([old.start(release), upgraded.start('current')])
      for (const key of ['old/1', 'old/2']) {
        await old.client.request('putValue', { key, query: { value: 'x' } })
      }
      await upgraded.client.requestBulk('importValues', {
        query: {},
        body: { values: ['new/1', 'new/2'].map((key) => ({ key, value: 'x' })) },
      })
      await old.client.request('putValue', {
        key: 'old/brief',
        query: { value: 'x', ttlMs: 600_000 },
      })
      await upgraded.client.request('putValue', {
        key: 'new/brief',
        query: { value: 'x', ttlMs: 600_000 },
      })
      await expectBothShow('new/1', 'new/2', 'new/brief', 'old/1', 'old/2', 'old/brief')
      await wasFound(old.client.request('deleteValue', { key: 'new/2' }))
      await wasFound(upgraded.client.request('deleteValue', { key: 'old/2' }))
      await old.client.request('putValue', { key: 'old/brief', query: { value: 'x', ttlMs: 500 } })
      await upgraded.client.request('putValue', {
        key: 'new/brief',
        query: { value: 'x', ttlMs: 500 },
      })
      await expectBothShow('new/1', 'old/1')
      await old.stop('SIGUSR2')
      await old.start('current')
      await expectBothShow('new/1', 'old/1')
    },
  )
})
