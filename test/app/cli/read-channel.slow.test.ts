/** Looks at an application's channels with a daemon, as the library's guide describes. */
import { spawn } from 'node:child_process'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { ApiClient } from '../../../src/app/api/client/client.ts'
import { createNode, defineChannel, type Node } from '../../../src/index.ts'
import { bundle } from '../../support/bundle.ts'
import { cli, startNode, type CliResult, type DaemonProcess } from '../../support/cli.ts'
import { makeTempDirectory } from '../../support/machine.ts'
import { example } from '../../support/manual-pages.ts'

const dataDirectory = join(makeTempDirectory(), 'reader')
const run = (...args: string[]): Promise<CliResult> => cli([...args, '--data-dir', dataDirectory])
const outputOf = async (...args: string[]): Promise<string> => (await run(...args)).out

const argumentsOf = (script: string): string[][] =>
  script
    .trim()
    .split('\n')
    .map((line) => line.split(' ').slice(1))

const value = (text: unknown): text is string => typeof text === 'string'
const rooms = defineChannel({ name: 'rooms', value, lasting: true })
const players = defineChannel({
  name: 'players',
  value,
  reducer: { name: 'count', reduce: (entries) => entries.length },
})

describe("a daemon that reads an application's channels", () => {
  let application: Node
  let daemon: DaemonProcess
  beforeAll(async () => {
    const [, ...flags] = argumentsOf(example('library.md', '--read-channel'))[0]!
    daemon = await startNode(dataDirectory, [...flags, '--read-channel', 'players'])
    const { addresses } = await new ApiClient(dataDirectory).request('getNode')
    application = createNode({
      cluster: 'game',
      name: 'host7',
      channels: [rooms, players, defineChannel({ name: 'scores', value })],
      mdns: false,
      listen: ['127.0.0.1:0'],
      peers: addresses,
    })
    await application.start()
    await application.set(rooms, 'chess', 'open')
    await application.set(rooms, 'go', 'open')
    await application.unset(rooms, 'go')
    await application.set(players, 'ann', 'online')
    await application.settled()
  })
  afterAll(async () => {
    await application.stop()
    await daemon.stop()
  })

  test("runs the guide's commands, and passes the check", async () => {
    const commands = argumentsOf(example('library.md', 'lampfield list'))
    const [channels, keys, explanation] = await Promise.all(
      commands.map((args) => outputOf(...args)),
    )

    expect(channels).toMatch(/^rooms +no +yes +1 +0 +1 +2$/m)
    expect(channels).toMatch(/^scores +no +no +- +0 +1 +1$/m)
    expect(channels).toContain('--read-channel scores')
    expect(keys).toBe('KEY    VALUE\nchess  "open"\n')
    expect(explanation).toContain('chess is "open". host7 set it last.')
    expect(await outputOf('explain', 'chess')).toBe(explanation)
    expect(await run('check')).toMatchObject({ code: 0 })
    expect(await application.check()).toMatchObject({ agreed: true })
  })

  test('lists the keys that match a pattern as JSON', async () => {
    expect(JSON.parse(await outputOf('list', 'rooms', 'ch*', '--json'))).toEqual([
      { key: 'chess', value: 'open' },
    ])
    expect(JSON.parse(await outputOf('list', 'rooms', 'g*', '--json'))).toEqual([])
  })

  test('says how to read a channel that it lacks', async () => {
    const { code, err } = await run('list', 'scores')

    expect(code).not.toBe(0)
    expect(err).toContain('"lampfield channels"')
  })

  test("shows the entries under the application's own reducer, and says why", async () => {
    expect(await outputOf('list', 'players')).toMatch(
      /^ann +host7 +"online"\nThere is no combined value.*its own reducer/m,
    )
    expect(await outputOf('explain', 'ann')).toMatch(
      /^ann has no combined value.*its own reducer.*host7.*"online"/s,
    )

    const main = await bundle('src/app/cli/main.ts')
    const watch = spawn(process.execPath, [main, 'watch', '--data-dir', dataDirectory])
    onTestFinished(() => void watch.kill())
    let output = ''
    watch.stdout.setEncoding('utf8').on('data', (chunk: string) => (output += chunk))
    // Nothing tells when the command has subscribed, so write until it has.
    const writeAndRead = async (): Promise<string> => {
      await application.set(players, 'bo', `seen at ${Date.now()}`)
      return output
    }
    await expect.poll(writeAndRead).toContain('bo: host7 reports "seen at')
  })

  test('watches a channel that the daemon reads only after a restart', async () => {
    const directory = join(makeTempDirectory(), 'late')
    const { addresses } = await new ApiClient(dataDirectory).request('getNode')
    const flags = ['--cluster', 'game', '--peer', addresses[0]!]
    const first = await startNode(directory, flags)
    const main = await bundle('src/app/cli/main.ts')
    const watch = spawn(process.execPath, [main, 'watch', '--data-dir', directory])
    onTestFinished(() => void watch.kill())
    let output = ''
    watch.stdout.setEncoding('utf8').on('data', (chunk: string) => (output += chunk))
    const countStreams = async (): Promise<unknown> =>
      (await new ApiClient(directory).request('getStats'))['event_streams']
    await expect.poll(countStreams).toBe(1)

    await first.stop()
    const second = await startNode(directory, [...flags, '--read-channel', 'players'])
    onTestFinished(async () => void (await second.stop()))
    await expect.poll(countStreams).toBe(1)
    await application.set(players, 'cy', 'online')

    await expect.poll(() => output).toContain('cy: host7 reports "online"')
  })

  test('prints no control character of a key', async () => {
    await application.set(rooms, 'left\u202Eright', 'x')
    await application.settled()

    expect(await outputOf('list', 'rooms', 'left*')).toContain(String.raw`left\u202eright`)
  })

  test('prints no control character of a value', async () => {
    await application.set(rooms, 'odd', '\u001B[2J\u009B31m\u202E\n')
    await application.settled()

    for (const args of [
      ['list', 'rooms', 'odd'],
      ['list', 'rooms', 'odd', '--json'],
      ['explain', 'odd', '--since', '1h'],
    ]) {
      const output = await outputOf(...args)
      expect(output).toContain(String.raw`"\u001b[2J\u009b31m\u202e\n"`)
      expect(output).not.toMatch(/[^\n -~]/)
    }
  })
})
