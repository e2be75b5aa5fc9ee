/**
 * Checks that a mistake on the command line or in a file produces a message that names the real
 * cause.
 */
import { spawnSync } from 'node:child_process'
import { once } from 'node:events'
import {
  chmodSync,
  chownSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  closeSync,
  writeFileSync,
} from 'node:fs'
import { createServer, type AddressInfo } from 'node:net'
import { join } from 'node:path'
import { afterAll, describe, expect, test, vi } from 'vitest'
import { bundle } from '../../support/bundle.ts'
import { NodeWithApi } from '../../support/served-node.ts'
import { hasPrerequisites, makeTempDirectory } from '../../support/machine.ts'
import { cli, startNode, type CliResult } from '../../support/cli.ts'
import { bareEnv } from '../../support/home.ts'

const directory = makeTempDirectory()
const configFile = join(directory, 'lampfield.conf')
const readOnlyDisk = join(directory, 'disk')
const served = await NodeWithApi.start('messages')
await served.node.settled()
afterAll(() => served[Symbol.asyncDispose]())

const runCli = (...args: string[]): Promise<CliResult> =>
  cli([...args, '--data-dir', served.directory])

function checkConfig(text: string, ...flags: string[]): Promise<CliResult> {
  writeFileSync(configFile, text)
  return cli(['config', 'check', configFile, ...flags])
}

function writeHook(text: string): string {
  const file = join(mkdtempSync(join(directory, 'hook-')), 'hook')
  writeFileSync(file, text, { mode: 0o755 })
  return file
}

describe('config check', () => {
  test('suggests "peer" when "peers" is set to an address', async () => {
    const warning = `${configFile}:2: peers is not a setting, so this line has no effect: write peer = 10.0.0.2\n`
    expect(await checkConfig('[general]\npeers = 10.0.0.2')).toMatchObject({
      code: 0,
      out: warning,
    })
  })

  test('prints 20 errors and counts the rest', async () => {
    const text = `[general]\n${'colour = red\n'.repeat(500)}`
    const { code, out } = await checkConfig(text)
    expect([code, out.trimEnd().split('\n').slice(19)]).toEqual([
      1,
      [expect.stringContaining(':21: colour'), 'and 480 more errors'],
    ])
    expect((await cli(['start', '--config', configFile])).err).toMatch(/and 480 more errors\n$/)
    expect(JSON.parse((await checkConfig(text, '--json')).out)).toHaveLength(500)
  })

  test.for([
    ['#!/bin/sh\r\ntrue\r\n', /cannot run: it has Windows line endings/],
    ['#!/usr/bin/env sh\r\ntrue\r\n', /cannot run: it has Windows line endings/],
    ['\ufeff#!/bin/sh\ntrue\n', /cannot run: it begins with a byte-order mark/],
    ['#!/usr/bin/no-python\n', /cannot run: its interpreter \/usr\/bin\/no-python does not exist/],
    ['#! /bin/sh -e\ntrue\n', /is correct/],
  ] as const)('checks the first line of the hook %j', async ([text, message]) => {
    const { code, out } = await checkConfig(`[hooks]\non_change = ${writeHook(text)}`)
    expect(out).toMatch(message)
    expect(code).toBe(Number(message.source.includes('cannot')))
  })

  test('checks the hook for alarms too', async () => {
    const { out } = await checkConfig(`[hooks]\non_alarm = ${writeHook('#!/bin/sh\r\n')}`)
    expect(out).toMatch(/:2: .* cannot run: it has Windows line endings/)
  })
})

