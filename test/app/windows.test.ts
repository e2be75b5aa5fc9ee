/**
 * Tests each decision that differs on Windows, by pretending to be that platform. Here the name of
 * a pipe is a relative path, so the pipe becomes a Unix socket in the working directory.
 */
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { once } from 'node:events'
import fs, { chmodSync, existsSync, readFileSync, writeFileSync } from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { createServer, type Socket } from 'node:net'
import { homedir } from 'node:os'
import { join } from 'node:path'
import { beforeEach, describe, expect, test, vi } from 'vitest'
import { silentLog } from '../../src/engine/basics/log.ts'
import { resolveName } from '../../src/engine/libp2p/resolver.ts'
import {
  findConfigFile,
  readDataDirectory,
} from '../../src/app/daemon/configuration/configuration.ts'
import { HookRunner } from '../../src/app/daemon/hooks/hook-runner.ts'
import { readSecretFile } from '../../src/app/user-io/text-file.ts'
import { cli } from '../support/cli.ts'
import { makeTempDirectory } from '../support/machine.ts'
import { assertPlatformIsSupported } from '../support/platform.ts'
import { NodeWithApi } from '../support/served-node.ts'

const directory = makeTempDirectory()

// Load the modules that a node imports on demand, while they still see the real platform.
await (await NodeWithApi.start('first'))[Symbol.asyncDispose]()

beforeEach(() => {
  const workingDirectory = process.cwd()
  process.chdir(directory)
  vi.spyOn(process, 'platform', 'get').mockReturnValue('win32')
  imitateExclusiveFiles()

  return () => {
    vi.restoreAllMocks()
    syncBuiltinESMExports()
    process.chdir(workingDirectory)
  }
})

/** On Windows, a file cannot be opened again while it is open with libuv's `UV_FS_O_EXLOCK`. */
function imitateExclusiveFiles(): void {
  const { openSync, closeSync } = fs
  const lockedPaths = new Map<number, fs.PathLike>()
  vi.spyOn(fs, 'openSync').mockImplementation((path, flags, mode) => {
    if ([...lockedPaths.values()].includes(path)) {
      throw Object.assign(new Error('resource busy or locked'), { code: 'EBUSY' })
    }
    const descriptor = openSync(path, flags, mode)
    if (typeof flags === 'number' && (flags & 0x1000_0000) !== 0) lockedPaths.set(descriptor, path)
    return descriptor
  })
  vi.spyOn(fs, 'closeSync').mockImplementation((descriptor) => {
    lockedPaths.delete(descriptor)
    closeSync(descriptor)
  })
  syncBuiltinESMExports()
}

function pretendThatAllFilesExist(): void {
  vi.spyOn(fs, 'existsSync').mockReturnValue(true)
  syncBuiltinESMExports()
}

describe('on Windows, the control socket', () => {
  const recordOf = (served: NodeWithApi): string => join(served.directory, 'control.pipe')

  test('is a pipe that commands find through the data directory', async () => {
    await using served = await NodeWithApi.start('laptop')

    expect(readFileSync(recordOf(served), 'utf8')).toContain('\\\\.\\pipe\\')
    expect((await served.client.request('getNode')).name).toBe('laptop')
  })

  test('is forgotten when the node stops', async () => {
    await using served = await NodeWithApi.start('laptop')
    await served.server.stop()

    expect(existsSync(recordOf(served))).toBe(false)
  })

  test('gets a new name after a crash', async () => {
    await using served = await NodeWithApi.start('laptop')
    const firstName = readFileSync(recordOf(served), 'utf8')
    await served.server.stop()
    writeFileSync(recordOf(served), firstName)
    await served.server.start()

    expect(readFileSync(recordOf(served), 'utf8')).not.toBe(firstName)
    expect((await served.client.request('getNode')).name).toBe('laptop')
  })

  test('gets no request after a crash, although another program has taken its name', async () => {
    await using served = await NodeWithApi.start('laptop')
    const name = readFileSync(recordOf(served), 'utf8')
    await served.server.stop()
    writeFileSync(recordOf(served), name)
    writeFileSync(join(served.directory, 'control.lock'), '')
    const onConnection = vi.fn<(socket: Socket) => void>((socket) => socket.destroy())
    await using other = createServer(onConnection).listen(name)
    await once(other, 'listening')

    const { err } = await cli(['db', 'put', 'pin', '100', '1234', '--data-dir', served.directory])
    expect(err).toContain('no node runs')
    expect(onConnection).not.toHaveBeenCalled()
  })

  test('counts as closed if its record is empty', async () => {
    await using served = await NodeWithApi.start('laptop')
    writeFileSync(recordOf(served), '')

    await expect(served.client.request('getNode')).rejects.toMatchObject({
      cause: { code: 'ENOENT' },
    })
  })
})

