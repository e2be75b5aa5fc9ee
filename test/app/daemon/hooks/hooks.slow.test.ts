/** Tests when the daemon runs its hooks, and how it manages their processes. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import {
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { createServer, type AddressInfo } from 'node:net'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { describe, expect, test, type TestContext } from 'vitest'
import { createNode } from '../../../../src/index.ts'
import { ScriptedAsterisk } from '../../../support/bridge/scripted-asterisk.ts'
import { bundle } from '../../../support/bundle.ts'
import { freePort, hasPrerequisites, makeTempDirectory } from '../../../support/machine.ts'
import { example, read } from '../../../support/manual-pages.ts'
import { cli, startNode, type DaemonProcess } from '../../../support/cli.ts'

const directory = makeTempDirectory()
const recordRunScript =
  'echo "$2 $3>$4${LAMPFIELD_INITIAL:+ initial}" >> "$LAMPFIELD_DATA_DIR/runs"'

/** Prepares a daemon with one hook script. Hooks run one at a time, so their output is in order. */
function createServerWithHook(t: TestContext, setting: string, script: string, extraConfig = '') {
  const data = mkdtempSync(join(directory, 'data-'))
  const hook = join(data, 'hook')
  const conf = join(data, 'lampfield.conf')
  writeFileSync(hook, `#!/bin/sh\n${script}\n`, { mode: 0o755 })
  writeFileSync(conf, `[hooks]\n${setting} = ${hook}\nconcurrency = 1\n${extraConfig}`)

  return {
    data,
    async start(...flags: string[]): Promise<DaemonProcess> {
      const node = await startNode(data, ['--config', conf, ...flags])
      t.onTestFinished(() => void node.process.kill('SIGKILL'))
      return node
    },
    runCli: (line: string) => cli([...line.split(' '), '--data-dir', data]),
    readLines: (name = 'runs'): string[] =>
      existsSync(join(data, name))
        ? readFileSync(join(data, name), 'utf8').trimEnd().split('\n')
        : [],
  }
}

/**
 * Returns whether the process is running. A zombie is treated as exited, because reaping it is the
 * job of init.
 */
function isRunning(pid: string | undefined): boolean {
  try {
    return !/\) Z /.test(readFileSync(`/proc/${pid}/stat`, 'utf8'))
  } catch {
    return false
  }
}

/** A test that calls `isRunning`, which needs `/proc`. */
const linuxTest = test.runIf(process.platform === 'linux')