describe('a mistake at the command line', () => {
  test.for([17_000, 1_000_000])(
    'a value of %d characters is refused as too long',
    async (length) => {
      const { code, err } = await runCli('db', 'put', 'desk', '104', 'x'.repeat(length))
      expect([code, err]).toEqual([
        2,
        expect.stringMatching(/a value (has )?at most 1000 characters/),
      ])
    },
  )

  test('blanks pasted with a device name create no second device', async () => {
    for (const name of ['Custom:z', 'Custom:z ', '\u00a0custom:z', 'Custom:z\u200b']) {
      await runCli('set', name, 'INUSE')
    }
    expect(await served.client.request('listDeviceStates', { query: { pattern: '*z*' } })).toEqual([
      { name: 'Custom:z', state: 'INUSE' },
    ])
    // Earlier releases did not trim device names, so an existing name with a trailing blank must
    // stay readable and removable.
    await served.node.set('device_state', 'Custom:y ', 'BUSY')
    expect((await runCli('get', 'Custom:y ')).out).toBe('BUSY\n')
    await runCli('unset', 'Custom:y ')
    expect(await served.client.request('listDeviceStates', { query: { pattern: '*y*' } })).toEqual(
      [],
    )
  })

  test('--for accepts combined units', async () => {
    const set = vi.spyOn(served.node, 'set')
    for (const duration of ['1h30m', '1H 30M', '90m']) {
      expect(await runCli('set', 'Custom:backup', 'INUSE', '--for', duration)).toMatchObject({
        code: 0,
      })
      expect(set).toHaveBeenLastCalledWith('device_state', 'Custom:backup', 'INUSE', {
        ttlMs: 5_400_000,
      })
    }
  })

  test('--for beyond its limit is refused with the range', async () => {
    const { code, err } = await runCli('set', 'Custom:backup', 'INUSE', '--for', '401d')
    expect([code, err]).toEqual([2, expect.stringContaining('--for takes 1s to 400d, not 401d')])
  })

  test.for([
    ['stop', 'systemctl stop'],
    ['restart', 'systemctl restart'],
    ['db set desk 104 5001', 'db put'],
  ])('"lampfield %s" suggests "%s"', async ([verb, remedy]) => {
    const { code, err } = await cli(verb!.split(' '))
    expect([code, err.includes(remedy!), err.includes('Did you mean')]).toEqual([2, true, false])
  })

  test('asterisk setup without Asterisk says to install it', async (t) => {
    t.skip(
      ['/usr/sbin/asterisk', '/usr/local/sbin/asterisk'].some(existsSync),
      'Asterisk is installed',
    )
    vi.stubEnv('PATH', directory)
    t.onTestFinished(() => void vi.unstubAllEnvs())
    writeFileSync(configFile, '')
    expect((await cli(['asterisk', 'setup', '--dry-run', '--config', configFile])).err).toMatch(
      /asterisk is not in PATH: install Asterisk/,
    )
  })

  test('--node gives the reason for each address of a host', async () => {
    const server = createServer().listen(0, '127.0.0.1')
    await once(server, 'listening')
    const { port } = server.address() as AddressInfo
    await once(server.close(), 'close')
    const resolver = join(directory, 'resolver.cjs')
    writeFileSync(
      resolver,
      `const addresses = [{ address: '127.0.0.1', family: 4 }, { address: '::1', family: 6 }]
      require('node:dns').lookup = (host, options, done) => process.nextTick(done, null, addresses)`,
    )

    const args = [await bundle('src/app/cli/main.ts'), 'status', '--node', `pbx2.test:${port}`]
    const { stderr } = spawnSync(process.execPath, ['--require', resolver, ...args], {
      encoding: 'utf8',
    })

    expect(stderr).toMatch(/connect E\w+ 127\.0\.0\.1:\d+; connect E\w+ ::1:\d+/)
  })

  test('asterisk status without a bridge suggests the setup', async () => {
    expect((await runCli('asterisk', 'status')).err).toMatch(
      /no bridge to an Asterisk: run "lampfield asterisk setup"/,
    )
  })

  test('explain says that an unknown device has no state', async () => {
    expect((await runCli('explain', 'PJSIP/300')).out).toMatch(/^PJSIP\/300 has no state\. /)
  })

  test.for([
    [
      'backup.csv',
      'there is no family backup.csv: to write a file, run "lampfield db export > backup.csv"',
    ],
    ['Room', 'there is no family Room: case matters, and there is a key room/1'],
  ] as const)('"db export %s" warns of the unknown family', async ([family, warning]) => {
    await served.node.set('shared_db', 'room/1', 'x')
    expect(await runCli('db', 'export', family)).toEqual({
      code: 0,
      out: 'key,value,expires\n',
      err: `lampfield: warning: ${warning}\n`,
    })
  })

  test('a device without a provider is set, with a suggestion of Custom:', async () => {
    expect(await runCli('set', 'night', 'INUSE')).toEqual({
      code: 0,
      out: '',
      err: expect.stringContaining('Custom:night'),
    })
    expect(served.node.get('device_state', 'night')).toBe('INUSE')
  })
})

