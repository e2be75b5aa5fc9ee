import { execFileSync } from 'node:child_process'
import { statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { PassThrough } from 'node:stream'
import { describe, expect, test } from 'vitest'
import { commands } from '../../../src/app/cli/program.ts'
import { colourize } from '../../../src/app/user-io/terminal.ts'
import { hasPrerequisites, makeTempDirectory } from '../../support/machine.ts'
import { cli } from '../../support/cli.ts'

const directory = makeTempDirectory()

describe('keygen', () => {
  test('writes a key that only its owner can read', async () => {
    const file = join(directory, 'new', 'cluster.key')
    expect(await cli(['keygen', file])).toMatchObject({ code: 0 })
    expect(statSync(file).mode & 0o777).toBe(0o600)
  })

  test('never overwrites a key', async () => {
    const file = join(directory, 'existing.key')
    await cli(['keygen', file])
    expect(await cli(['keygen', file])).toMatchObject({
      code: 1,
      err: expect.stringMatching(/ exists, and a key is never overwritten: /),
    })
  })
})

describe('config check', () => {
  test('prints each error with its line', async () => {
    const file = join(directory, 'lampfield.conf')
    writeFileSync(file, '[general]\nname =\n')
    expect(await cli(['config', 'check', file])).toMatchObject({
      code: 1,
      out: `${file}:2: the value is missing\n`,
    })
    expect(JSON.parse((await cli(['config', 'check', file, '--json'])).out)).toEqual([
      { severity: 'fault', source: `${file}:2`, sentence: 'the value is missing' },
    ])
  })

  test('reports a missing token file', async () => {
    const file = join(directory, 'lampfield.conf')
    writeFileSync(file, '[general]\nhttp = 8090\nhttp_token_file = nowhere\n')
    expect(await cli(['config', 'check', file])).toMatchObject({
      code: 1,
      out: `${file}:3: the token file ${directory}/nowhere cannot be read: there is no such file (ENOENT)\n`,
    })
  })

  test.for([
    [
      'http = 8090\nhttp_token_file = token\nhttp_read_token_file = token',
      'also the token that can write',
    ],
    [`data_dir = ${'x'.repeat(100)}`, 'too long for a unix socket'],
    ['data_dir = token', 'is not a directory'],
    ['listen = 203.0.113.77:4001', 'cannot listen on 203.0.113.77'],
    ['[asterisk]\nmode = bridge\nfollow = forwarding', 'only with a password'],
  ] as const)(
    'reports settings that the daemon would refuse or disable at startup: %j',
    async ([lines, reason]) => {
      const file = join(directory, 'lampfield.conf')
      writeFileSync(join(directory, 'token'), 'a-token-of-enough-characters', { mode: 0o600 })
      writeFileSync(file, `[general]\n${lines}\n`)
      expect(await cli(['config', 'check', file])).toMatchObject({
        code: 1,
        out: expect.stringContaining(reason),
      })
    },
  )

  test('checks the directory that --data-dir names', async () => {
    const file = join(directory, 'empty.conf')
    writeFileSync(file, '')
    expect(await cli(['config', 'check', file, '--data-dir', file])).toMatchObject({
      code: 1,
      out: expect.stringContaining(`${file} is not a directory`),
    })
  })

  test('accepts the sample', async () => {
    const file = join(directory, 'lampfield.conf')
    writeFileSync(file, (await cli(['config', 'sample'])).out)
    expect(await cli(['config', 'check', file])).toMatchObject({
      code: 0,
      out: `${file} is correct\n`,
    })
  })
})

describe('--help', () => {
  test('groups the commands by task, and ends with three examples', async () => {
    const { out } = await cli(['--help'])
    expect(out).toMatch(/\nMonitor and troubleshoot:\n {2}status [^]*\nSet up a server:\n/)
    expect(out).toMatch(/\nExamples:\n( {2}lampfield .*\n){3}$/)
  })

  test('has the summary of each command on one line of 80 columns', async () => {
    for (const { usage, summary } of commands) {
      const parent = usage.match(/^\w+(?= \w)/) ?? []
      const lines = (await cli([...parent, '--help'])).out.split('\n')
      expect(
        lines.find((line) => line.endsWith(summary)),
        usage,
      ).toMatch(/^.{1,80}$/)
    }
  })
})

describe('the command line', () => {
  test('does not mistake the name of an object property for a shell or a colour', async () => {
    expect(await cli(['completion', 'constructor'])).toMatchObject({ code: 2, out: '' })

    const terminal = Object.assign(new PassThrough(), { isTTY: true })
    expect(colourize(terminal, 'constructor')).toBe('constructor')
  })

  test('prints one line and exits with 2 for a usage error', async () => {
    expect(await cli(['get'])).toEqual({
      code: 2,
      out: '',
      err: "lampfield: missing required argument 'device'\n",
    })
    expect(await cli(['get', 'x', '--data-dir', ''])).toEqual({
      code: 2,
      out: '',
      err: 'lampfield: --data-dir: the value is missing\n',
    })
    expect(await cli(['set', 'Custom:x', 'IN_USE'])).toMatchObject({
      code: 2,
      err: expect.stringMatching(/^lampfield: "IN_USE" is not a device state: use one of/),
    })
    expect(await cli(['start', '--http', 'nowhere', '--log-level', 'loud'])).toMatchObject({
      code: 2,
      err: expect.stringMatching(
        /^lampfield: --http: "nowhere" is not an address.*\nlampfield: --log-level: "loud" is not valid here: use error, warn/,
      ),
    })
  })

  test('prints one line and exits with 1 if no node runs', async () => {
    for (const line of ['members', 'set x INUSE', 'watch', 'console', '-rx members']) {
      expect(await cli([...line.split(' '), '--data-dir', directory]), line).toMatchObject({
        code: 1,
        err: `lampfield: no node runs with data directory ${directory}: start the service with "systemctl start lampfield", or run "lampfield start"\n`,
      })
    }
  })

  test('refuses --node for a local command', async () => {
    expect(await cli(['systemd', '--node', 'pbx2:8090'])).toEqual({
      code: 2,
      out: '',
      err: 'lampfield: "systemd" works on this machine only: leave out --node\n',
    })
  })

  test.for([
    [['config', 'sample', '--token-file', 'token'], '--token-file has no effect without --node'],
    [['systemd', '--data-dir', '/srv/lampfield'], 'the unit does not use --data-dir'],
  ] as const)('warns that %j ignores its flag', async ([args, warning]) => {
    expect(await cli([...args])).toMatchObject({ code: 0, err: expect.stringContaining(warning) })
  })

  test('prints a unit although data_dir is invalid', async () => {
    const config = join(directory, 'empty-data-dir.conf')
    writeFileSync(config, '[general]\ndata_dir =\n')

    const result = await cli(['systemd', '--config', config, '--data-dir', '/srv/lampfield'])
    expect(result).toMatchObject({ code: 0, out: expect.stringContaining('[Service]') })
  })

  test('reports a --node that is unreachable', async () => {
    expect(await cli(['--node', '127.0.0.1:1', 'members'])).toEqual({
      code: 1,
      out: '',
      err: expect.stringMatching(
        /^lampfield: http:\/\/127\.0\.0\.1:1 cannot be reached .*: check that a node is running there with the "http" setting enabled\n$/,
      ),
    })
  })
})

describe('systemd', () => {
  test.runIf(hasPrerequisites('systemd-analyze'))('prints a valid unit', async () => {
    const file = join(directory, 'lampfield.service')
    writeFileSync(file, (await cli(['systemd', '--user', 'root'])).out)
    execFileSync('systemd-analyze', ['verify', file])
  })
})