describe('on_change', () => {
  test('runs only for changed states after a planned restart, and for all states after any other start', async (t) => {
    await using other = createNode({ mdns: false, listen: ['127.0.0.1:0'] })
    await other.start()
    // Publish enough states that a joining node needs several steps to receive them all.
    for (let number = 0; number < 10_000; number += 1) {
      await other.set('device_state', `SIP/${number}`, 'INUSE')
    }
    for (const device of ['PJSIP/same', 'PJSIP/changes', 'PJSIP/goes', 'Custom:both']) {
      await other.set('device_state', device, 'INUSE')
    }
    const server = createServerWithHook(
      t,
      'on_change',
      recordRunScript,
      'pattern = PJSIP/*, Custom:*',
    )
    const peer = ['--peer', other.addresses()[0]!]

    const first = await server.start(...peer)
    await expect.poll(() => server.readLines()).toHaveLength(4)
    await server.runCli('set Custom:both NOT_INUSE')
    await server.runCli('set Custom:own BUSY')
    await expect
      .poll(() => server.readLines())
      .toContainEqual(expect.stringContaining('Custom:own'))
    await first.stop('SIGUSR2')
    const before = server.readLines().length

    await other.set('device_state', 'PJSIP/changes', 'BUSY')
    await other.unset('device_state', 'PJSIP/goes')
    const second = await server.start(...peer)
    await expect.poll(() => server.readLines()).toContain('PJSIP/goes INUSE>')
    await server.runCli('set Custom:last BUSY')
    await expect.poll(() => server.readLines()).toContain('Custom:last >BUSY')
    expect(server.readLines().slice(before).sort()).toEqual([
      'Custom:last >BUSY',
      'PJSIP/changes INUSE>BUSY',
      'PJSIP/goes INUSE>',
    ])

    await second.stop()
    await server.start(...peer)
    await expect.poll(() => server.readLines()).toContain('Custom:last >BUSY initial')
    await expect.poll(() => server.readLines()).toContain('PJSIP/changes >BUSY initial')
  })

  test.for(['SIGTERM', 'SIGKILL'] as const)(
    'runs once for each state after a reboot, with the true old state (%s)',
    async (signal, t) => {
      await using other = createNode({
        mdns: false,
        listen: ['127.0.0.1:0'],
        latestDevices: ['Custom:night'],
      })
      await other.start()
      for (const lamp of ['night', 'door', 'alarm']) {
        await other.set('device_state', `Custom:${lamp}`, 'INUSE')
      }
      const server = createServerWithHook(
        t,
        'on_change',
        recordRunScript,
        '[reducers]\nlatest = Custom:night',
      )
      const peer = ['--peer', other.addresses()[0]!]
      const first = await server.start(...peer)
      await expect.poll(() => server.readLines()).toHaveLength(3)
      // A command gives the node time to save the switch.
      await server.runCli('check')
      await first.stop(signal)

      await other.set('device_state', 'Custom:night', 'NOT_INUSE')
      await other.unset('device_state', 'Custom:alarm')
      await other.set('device_state', 'Custom:new', 'BUSY')
      await server.start(...peer)
      await expect
        .poll(() => server.readLines().slice(3).sort())
        .toEqual([
          'Custom:alarm INUSE>',
          'Custom:door >INUSE initial',
          'Custom:new >BUSY',
          'Custom:night INUSE>NOT_INUSE',
        ])
    },
  )

  test('does not repeat the changes since a backup after its restore', async (t) => {
    await using other = createNode({ mdns: false, listen: ['127.0.0.1:0'] })
    await other.start()
    await other.set('device_state', 'Custom:door', 'NOT_INUSE')
    const server = createServerWithHook(t, 'on_change', recordRunScript)
    const peer = ['--peer', other.addresses()[0]!]
    const first = await server.start(...peer)
    await expect.poll(() => server.readLines()).toHaveLength(1)
    await server.runCli('check')
    const backup = `${server.data}-backup`
    expect(await server.runCli(`backup ${backup}`)).toMatchObject({ code: 0 })

    await other.set('device_state', 'Custom:door', 'INUSE')
    await expect.poll(() => server.readLines()).toContain('Custom:door NOT_INUSE>INUSE')
    await first.stop()
    rmSync(server.data, { recursive: true })
    renameSync(backup, server.data)

    await server.start(...peer)
    await expect.poll(() => server.readLines().slice(1)).toEqual(['Custom:door >INUSE initial'])
  })

  test('takes a state for unchanged if Asterisk starts later than the node', async (t) => {
    const port = await freePort()
    const asterisk = new ScriptedAsterisk('02:00:00:00:00:01', port)
    for (const device of ['Custom:door', 'PJSIP/100', 'PJSIP/101']) asterisk.set(device, 'INUSE')
    await asterisk.start()
    t.onTestFinished(() => asterisk.kill())

    const addresses = `sip_listen = 127.0.0.1:${port}\nasterisk = 127.0.0.1:${asterisk.port}`
    const config = `[asterisk]\nmode = bridge\n${addresses}\n`
    const server = createServerWithHook(t, 'on_change', recordRunScript, config)
    const first = await server.start()
    await expect.poll(() => server.readLines()).toHaveLength(3)
    await server.runCli('set Custom:stored BUSY')
    await expect.poll(() => server.readLines()).toHaveLength(4)
    await first.stop('SIGTERM')

    asterisk.kill()
    asterisk.set('PJSIP/100', 'NOT_INUSE')
    asterisk.ownStates.delete('PJSIP/101')
    await server.start()
    await expect.poll(() => server.readLines()).toContain('Custom:stored >BUSY initial')
    await asterisk.start()

    await expect
      .poll(() => server.readLines().slice(5).sort())
      .toEqual(['Custom:door >INUSE initial', 'PJSIP/100 INUSE>NOT_INUSE', 'PJSIP/101 INUSE>'])
  })

  linuxTest(
    'can leave a background job, which blocks neither the next hook nor a stop',
    async (t) => {
      const script = 'sleep 600 &\necho $! >> "$LAMPFIELD_DATA_DIR/jobs"'
      const server = createServerWithHook(t, 'on_change', script, 'time_limit_s = 600')
      const node = await server.start()
      t.onTestFinished(() => server.readLines('jobs').forEach((pid) => process.kill(Number(pid))))

      await server.runCli('set Custom:a INUSE')
      await server.runCli('set Custom:b INUSE')
      await expect.poll(() => server.readLines('jobs')).toHaveLength(2)

      expect(await node.stop()).toBe(0)
      expect(server.readLines('jobs').map(isRunning)).toEqual([true, true])
    },
  )

  linuxTest('is killed with its children at the time limit', async (t) => {
    const script = 'sleep 100 &\necho $! >> "$LAMPFIELD_DATA_DIR/jobs"\nwait'
    const server = createServerWithHook(t, 'on_change', script, 'time_limit_s = 1')
    const node = await server.start()

    await server.runCli('set Custom:a INUSE')

    await expect.poll(() => node.log()).toContain('it took longer than 1 s')
    await expect.poll(() => server.readLines('jobs').map(isRunning)).toEqual([false])
  })

  test('has its error output logged when it fails', async (t) => {
    const server = createServerWithHook(t, 'on_change', 'echo the door is stuck >&2\nexit 3')
    const node = await server.start()

    await server.runCli('set Custom:a INUSE')

    await expect
      .poll(() => node.log())
      .toContain('failed for device_state Custom:a: the door is stuck')
  })
})