describe('reports on the cluster', () => {
  test('check on a single server prints a note instead of an alarm', async () => {
    vi.spyOn(served.node.internals, 'checkWithin').mockResolvedValueOnce({
      agreed: true,
      members: [],
      alarms: ['No other server was discovered'],
    })
    expect(await runCli('check')).toMatchObject({
      code: 0,
      out: 'note: No other server was discovered\nno other server is known\n',
    })
  })

  test('members on a single server prints a note', async () => {
    await using single = await NodeWithApi.start('single')
    const members = async (): Promise<string> =>
      (await cli(['members', '--data-dir', single.directory])).out
    const { alarmDetails: _, ...self } = single.node.members()[0]!
    const sentence = 'No other server was discovered'
    const member = { ...self, alarms: [sentence] }
    const alarmDetails = [{ kind: 'unheard', subject: '', entity: self.entity, sentence }] as const

    vi.spyOn(single.node, 'members').mockReturnValue([{ ...member, alarmDetails }])
    expect(await members()).toContain(`\nnote: ${sentence}\n`)
  })

  test('members says why a killed server is dead', async (t) => {
    await using local = await NodeWithApi.start('here')
    const flags = ['--name', 'pbx2', '--cluster', local.node.cluster]
    const peer = ['--peer', local.node.addresses()[0]!]
    const pbx2 = await startNode(join(directory, 'killed'), [...flags, ...peer])
    t.onTestFinished(async () => void (await pbx2.stop('SIGKILL')))
    const runCli = (...args: string[]) => cli([...args, '--data-dir', local.directory])
    await expect.poll(() => runCli('check', '--others', '1')).toMatchObject({ code: 0 })

    await pbx2.stop('SIGKILL')

    await expect
      .poll(async () => (await runCli('members')).out)
      .toContain('\npbx2 is dead: its port is closed\n')
  })
})

describe('the daemon', () => {
  test('logs why a hook cannot start, and keeps running', async (t) => {
    const [hook, data] = [writeHook('#!/bin/sh\r\ntrue\r\n'), join(directory, 'data')]
    mkdirSync(data)
    writeFileSync(configFile, `[hooks]\non_change = ${hook}`)
    const node = await startNode(data, ['--config', configFile])
    t.onTestFinished(() => void node.process.kill('SIGKILL'))
    await cli(['set', 'Custom:a', 'INUSE', '--data-dir', data])
    await expect.poll(node.log).toMatch(/failed for device_state Custom:a: /)
    expect(node.log()).toMatch(
      /cannot run: it has Windows line endings[^]*Custom:a: it has Windows line endings/,
    )
    // Hold the hook open for writing, which makes Linux refuse to execute it (ETXTBSY).
    writeFileSync(hook, '#!/bin/sh\ntrue\n')
    const descriptor = openSync(hook, 'a')
    await cli(['set', 'Custom:b', 'INUSE', '--data-dir', data])
    await expect.poll(node.log).toMatch(/Custom:b: .*ETXTBSY/)
    closeSync(descriptor)
    expect(await node.stop()).toBe(0)
  })

  test.for([
    ['an existing directory under systemd', '.', { INVOCATION_ID: '1' }, true],
    ['a new directory under systemd', 'new/data', { INVOCATION_ID: '1' }, true],
    ['a directory without systemd', '.', {}, false],
    [
      'the state directory, which the sandbox allows',
      '.',
      { INVOCATION_ID: '1', STATE_DIRECTORY: readOnlyDisk },
      false,
    ],
  ] as const)(
    'names the sandbox only if it can be the cause: %s',
    async ([, path, env, isSandbox], t) => {
      if (!hasPrerequisites('root', 'unshare', 'mount')) t.skip()
      mkdirSync(join(readOnlyDisk, 'store'), { recursive: true })
      const data = join(readOnlyDisk, path)

      const script = 'mount --bind -o ro "$0" "$0" && exec "$@"'
      const start = [await bundle('src/app/cli/main.ts'), 'start', '--data-dir', data, '--no-mdns']
      const { status, stderr } = spawnSync(
        'unshare',
        ['--mount', '--net', 'sh', '-c', script, readOnlyDisk, process.execPath, ...start],
        { env: { ...bareEnv(), ...env }, encoding: 'utf8', timeout: 60_000 },
      )

      expect([status, stderr]).toEqual([1, expect.stringContaining(data)])
      expect(stderr.includes('sandbox') && stderr.endsWith(`ReadWritePaths=${data}\n`)).toBe(
        isSandbox,
      )
      expect(stderr.includes('let this user write')).toBe(!isSandbox)
    },
  )

  test('advises chown if it previously ran as root', async (t) => {
    if (!hasPrerequisites('root')) t.skip()
    const nobody = 65_534
    const data = join(directory, 'service')
    chmodSync(directory, 0o755)
    mkdirSync(data)
    chownSync(data, nobody, nobody)
    await (await startNode(data)).stop()
    chmodSync(join(data, 'store'), 0o750)

    const args = [
      await bundle('src/app/cli/main.ts'),
      'start',
      '--data-dir',
      data,
      '--no-mdns',
      '--listen',
      '127.0.0.1:0',
    ]
    const { status, stderr } = spawnSync(process.execPath, args, {
      uid: nobody,
      gid: nobody,
      env: bareEnv(),
      encoding: 'utf8',
      timeout: 60_000,
    })

    expect(stderr).toContain(`chown -R ${nobody} '${data}'`)
    expect(status).toBe(1)
  })
})
