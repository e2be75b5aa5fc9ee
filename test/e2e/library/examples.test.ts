/**
 * Runs each application in test/examples on three servers that discover each other. Each test kills
 * one server, and finally checks that two servers stop cleanly, on SIGINT and on SIGTERM.
 */
import { execFileSync, spawn, type ChildProcess } from 'node:child_process'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test, type TestContext } from 'vitest'
import { bundle } from '../../support/bundle.ts'
import { makeTempDirectory } from '../../support/machine.ts'
import { Lan } from '../../support/lan.ts'
import { toTuple } from '../../support/tuple.ts'

const directory = makeTempDirectory()
const root = join(import.meta.dirname, '../../..')

class ExampleProcess {
  #process!: ChildProcess
  /** The standard output of this server, accumulated across restarts. */
  output = ''

  constructor(
    readonly test: TestContext,
    readonly file: string,
    readonly host: string,
  ) {
    this.start()
    test.onTestFinished(() => this.kill())
  }

  start(): void {
    const cwd = join(directory, this.host)
    mkdirSync(cwd, { recursive: true })
    this.#process = spawn('ip', ['netns', 'exec', this.host, process.execPath, this.file], {
      cwd,
      stdio: ['ignore', 'pipe', 'inherit'],
    })
    this.#process.stdout!.on('data', (data) => void (this.output += data))
  }

  kill(): void {
    this.#process.kill('SIGKILL')
  }

  async expectCleanStop(signal: NodeJS.Signals): Promise<void> {
    this.#process.kill(signal)
    await expect.poll(() => this.#process.exitCode ?? this.#process.signalCode).not.toBeNull()
    expect(this.#process.exitCode, `the exit code after ${signal}`).toBe(0)
  }

  /**
   * Sends an HTTP request to the example from its own host. Returns undefined if it is not running.
   */
  request(path: string, method = 'GET'): string | undefined {
    try {
      const command = [
        'netns',
        'exec',
        this.host,
        'curl',
        '-sS',
        '-X',
        method,
        `http://127.0.0.1:8080/${path}`,
      ]
      return execFileSync('ip', command, { encoding: 'utf8', stdio: 'pipe' })
    } catch {
      return undefined
    }
  }
}

async function startThreeProcesses(
  context: TestContext,
  name: string,
): Promise<[ExampleProcess, ExampleProcess, ExampleProcess]> {
  const { hosts } = new Lan(context, 3)
  const file = await bundle(`test/examples/${name}.ts`)
  return toTuple(
    3,
    hosts.map((host) => new ExampleProcess(context, file, host)),
  )
}

describe('the examples on three servers', () => {
  test('presence shows a user online while any server has a connection', async (context) => {
    const servers = await startThreeProcesses(context, 'presence')
    const [a, b, c] = servers
    /** Connects a simulated browser for a user. `shown` returns the latest list of online users. */
    const open = (server: ExampleProcess, user: string): { shown(): string; close(): void } => {
      const source = `import { WebSocket } from 'ws'
      const connect = () => new WebSocket('ws://127.0.0.1:8080/${user}')
        .on('message', (data) => console.log(JSON.parse(data).join())).on('error', () => setTimeout(connect, 100))
      connect()`
      const node = [process.execPath, '--input-type=module', '-e', source]
      const browser = spawn('ip', ['netns', 'exec', server.host, ...node], {
        cwd: root,
        stdio: ['ignore', 'pipe', 'inherit'],
      })
      let output = ''
      browser.stdout.on('data', (data) => void (output += data))
      context.onTestFinished(() => void browser.kill('SIGKILL'))
      return {
        shown: () => output.trim().split('\n').at(-1)!,
        close: () => browser.kill('SIGKILL'),
      }
    }
    const ann = open(a, 'ann')
    const bob = open(b, 'bob')
    const second = open(b, 'bob')
    open(c, 'eve')
    await expect.poll(ann.shown).toBe('ann,bob,eve')
    c.kill()
    await expect.poll(ann.shown).toBe('ann,bob')
    bob.close()
    open(a, '')
    open(a, 'joe')
    await expect.poll(ann.shown).toBe('ann,bob,joe')
    second.close()
    await expect.poll(ann.shown).toBe('ann,joe')
    await a.expectCleanStop('SIGINT')
    await b.expectCleanStop('SIGTERM')
  })

  test('flags outlive their server, and reach one that was down', async (context) => {
    const [a, b, c] = await startThreeProcesses(context, 'flags')
    for (const server of [a, b, c]) {
      await expect.poll(() => server.request('checkout')).toBe('false')
    }
    expect(a.request('checkout', 'PUT')).toBe('true')
    for (const server of [b, c]) await expect.poll(() => server.request('checkout')).toBe('true')
    a.kill()
    expect(b.request('checkout')).toBe('true')
    expect(b.request('checkout', 'DELETE')).toBe('false')
    a.start()
    // The restarted server's very first response must already have the new value, not the one on
    // disk.
    await expect.poll(() => a.request('checkout')).toBeDefined()
    expect(a.request('checkout')).toBe('false')
    expect(a.request('%0A'.repeat(600), 'PUT')).toContain('at most 512 bytes')
    await a.expectCleanStop('SIGINT')
    await b.expectCleanStop('SIGTERM')
  })

  test('cron runs its job on one server, with failover', async (context) => {
    const servers = await startThreeProcesses(context, 'cron')
    const reportTimesOf = ({ output }: ExampleProcess): number[] =>
      [...output.matchAll(/report at (\d+)/g)].map(([, time]) => Number(time))
    const leaders = (): ExampleProcess[] =>
      servers.filter((server) => reportTimesOf(server).length >= 3)
    await expect.poll(() => leaders().length).toBe(1)
    const [first] = leaders()
    first!.kill()
    await expect.poll(() => leaders().length).toBe(2)
    first!.start()
    const [second] = leaders().filter((server) => server !== first)
    const before = reportTimesOf(second!).length
    await expect.poll(() => reportTimesOf(second!).length).toBeGreaterThan(before + 5)
    // Across all servers, the job never ran twice within its interval, even while the first leader
    // was rejoining.
    const times = servers.flatMap(reportTimesOf).sort((a, b) => a - b)
    expect(times.filter((time, index) => index > 0 && time < times[index - 1]! + 1000)).toEqual([])
    await second!.expectCleanStop('SIGINT')
    const third = servers.find((server) => server !== first && server !== second)
    await third!.expectCleanStop('SIGTERM')
  })

  test('slots adds up the live servers', async (context) => {
    const [a, b, c] = await startThreeProcesses(context, 'slots')
    await expect.poll(() => a.request('')).toBe('30')
    for (let slot = 0; slot < 4; slot += 1) b.request('', 'POST')
    await expect.poll(() => a.request('')).toBe('26')
    c.kill()
    await expect.poll(() => a.request('')).toBe('16')
    for (let slot = 0; slot < 6; slot += 1) b.request('', 'POST')
    expect(b.request('', 'POST')).toBe('no place is free here')
    await expect.poll(() => a.request('')).toBe('10')
    await a.expectCleanStop('SIGINT')
    await b.expectCleanStop('SIGTERM')
  })
})