/**
 * Starts an SMTP server that accepts every mail. Returns its port and a live list of the subjects
 * received.
 */
async function startMailServer(t: TestContext): Promise<{ port: number; subjects: string[] }> {
  const subjects: string[] = []
  const server = createServer((socket) => {
    let isMessage = false
    socket.on('error', () => {}).write('220 ready\r\n')
    createInterface({ input: socket }).on('line', (line) => {
      if (line.startsWith('Subject: ')) subjects.push(line.slice('Subject: '.length))
      if (isMessage && line !== '.') return

      isMessage = line === 'DATA'
      socket.write(isMessage ? '354 go on\r\n' : '250 ok\r\n')
    })
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.onTestFinished(() => void server.close())
  return { port: (server.address() as AddressInfo).port, subjects }
}

describe('on_alarm', () => {
  test('gets the alarm of a refused dialplan again after a restart', async (t) => {
    const server = createServerWithHook(t, 'on_alarm', 'echo "$1 $2" >> "$LAMPFIELD_DATA_DIR/runs"')
    const address = `127.0.0.1:${await freePort()}`
    const first = await server.start('--http', address)
    await fetch(`http://${address}/where/PJSIP/100`, {
      headers: { 'user-agent': 'asterisk-libcurl-agent/1.0' },
    })
    await expect.poll(() => server.readLines()).toEqual(['dialplan-refused begun'])

    await first.stop('SIGUSR2')
    await server.start('--http', address)
    await expect.poll(() => server.readLines()).toEqual(Array(2).fill('dialplan-refused begun'))
  })

  test('mails the beginning and end of each alarm with the script in the manual', async (t) => {
    if (!hasPrerequisites('curl')) t.skip()
    const { port, subjects } = await startMailServer(t)
    const script = example('hooks.md', 'smtp://').replace('localhost:25', `127.0.0.1:${port}`)
    const server = createServerWithHook(t, 'on_alarm', script)
    await server.start()
    const [{ addresses }] = JSON.parse((await server.runCli('members --json')).out) as [
      { addresses: [string] },
    ]
    const other = createServerWithHook(t, 'on_change', 'true')
    const flags = ['--name', 'pbx2', '--peer', addresses[0]]
    const subjectsContaining = (kind: string) => (): string[] =>
      subjects.filter((subject) => subject.includes(kind))

    const first = await other.start(...flags, '--heartbeat-ms', '900')
    await expect.poll(subjectsContaining('heartbeat')).toHaveLength(1)
    await first.stop('SIGKILL')
    await expect.poll(subjectsContaining('server-dead')).toHaveLength(1)
    await other.start(...flags)

    await expect
      .poll(subjectsContaining('server-dead'))
      .toEqual(['Lampfield: server-dead begun (pbx2)', 'Lampfield: server-dead over (pbx2)'])
    await expect
      .poll(subjectsContaining('heartbeat'))
      .toEqual([
        'Lampfield: heartbeat-differs begun (pbx2)',
        'Lampfield: heartbeat-differs over (pbx2)',
      ])
  })

  test('runs once when Asterisk dies, and once when it returns', async (t) => {
    const port = await freePort()
    const asterisk = new ScriptedAsterisk('02:00:00:00:00:01', port)
    await asterisk.start()
    t.onTestFinished(() => asterisk.kill())

    const addresses = `sip_listen = 127.0.0.1:${port}\nasterisk = 127.0.0.1:${asterisk.port}`
    const script = 'echo "$@" >> "$LAMPFIELD_DATA_DIR/runs"'
    const server = createServerWithHook(
      t,
      'on_alarm',
      script,
      `[asterisk]\nmode = bridge\n${addresses}\n`,
    )
    await server.start('--name', 'pbx1')
    await expect.poll(async () => (await server.runCli('asterisk status')).out).toContain('in step')

    asterisk.kill()
    await expect.poll(() => server.readLines()).toHaveLength(1)
    await asterisk.start()

    await expect
      .poll(() => server.readLines())
      .toEqual([
        expect.stringMatching(/^asterisk begun pbx1 Asterisk does not answer/),
        expect.stringMatching(/^asterisk over pbx1 Asterisk does not answer/),
      ])
  })
})

describe('the entry point of the container image', () => {
  test('acts as init for the daemon and its hooks', async (t) => {
    if (!hasPrerequisites('root', 'unshare', 'tini')) t.skip()
    const server = createServerWithHook(
      t,
      'on_change',
      'sleep 0.1 &\necho $! > "$LAMPFIELD_DATA_DIR/jobs"',
    )
    const [, entryPoint = ''] = /^ENTRYPOINT (.*)/m.exec(read('src/packaging/Dockerfile')) ?? []
    const program = [process.execPath, await bundle('src/app/cli/main.ts')]
    const command = (JSON.parse(entryPoint) as string[]).flatMap((word) =>
      word === 'lampfield' ? program : word,
    )
    const start = [
      'start',
      '--no-mdns',
      '--listen',
      '127.0.0.1:0',
      '--data-dir',
      server.data,
      '--config',
      join(server.data, 'lampfield.conf'),
    ]
    const container = spawn(
      'unshare',
      ['--pid', '--kill-child', '--mount-proc', ...command, ...start],
      { stdio: 'ignore' },
    )
    t.onTestFinished(() => void container.kill('SIGKILL'))

    await expect.poll(() => server.runCli('set Custom:a INUSE')).toMatchObject({ code: 0 })
    await expect.poll(() => server.readLines('jobs')).toEqual([expect.stringMatching(/\d/)])
    const init = Number(
      readFileSync(`/proc/${container.pid}/task/${container.pid}/children`, 'utf8'),
    )
    await expect
      .poll(() => readdirSync(`/proc/${init}/root/proc`))
      .not.toContain(server.readLines('jobs')[0])

    process.kill(init, 'SIGTERM')
    expect(await once(container, 'exit')).toEqual([0, null])
  })
})
