import { once } from 'node:events'
import { chmodSync, existsSync, readFileSync, writeFileSync } from 'node:fs'
import { createServer, type AddressInfo } from 'node:net'
import { join } from 'node:path'
import { PassThrough, Readable } from 'node:stream'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { cli, startNode, type CliResult, type DaemonProcess } from '../../support/cli.ts'
import { run } from '../../../src/app/cli/program.ts'
import { freePort, makeTempDirectory } from '../../support/machine.ts'
import { until } from '../../support/wait.ts'

const directory = makeTempDirectory()
const conf = join(directory, 'lampfield.conf')
const hook = join(directory, 'hook')
const hookLog = join(directory, 'hook.log')
const flags = ['--config', conf, '--name', 'alpha']

const alpha = (...args: readonly string[]): Promise<CliResult> =>
  cli([...args, '--data-dir', join(directory, 'alpha')])
const beta = (...args: readonly string[]): Promise<CliResult> =>
  cli([...args, '--data-dir', join(directory, 'beta')])

const untilBetaShows = (device: string, state: string): Promise<void> =>
  until(async () => (await beta('get', device)).out.trim() === state)

let nodes: { alpha: DaemonProcess; beta: DaemonProcess }

beforeAll(async () => {
  writeFileSync(hook, `#!/bin/sh\necho "$@" >> ${hookLog}\n`)
  chmodSync(hook, 0o755)
  writeFileSync(conf, '[hints]\nhint = 1234, Custom:lamp&PJSIP/alice\n')
  const first = await startNode(join(directory, 'alpha'), flags)
  const [address = ''] = JSON.parse((await alpha('members', '--json')).out)[0].addresses
  nodes = {
    alpha: first,
    beta: await startNode(join(directory, 'beta'), ['--name', 'beta', '--peer', address]),
  }
  await until(async () => (await beta('check', '--others', '1')).code === 0)
})

afterAll(async () => {
  await Promise.all([nodes.alpha.stop(), nodes.beta.stop()])
})