describe('on Windows, a node', () => {
  test('reads only a configuration file that the user names', () => {
    pretendThatAllFilesExist()
    const config = '/etc/lampfield/lampfield.conf'

    expect(findConfigFile({}, {})).toBeUndefined()
    expect(findConfigFile({ config }, {})).toBe(config)
    expect(findConfigFile({}, { LAMPFIELD_CONFIG: config })).toBe(config)
  })

  test("keeps its data in the user's home directory", () => {
    pretendThatAllFilesExist()

    expect(readDataDirectory({}, {})).toBe(join(homedir(), '.local/state/lampfield'))
  })

  test('reads a secret whatever the mode of its file', () => {
    writeFileSync('token', 'secret')
    chmodSync('token', 0o666)

    expect(readSecretFile('token', 'the token')).toBe('secret')
  })

  test('runs no program to resolve a host', async (t) => {
    const onSpawn = vi.fn<() => void>()
    subscribe('child_process', onSpawn)
    t.onTestFinished(() => void unsubscribe('child_process', onSpawn))

    expect(await resolveName('127.0.0.1', t.signal)).toEqual(['127.0.0.1'])
    expect(onSpawn).not.toHaveBeenCalled()
  })

  test('kills a slow hook without a process group', async () => {
    const kill = vi.spyOn(process, 'kill')
    const hook = { program: 'sleep', args: ['60'], cause: 'a test', timeLimitS: 0.01 }
    await new HookRunner(silentLog, directory).run(hook)

    expect(kill.mock.calls[0]?.[0]).toBeGreaterThan(0)
  })

  test('advises a new start if it cannot serve HTTP', async () => {
    await using served = await NodeWithApi.start('laptop')
    await served.server.stop()
    await served.server.start({ host: '127.0.0.1', port: 0, tokenFile: 'missing' })

    await expect
      .poll(
        () =>
          served.node.internals.monitor.conditions().find(({ kind }) => kind === 'http')?.remedy,
      )
      .toContain('start the node again')
  })
})

describe('on Windows, the command', () => {
  test.for(['invite', 'join', 'asterisk setup', 'systemd'])(
    '%s says in one line that it needs Linux',
    async (line) => {
      const flags = ['--config', 'lampfield.conf', '--data-dir', directory]

      expect(await cli([...line.split(' '), ...flags])).toEqual({
        code: 1,
        out: '',
        err: expect.stringMatching(/^lampfield: this command needs Linux: .+\n$/),
      })
    },
  )

  test.for([
    ['members', 'run "lampfield start"'],
    ['stop', 'press Ctrl-C'],
    ['restart', 'press Ctrl-C'],
  ] as const)('%s does not advise systemctl', async ([command, advice]) => {
    const { err } = await cli([command, '--data-dir', directory])

    expect(err).toContain(advice)
    expect(err).not.toContain('systemctl')
  })

  test('npm test says which systems it needs', () => {
    const exit = vi.spyOn(process, 'exit').mockReturnValue(undefined as never)
    const write = vi.spyOn(process.stderr, 'write').mockReturnValue(true)
    assertPlatformIsSupported()

    expect(write).toHaveBeenCalledWith('The tests need Linux, macOS or WSL.\n')
    expect(exit).toHaveBeenCalledWith(1)
  })
})