describe('the commands of running daemons', () => {
  test('set and unset change the state on the other server', async () => {
    expect(await alpha('set', 'Custom:lamp', 'inuse')).toEqual({ code: 0, out: '', err: '' })
    await untilBetaShows('Custom:lamp', 'INUSE')
    expect((await beta('devices', 'Custom:*')).out).toBe('DEVICE       STATE\nCustom:lamp  INUSE\n')
    expect(JSON.parse((await beta('devices', '--json')).out)).toEqual([
      { name: 'Custom:lamp', state: 'INUSE' },
    ])
    expect((await alpha('hints')).out).toContain('1234@default  Custom:lamp&PJSIP/alice  InUse')
    expect((await alpha('unset', 'Custom:lamp')).code).toBe(0)
    await untilBetaShows('Custom:lamp', 'INVALID')
  })

  test('explain shows the entry of each server, and their history', async () => {
    await alpha('set', 'PJSIP/alice', 'INUSE')
    await untilBetaShows('PJSIP/alice', 'INUSE')
    await beta('set', 'PJSIP/alice', 'RINGING')
    await untilBetaShows('PJSIP/alice', 'RINGINUSE')
    const { out } = await beta('explain', 'PJSIP/alice', '--since', '1h')
    expect(out).toMatch(/ {2}alpha reports INUSE\n/)
    expect(out).toMatch(/ {2}PJSIP\/alice: INUSE -> RINGINUSE by beta\n/)
    expect(out).toMatch(/PJSIP\/alice is RINGINUSE\. .*\nSERVER/)
    expect(out).toMatch(/\nalpha .* INUSE .* alive .* yes/)
    expect(await beta('explain', 'PJSIP/alice', '--since', 'noon')).toMatchObject({
      code: 2,
      err: 'lampfield: "noon" is not a duration such as 30m or 1h\n',
    })
  })

  test('mwi shares mailboxes', async () => {
    await alpha('mwi', 'set', '100', '2', '1')
    await until(async () => (await beta('mwi', 'get', '100')).out === '2 new, 1 old\n')
    expect((await beta('explain', '--channel', 'mwi', '100')).out).toMatch(
      /^100@default is 2 new, 1 old\./,
    )
    expect((await beta('mailboxes')).out).toBe('MAILBOX      NEW  OLD\n100@default    2    1\n')
    expect(await beta('mwi', 'get', '200')).toMatchObject({ code: 1 })
    expect(await beta('mwi', 'set', '100', 'many', '0')).toMatchObject({ code: 2 })
  })

  test('listings print a table or JSON', async () => {
    expect((await alpha('members')).out).toMatch(/beta +alive /)
    expect(JSON.parse((await alpha('members', '--json')).out)).toMatchObject([
      { name: 'alpha' },
      { name: 'beta', status: 'alive' },
    ])
    expect(JSON.parse((await alpha('settings', '--json')).out)).toContainEqual({
      name: 'name',
      value: 'alpha',
      source: '--name',
    })
    expect(JSON.parse((await alpha('bench', '--changes', '2', '--json')).out)).toMatchObject({
      changes: 2,
      members: [{ name: 'beta' }],
    })
    expect((await alpha('channels')).out).toMatch(/^device_state +yes +yes/m)
  })

  test('console accepts the commands of Asterisk', async () => {
    expect((await alpha('-rx', 'devstate change Custom:night INUSE')).out).toBe(
      'Changing night to INUSE\n',
    )
    expect((await alpha('-rx', 'devstate list')).out).toContain(
      "--- Name: 'Custom:night'  State: 'INUSE'\n",
    )
    const row =
      '1234@default                  : Custom:lamp&PJSIP/alice                                       State:InUse&Ringing   Presence:not_set'
    expect((await alpha('-rx', 'core show hints')).out).toContain(row)
    expect((await alpha('-rx', 'clm show members')).out).toMatch(
      /=== Node Name: beta\n=== ==> ID: 0x[0-9a-f]{12}\n=== ==> Address: 127\.0\.0\.1:\d+\n=== ==> Member: Yes/,
    )
    expect((await alpha('-rx', 'evt show event channels')).out).toContain(
      '=== ==> Publishing Event Type: mwi\n',
    )
    expect((await alpha('-rx', 'core show settings')).out).toMatch(
      /^ {2}Entity ID: {19}[0-9a-f:]{17}$/m,
    )
    expect((await alpha('-rx', 'get Custom:night')).out).toBe('INUSE\n')
    expect(await alpha('-rx', 'core show nothing')).toMatchObject({
      code: 1,
      out: expect.stringContaining("No such command 'core show nothing'"),
    })
    const piped = await cli(
      ['console', '--data-dir', join(directory, 'alpha')],
      'core show version\nget Custom:night\nexit\n',
    )
    expect(piped).toMatchObject({ code: 0, out: expect.stringMatching(/^Lampfield .*\nINUSE\n$/) })
  })

  test('completion offers commands and device names', async () => {
    const candidates = async (line: string): Promise<string[]> =>
      (await cli(['complete', '--', line])).out.trim().split('\n')
    expect(await candidates('lampfield me')).toEqual(['members'])
    expect(await candidates('lampfield mwi ')).toEqual(['get', 'list', 'set', 'unset'])
    expect(await candidates(`lampfield get --data-dir ${directory}/alpha Custom:n`)).toEqual([
      'Custom:night',
    ])
    expect(await candidates('lampfield set Custom:night BU')).toEqual(['BUSY'])
    expect(await candidates('lampfield explain --s')).toEqual(['--since'])
  })

  test('--node queries another machine with its token', async () => {
    const [token, port] = [join(directory, 'token'), await freePort()]
    writeFileSync(token, `"${'s3cret'.repeat(4)}"\r\n`, { mode: 0o600 })
    const node = await startNode(join(directory, 'remote'), [
      '--name',
      'remote',
      '--http',
      String(port),
      '--http-token-file',
      token,
    ])
    const remote = (...args: readonly string[]): Promise<CliResult> =>
      cli(['--node', `127.0.0.1:${port}`, ...args])
    expect(await remote('members')).toMatchObject({
      code: 2,
      err: expect.stringContaining('asks for a token: give its token file'),
    })
    expect((await remote('members', '--token-file', token)).out).toContain(' remote ')
    expect((await remote('-rx', 'core show version')).code).toBe(2)
    expect(await node.stop()).toBe(0)
  })

  test('where lists the servers that reach a phone, the free one first', async () => {
    await alpha('set', 'PJSIP/carol', 'INUSE')
    await beta('set', 'PJSIP/carol', 'NOT_INUSE')
    await until(
      async () => JSON.parse((await alpha('where', 'PJSIP/carol', '--json')).out).length === 2,
    )
    expect((await alpha('where', 'PJSIP/carol')).out).toMatch(
      /^SERVER .*\nbeta .* NOT_INUSE .*\nalpha .* INUSE /,
    )
    expect(await alpha('where', 'PJSIP/nobody')).toMatchObject({
      code: 1,
      out: 'no live server can reach this device\n',
    })
  })

  test('watch resumes after a restart of the node', async () => {
    const start = (): Promise<DaemonProcess> => startNode(join(directory, 'watched'))
    const node = await start()
    const [stdout, stderr] = [new PassThrough(), new PassThrough()]
    let output = ''
    for (const stream of [stdout, stderr]) {
      stream.on('data', (chunk: Buffer) => (output += chunk.toString()))
    }
    void run(['watch', '--data-dir', join(directory, 'watched')], {
      env: {},
      stdin: Readable.from([]),
      stdout,
      stderr,
    })
    const change = (state: string): Promise<void> =>
      until(async () => {
        // The watch may not have subscribed yet, so each attempt must be a change.
        await cli(['unset', 'PJSIP/dora', '--data-dir', join(directory, 'watched')])
        await cli(['set', 'PJSIP/dora', state, '--data-dir', join(directory, 'watched')])
        return output.includes(`-> ${state} by`)
      })
    await change('INUSE')
    await node.stop()
    await until(() => output.includes('waiting until it is back'))
    const next = await start()
    await until(() => output.includes('connected again'))
    await change('BUSY')
    await next.stop()
  })
})

describe('the daemon', () => {
  test('reloads only its live settings on SIGHUP', async () => {
    writeFileSync(
      conf,
      `[general]\ncluster = other\n[hints]\nhint = 99, Custom:lamp\n[hooks]\non_change = ${hook}\n`,
    )
    nodes.alpha.process.kill('SIGHUP')
    await until(() => nodes.alpha.log().includes('the node must be restarted for cluster'))
    expect((await alpha('hints')).out).toContain('99@default')
    expect(JSON.parse((await alpha('settings', '--json')).out)).toContainEqual(
      expect.objectContaining({ name: 'cluster', value: 'lampfield' }),
    )
    await beta('set', 'Custom:hooked', 'BUSY')
    await until(
      () =>
        existsSync(hookLog) &&
        readFileSync(hookLog, 'utf8') === 'device_state Custom:hooked  BUSY\n',
    )
    writeFileSync(conf, '[general]\nclustr = other\n')
    nodes.alpha.process.kill('SIGHUP')
    await until(() =>
      nodes.alpha
        .log()
        .includes(`the configuration was not reloaded: ${conf}:2: clustr is unknown`),
    )
  })

  test('runs even if its HTTP port is in use', async () => {
    const port = createServer().listen(0, '127.0.0.1')
    await once(port, 'listening')
    const http = `127.0.0.1:${(port.address() as AddressInfo).port}`
    const node = await startNode(join(directory, 'gamma'), ['--http', http])
    await until(() => node.log().includes('address already in use'))
    expect(await node.stop()).toBe(0)
    port.close()
  })

  test('runs and stops even if the disk with its log is full', async () => {
    const node = await startNode(join(directory, 'full'), [], '/dev/full')
    expect((await cli(['members', '--data-dir', join(directory, 'full')])).code).toBe(0)
    expect(await node.stop()).toBe(0)
    expect(node.log()).toBe('')
  })

  test('says in one line why it cannot listen', async () => {
    await expect(
      startNode(join(directory, 'gamma'), ['--listen', '192.0.2.1:4001']),
    ).rejects.toThrow(
      /ended\nlampfield: this node cannot listen on .*192\.0\.2\.1.*: listen EADDRNOTAVAIL.*\n$/,
    )
  })

  test('keeps its states on other servers while systemd restarts it', async () => {
    await alpha('set', 'Custom:restart', 'INUSE')
    await untilBetaShows('Custom:restart', 'INUSE')
    expect(await nodes.alpha.stop('SIGUSR2')).toBe(0)
    expect((await beta('get', 'Custom:restart')).out).toBe('INUSE\n')
    writeFileSync(conf, '')
    nodes.alpha = await startNode(join(directory, 'alpha'), flags)
    await until(async () => (await beta('check', '--others', '1')).code === 0)
    expect((await beta('get', 'Custom:restart')).out).toBe('INUSE\n')
  })

  test('has its states discarded at once when it stops', async () => {
    expect(await nodes.alpha.stop()).toBe(0)
    // The timeout is short, because without the goodbye message beta would need longer to notice
    // the stop.
    await until(async () => (await beta('get', 'Custom:restart')).out === 'INVALID\n', 3000)
    expect(await alpha('members')).toMatchObject({
      code: 1,
      err: expect.stringContaining('no node runs with data directory'),
    })
  })

  test('lists the last states of a departed server until it is forgotten', async () => {
    expect((await beta('devices', '--server', 'alpha')).out).toMatch(
      /^this server has left, .*\nDEVICE .*\n(.*\n)*Custom:restart +INUSE /,
    )
    expect(await beta('forget', 'beta')).toMatchObject({
      code: 2,
      err: 'lampfield: beta is alive: stop its node first\n',
    })
    expect(await beta('forget', 'Alpha')).toEqual({
      code: 0,
      out: 'deleted its mailboxes on all servers: 100@default\n',
      err: '',
    })
    await until(async () => !(await beta('members')).out.includes('alpha'))
    expect(await beta('forget', 'alpha')).toMatchObject({
      code: 1,
      err: expect.stringContaining('there is no server alpha'),
    })
  })
})
